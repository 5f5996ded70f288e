import { useState } from "preact/hooks";
import { hrefOf } from "../hash-route.ts";
import { type Json, mergePatch, parseJson } from "../json.ts";
import { keyPath, Problem, request, usePolled } from "../node.ts";
import { Ago, pretty, Table, Terminal, Trail, Value, Waiting, Who } from "../parts.tsx";
import { editable, isJsonType } from "../resolution.ts";
import type { ResponseOf } from "../response-types.ts";
import { FieldNames } from "./field-policies.tsx";
import { Undo } from "./settled.tsx";

type Explained = ResponseOf<"GET /v1/explain/{bucket}/{key}">;

/** The screen of one record: its value, who wrote it, its history, and an editor. */
export function Record({ bucket, recordKey }: { bucket: string; recordKey: string }) {
  const path = keyPath("/v1/explain", bucket, recordKey);
  const { data, problem, refresh } = usePolled(path, 2_000);
  if (!data) return <Waiting problem={problem} />;
  const { type, shown, conflict, policy, deletion, dots, journal } = data;
  return (
    <>
      <Trail bucket={bucket} to={recordKey} />
      <h1>
        <bdi>{recordKey}</bdi>
      </h1>
      {type === null ? (
        <p>{deletion ? <Deleted {...deletion} /> : `${data.node} knows nothing of this record.`}</p>
      ) : (
        <p>
          A {type}.{" "}
          {dots.length > 1 && (
            <>
              Policy {policy.name}
              <FieldNames fields={policy.fields} /> decides which value wins.{" "}
            </>
          )}
          {conflict !== null && <a href={hrefOf("conflicts", conflict)}>It is in conflict: settle it</a>}
        </p>
      )}
      {type !== null && (
        <Editor
          bucket={bucket}
          recordKey={recordKey}
          value={shown}
          type={type}
          // Under this policy a read returns all concurrent values together, so a single value can't be edited.
          isFixed={conflict !== null && policy.name === "siblings"}
          again={refresh}
        />
      )}
      {dots.length > 0 && (
        <>
          <h2>Who wrote it</h2>
          <Table heads={["value", "written", "shows"]} label="Who wrote it">
            {dots.map((dot) => (
              <tr key={dot.dot}>
                <td>
                  {dot.path && <bdi class="quiet">{dot.path.join(" › ")} </bdi>}
                  {dot.type === "document" ? "an edit" : <Value value={dot.value} cut={160} />}
                </td>
                <td>
                  <Who dot={dot} />
                </td>
                <td class={dot.shown ? "good" : "quiet"}>{dot.shown ? "yes" : `no: ${dot.why}`}</td>
              </tr>
            ))}
          </Table>
        </>
      )}
      {journal.length > 0 && <Journal entries={journal} />}
      <Terminal path={path} command={`explain ${bucket} ${JSON.stringify(recordKey)}`} />
    </>
  );
}

function Deleted({ author, node, time }: { author: string; node: string; time: string }) {
  return (
    <>
      Deleted by {author} through {node}, <Ago at={time} />.
    </>
  );
}

function Journal({ entries }: { entries: Explained["journal"] }) {
  return (
    <>
      <h2>Its conflicts</h2>
      <Table heads={["when", "what", "by", "gone", "undo"]} label="Its conflicts">
        {entries.map(({ seq, time, event, before, by, lost, taken }) => (
          <tr key={seq}>
            <td>
              <Ago at={time} />
            </td>
            <td>{event === "taken" ? "taken with a delete" : event}</td>
            <td>
              {by?.author}
              {by?.reason !== undefined && (
                <>
                  : <q>{by.reason}</q>
                </>
              )}
            </td>
            <td>
              {lost.map(({ value, path }) => (
                <div key={JSON.stringify([path, value])}>
                  {path && path.length > 0 && <bdi class="quiet">{path.join(" › ")} </bdi>}
                  <Value value={value} cut={120} />
                </div>
              ))}
              {taken && <Taken {...taken} />}
            </td>
            <td>
              {event === "settled" && typeof before === "string" && lost.length > 0 && <Undo id={before} />}
              {event === "taken" && <span class="quiet">No undo: create the counter again.</span>}
            </td>
          </tr>
        ))}
      </Table>
    </>
  );
}

/** The concurrent changes that went with a deleted bounded counter. */
function Taken({ path, amount, seen, changes }: NonNullable<Explained["journal"][number]["taken"]>) {
  return (
    <>
      <div>
        {path.length > 0 && <bdi class="quiet">{path.join(" › ")} </bdi>}
        {`Changes of ${Number(amount) > 0 ? "+" : ""}${amount} in total. The delete saw ${seen}.`}
      </div>
      {changes.map(({ node, region, author, time, ...rest }) => (
        <div key={`${node} ${time}`}>
          {author === undefined || time === undefined ? (
            <b>{region ?? node}</b>
          ) : (
            <Who dot={{ node, region, author, time, ...rest }} />
          )}
        </div>
      ))}
    </>
  );
}

interface EditorProps {
  readonly bucket: string;
  readonly recordKey: string;
  readonly value: Json;
  readonly type: string;
  readonly isFixed: boolean;
  readonly again: () => void;
}

interface Draft {
  readonly text: string;
  readonly read: Json;
  /** The header that keeps a save from replacing unseen values. */
  readonly guard: Readonly<Record<string, string>>;
  readonly contentType: string;
}

/** Returns the data to send for a draft. For a map, this is only the changed fields. */
function requestOf({ text, read, contentType }: Draft, type: string): { method: string; type: string; body: string } {
  if (!isJsonType(contentType)) return { method: "PUT", type: contentType, body: text };
  const value = parseJson(text);
  if (type !== "map") return { method: "PUT", type: contentType, body: JSON.stringify(value) };
  return { method: "PATCH", type: "application/merge-patch+json", body: JSON.stringify(mergePatch(read, value)) };
}

/** Edits a record. A save replaces only the values that the editor read; values written meanwhile become siblings of the new one. */
function Editor({ bucket, recordKey, value, type, isFixed, again }: EditorProps) {
  const [draft, setDraft] = useState<Draft>();
  const [problem, setProblem] = useState("");
  const path = keyPath("/v1/kv", bucket, recordKey);
  const begin = async (): Promise<void> => {
    const { data, headers } = await request(path);
    const contentType = headers.get("content-type") ?? "application/json";
    const context = headers.get("starling-context");
    // If the context is too large for a header, a save succeeds only while the record is unchanged.
    const tag = headers.get("etag")?.replace(/^W\//, "") ?? "";
    const guard = context === null ? { "if-match": tag } : { "starling-context": context };
    setDraft({ text: editable(data, contentType), read: data, guard, contentType });
  };
  const save = async (edited: Draft): Promise<void> => {
    try {
      const { method, type: contentType, body } = requestOf(edited, type);
      const headers = { "content-type": contentType, ...edited.guard };
      await request(path, { method, headers, body });
      setDraft(undefined);
      setProblem("");
      again();
    } catch (error) {
      if (error instanceof SyntaxError) setProblem(`This is not valid JSON: ${error.message}. Put text in quotes.`);
      else if (error instanceof Problem) setProblem(error.message);
      else throw error;
    }
  };
  if (!draft)
    return (
      <>
        {/* biome-ignore lint/a11y/noNoninteractiveTabindex: what scrolls has to be reached by keys */}
        <pre tabIndex={0}>{pretty(value)}</pre>
        {!isFixed && (type === "register" || type === "map") && (
          <button type="button" onClick={begin}>
            Change it
          </button>
        )}
      </>
    );
  return (
    <>
      <textarea
        aria-label="New value"
        rows={Math.min(20, draft.text.split("\n").length + 1)}
        value={draft.text}
        onInput={(event) => setDraft({ ...draft, text: event.currentTarget.value })}
      />
      <p class="row">
        <button type="button" class="main" onClick={() => save(draft)}>
          Write
        </button>
        <button type="button" onClick={() => setDraft(undefined)}>
          Leave it
        </button>
      </p>
      <p role="alert" class="bad">
        {problem}
      </p>
    </>
  );
}
