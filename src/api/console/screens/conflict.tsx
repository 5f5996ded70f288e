import { useEffect, useState } from "preact/hooks";
import type { Line } from "../compare.ts";
import { hrefOf } from "../hash-route.ts";
import { type Json, textOf } from "../json.ts";
import { Problem, send, usePolled } from "../node.ts";
import { Ago, pretty, Table, Terminal, Value, Waiting, Who } from "../parts.tsx";
import {
  type ChosenValue,
  commandOf,
  editable,
  type Picks,
  pickKey,
  type Resolution,
  resolution,
  type Sides,
  sideOf,
  tableOf,
  typedValue,
  valueOfChoice,
  wantedOf,
} from "../resolution.ts";
import type { ConflictView, PlaceView, SiblingView } from "../response-types.ts";
import { FieldNames } from "./field-policies.tsx";
import { Gone, type Outcome, Settled } from "./settled.tsx";
import { Timeline } from "./timeline.tsx";

/** The screen of one conflict: the value of each side, their common base, and the value that will replace them. */
export function Conflict({ id }: { id: string }) {
  const [done, setDone] = useState<Outcome>();
  const path = `/v1/conflicts/${encodeURIComponent(id)}` as const;
  const { data, problem } = usePolled(done ? null : path, 1_000);
  const [first, setFirst] = useState<ConflictView>();
  useEffect(() => {
    if (data && !first) setFirst(data);
  }, [data, first]);
  if (done) return <Settled outcome={done} />;
  // Somebody else has resolved or deleted the conflict, so the last data is obsolete.
  if (problem && problem.type !== "no-answer") return <Gone problem={problem} />;
  if (!data) return <Waiting problem={problem} />;
  return <OpenConflict conflict={data} known={first ?? data} onDone={setDone} />;
}

function dotsOf({ places }: ConflictView): Set<string> {
  return new Set(places.flatMap(({ siblings }) => siblings.flatMap(({ dots }) => dots.map(({ dot }) => dot))));
}

function OpenConflict(props: { conflict: ConflictView; known: ConflictView; onDone: (outcome: Outcome) => void }) {
  const { conflict, known, onDone } = props;
  const [picks, setPicks] = useState<Picks>(new Map());
  const [typed, setTyped] = useState<ReadonlyMap<string, string>>(new Map());
  const tables = conflict.places.map(tableOf);
  const initialDots = dotsOf(known);
  const arrived = conflict.places
    .flatMap(({ siblings }) => siblings.flatMap(({ dots }) => dots))
    .filter(({ dot }) => !initialDots.has(dot));
  const pick = (key: string, dot: string): void => setPicks((old) => new Map(old).set(key, dot));
  const { bucket, key, policy, openedAt, id } = conflict;
  return (
    <>
      <h1>
        <a href={hrefOf("data", bucket, key)}>
          <bdi>{`${bucket}/${key}`}</bdi>
        </a>
      </h1>
      <p>
        These values were written concurrently. Until somebody resolves the conflict, policy <b>{policy.name}</b>
        <FieldNames fields={policy.fields} /> decides what readers see.
        {openedAt && (
          <>
            {" "}
            Opened <Ago at={openedAt} />.
          </>
        )}
      </p>
      <div role="status">
        {arrived.length > 0 && (
          <p class="news">
            {arrived.map(({ region, node }) => region ?? node).join(" and ")} wrote another value while this page was
            open. Your picks are kept.
          </p>
        )}
      </div>
      <Timeline places={conflict.places} />
      {tables.map((table) => (
        <Place
          key={JSON.stringify(table.place.path)}
          table={table}
          picks={picks}
          pick={pick}
          typed={typed.get(JSON.stringify(table.place.path))}
          onType={(text) => setTyped((old) => withText(old, table.place, text))}
        />
      ))}
      <Decision id={id} tables={tables} picks={picks} typed={typed} onDone={onDone} />
    </>
  );
}

function withText(
  old: ReadonlyMap<string, string>,
  { path }: PlaceView,
  text: string | undefined,
): Map<string, string> {
  const next = new Map(old);
  if (text === undefined) next.delete(JSON.stringify(path));
  else next.set(JSON.stringify(path), text);
  return next;
}

interface PlaceProps {
  readonly table: Sides;
  readonly picks: Picks;
  readonly pick: (key: string, dot: string) => void;
  /** The text of a new value, while somebody writes one. */
  readonly typed: string | undefined;
  readonly onType: (text: string | undefined) => void;
}

function Place({ table, picks, pick, typed, onType }: PlaceProps) {
  const { place, lines } = table;
  const { siblings, path, kind } = place;
  const name = path.length > 0 ? `Field ${path.join(" › ")}` : "The record";
  const hasBefore = lines.some(({ before }) => before !== undefined);
  const changedLines = lines.filter(({ changedBy }) => changedBy !== "none");
  const equal = lines.length - changedLines.length;
  const names = namesOf(siblings);
  return (
    <section>
      <h2>
        {name}
        {kind === "clash" && ": values of several types"}
        {kind === "deleted" && ": deleted on one side, and edited on another"}
      </h2>
      <Table label={`${name}, side by side`} heads={["field", ...(hasBefore ? ["before"] : []), ...names]} isStacked>
        <tr>
          <th scope="row" class="quiet">
            written by
          </th>
          {hasBefore && <td class="quiet">all started from this</td>}
          {siblings.map(({ dots }) => (
            <td key={dots[0]?.dot}>
              {dots.map((dot) => (
                <Who key={dot.dot} dot={dot} />
              ))}
              {dots.some(({ dot }) => dot === place.shown) && <span class="shows">shows now</span>}
            </td>
          ))}
        </tr>
        {changedLines.map((line) => (
          <Choice
            key={pickKey(table, line)}
            table={table}
            line={line}
            picks={picks}
            pick={pick}
            names={names}
            hasBefore={hasBefore}
          />
        ))}
      </Table>
      <p class="quiet">
        {changedLines.some(({ changedBy }) => changedBy === "several") && (
          <>
            <mark>Marked</mark>: the sides disagree. The current value is selected until you pick another.{" "}
          </>
        )}
        {changedLines.some(({ changedBy }) => changedBy === "one") &&
          "Changes that only one side made are already selected. "}
        {place.why && `${WHY_NO_BASE[place.why]} `}
        {equal > 0 && `${equal === 1 ? "1 more field is" : `${equal} more fields are`} the same on all sides.`}
      </p>
      {kind === "siblings" && (
        <CustomValue
          name={name}
          typed={typed}
          onType={onType}
          start={() => editable(valueOfChoice(wantedOf(table, picks)), siblings[0]?.contentType)}
        />
      )}
    </section>
  );
}

const WHY_NO_BASE = {
  "nothing-before": "There was no earlier value.",
  "log-cut": "The value that the sides started from is no longer kept.",
  several: "The sides started from different values.",
  "too-far": "The value that all sides started from is too many writes old.",
} as const;

/** Names the sides by their regions. If several sides are from one region, they also get a number. */
function namesOf(siblings: readonly SiblingView[]): string[] {
  const regions = siblings.map(
    ({ dots: [dot], deleted }) => `${dot?.region ?? dot?.node ?? "?"}${deleted ? " (deleted)" : ""}`,
  );
  return regions.map((region, i) => {
    const earlierCount = regions.slice(0, i).filter((other) => other === region).length;
    return earlierCount === 0 ? region : `${region} ${earlierCount + 1}`;
  });
}

interface ChoiceProps extends Omit<PlaceProps, "typed" | "onType"> {
  readonly line: Line;
  readonly names: readonly string[];
  readonly hasBefore: boolean;
}

function Choice({ table, line, picks, pick, names, hasBefore }: ChoiceProps) {
  const key = pickKey(table, line);
  const chosen = sideOf(table, line, picks);
  const name = line.path.join(" › ") || "value";
  return (
    <tr class={line.changedBy === "several" ? "contested" : undefined}>
      <th scope="row">
        <bdi>{name}</bdi>
      </th>
      {hasBefore && (
        <td data-name="before">
          <Value value={line.before?.value} />
        </td>
      )}
      {line.values.map((value, i) => {
        const sibling = table.place.siblings[i];
        const dot = sibling?.dots[0]?.dot ?? "";
        return (
          <td key={dot} data-name={names[i]}>
            <label class="pick">
              <input
                type="radio"
                name={key}
                checked={chosen === i}
                onChange={() => pick(key, dot)}
                aria-label={`${name}: ${textOf(value).slice(0, 80)}, from ${sibling?.dots[0]?.region ?? "somewhere"}`}
              />
              <span>
                <Value value={value} />
              </span>
            </label>
          </td>
        );
      })}
    </tr>
  );
}

/** The editor for a new value, which no side has. */
function CustomValue({
  name,
  typed,
  onType,
  start,
}: Pick<PlaceProps, "typed" | "onType"> & { name: string; start: () => string }) {
  if (typed === undefined)
    return (
      <button type="button" class="small" onClick={() => onType(start())}>
        Write something else
      </button>
    );
  return (
    <p>
      <textarea
        aria-label={`${name}: a value of your own`}
        rows={Math.min(16, typed.split("\n").length + 1)}
        value={typed}
        onInput={(event) => onType(event.currentTarget.value)}
      />
      <button type="button" class="small" onClick={() => onType(undefined)}>
        Back to the sides
      </button>
    </p>
  );
}

interface DecisionProps {
  readonly id: string;
  readonly tables: readonly Sides[];
  readonly picks: Picks;
  readonly typed: ReadonlyMap<string, string>;
  readonly onDone: (outcome: Outcome) => void;
}

function wantedOfAll({ tables, picks, typed }: DecisionProps): (readonly [Sides, ChosenValue])[] {
  return tables.map((table) => {
    const text = typed.get(JSON.stringify(table.place.path));
    const contentType = table.place.siblings[0]?.contentType;
    return [table, text === undefined ? wantedOf(table, picks) : typedValue(text, contentType)];
  });
}

function Decision(props: DecisionProps) {
  const { id, onDone } = props;
  const [reason, setReason] = useState("");
  const [preview, setPreview] = useState<{ of: string; shown: Json }>();
  const [problem, setProblem] = useState("");
  let body: Resolution;
  let wanted: (readonly [Sides, ChosenValue])[];
  try {
    wanted = wantedOfAll(props);
    body = resolution(wanted, reason);
  } catch {
    return <p role="alert">What you wrote is not valid JSON: put text in quotes.</p>;
  }
  const path = `/v1/conflicts/${encodeURIComponent(id)}/resolve` as const;
  const resolve = async (isDryRun: boolean): Promise<void> => {
    setProblem("");
    try {
      const outcome = await send("POST", isDryRun ? `${path}?dryRun` : path, body);
      if (isDryRun) setPreview({ of: JSON.stringify(body), shown: outcome.shown });
      else onDone({ ...outcome, id });
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      setProblem(error.message);
    }
  };
  return (
    <section class="decision" aria-labelledby="decision">
      <h2 id="decision">What will be written</h2>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: what scrolls has to be reached by keys */}
      <pre tabIndex={0}>
        {wanted
          .map(
            ([
              {
                place: { path },
              },
              want,
            ]) => `${path.map((name) => `${name}: `).join("")}${pretty(valueOfChoice(want))}`,
          )
          .join("\n")}
      </pre>
      <div class="row">
        <label for="reason">Reason</label>
        <input
          id="reason"
          type="text"
          maxLength={256}
          placeholder="kept with the write"
          value={reason}
          onInput={(event) => setReason(event.currentTarget.value)}
        />
        <button type="button" onClick={() => resolve(true)}>
          Preview
        </button>
        <button type="button" class="main" onClick={() => resolve(false)}>
          Settle
        </button>
      </div>
      <div role="status">
        {preview && preview.of === JSON.stringify(body) && (
          <>
            <p>Every reader would then see</p>
            <pre>{pretty(preview.shown)}</pre>
          </>
        )}
      </div>
      <p role="alert" class="bad">
        {problem}
      </p>
      <Terminal method="POST" path={path} body={body} command={commandOf(id, body)} />
    </section>
  );
}
