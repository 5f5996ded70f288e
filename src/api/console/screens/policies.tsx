import { useState } from "preact/hooks";
import { Problem, send, usePolled } from "../node.ts";
import { Ago, Choice, Field, grouped, Table, Terminal, Value, Waiting } from "../parts.tsx";
import type { ResponseOf } from "../response-types.ts";
import { FieldPolicies, type FieldPolicy } from "./field-policies.tsx";

/** The policies, each with a description of the value that wins. */
const SHOWS = [
  ["lww", "the latest value"],
  ["fww", "the first value"],
  ["siblings", "all values, until a user decides"],
  ["json-merge", "JSON that is merged field by field (values written from now on)"],
  ["max", "the greatest value"],
  ["min", "the smallest value"],
  ["longest", "the longest value"],
  ["union", "the elements of all values"],
  ["region-order", "the value of the first region that has one"],
] as const;
const SHOWS_OF_FIELDS = SHOWS.filter(([name]) => name !== "siblings" && name !== "region-order");

type FullPolicy = Extract<ResponseOf<"GET /v1/policies/{bucket}">["policy"], { show: "region-order" }>;
/** Any policy, including one that a user has typed and no node has validated yet. */
type Policy = { readonly show: string; readonly fields?: Fields } & Partial<Omit<FullPolicy, "show" | "fields">>;
type Fields = Readonly<Record<string, string>>;
type Set = Omit<ResponseOf<"GET /v1/policies">["policies"][number], "policy"> & { readonly policy: Policy | null };
type Counts = Simulation["open"] & Partial<Simulation["past"]>;
type Simulation = ResponseOf<"POST /v1/policies/{bucket}/simulate">;

/** The choice that removes a policy. */
const REMOVE_POLICY = ["default", "no policy of its own: remove this policy"] as const;

const textOfShow = (show: string): string => SHOWS.find(([name]) => name === show)?.[1] ?? show;

/** The policies screen: lists the conflict policies, and lets an operator simulate and set one. */
export function Policies() {
  const { data, problem, refresh } = usePolled("/v1/policies", 4_000);
  if (!data) return <Waiting problem={problem} />;
  return (
    <>
      <h1>Which value shows during a conflict</h1>
      <p>
        Without a policy, readers see the latest value. A policy changes which value readers see. If it also settles
        conflicts by itself, Starling writes that value, and the conflict ends.
      </p>
      {data.policies.length > 0 && (
        <Table
          heads={["keys that begin with", "readers see", "settles by itself", "set by", "when"]}
          label="Conflict policies"
        >
          {data.policies.map(({ bucket, prefix, policy, by, reason, at }: Set) => (
            <tr key={`${bucket}/${prefix ?? ""}`}>
              <th scope="row" class="record">
                <bdi>{`${bucket}/${prefix ?? ""}`}</bdi>
              </th>
              <td>
                {policy && textOfShow(policy.show)}
                {policy?.regions && `: ${policy.regions.join(", ")}`}
                {Object.entries(policy?.fields ?? {}).map(([field, show]) => (
                  <div key={field}>
                    <bdi>{field}</bdi>: {textOfShow(show)}
                  </div>
                ))}
              </td>
              <td>{policy?.settle ? "yes" : policy?.fields ? "only these fields" : "no"}</td>
              <td>
                {by}
                {reason !== null && (
                  <>
                    : <q>{reason}</q>
                  </>
                )}
              </td>
              <td>
                <Ago at={at} />
              </td>
            </tr>
          ))}
        </Table>
      )}
      <Change policies={data.policies} again={refresh} />
      <Terminal path="/v1/policies" command="policy ls" />
    </>
  );
}

interface Draft {
  readonly bucket: string;
  readonly prefix: string;
  readonly show: string;
  readonly regions: string;
  readonly settle: boolean;
  readonly fields: readonly FieldPolicy[];
}

const EMPTY_DRAFT: Draft = { bucket: "", prefix: "", show: "lww", regions: "", settle: false, fields: [] };

/** The form's fields as they are for the stored policy, so that those that the user doesn't edit keep their values. */
function draftOf(stored: Policy | undefined): Draft {
  if (!stored) return EMPTY_DRAFT;
  const { show, regions = [], settle = false, fields = {} } = stored;
  return { ...EMPTY_DRAFT, show, regions: regions.join(", "), settle, fields: Object.entries(fields) };
}

/** @param before the policy that applies to these keys now; its consistency levels for writes and reads are kept
 *  @param inherited the policy that applies if these keys have none of their own */
function policyOf(draft: Draft, before: Policy | undefined, inherited: Policy | undefined): Policy {
  const { show, regions, settle, fields } = draft;
  const { w, r } = before ?? {};
  const levels = { ...(w !== undefined && { w }), ...(r !== undefined && { r }) };
  const more = {
    ...(settle && show !== "siblings" && { settle }),
    ...(fields.length > 0 && { fields: Object.fromEntries(fields) }),
    ...levels,
  };
  if (show === REMOVE_POLICY[0]) return inherited ?? { show: "lww", ...levels };
  if (show !== "region-order") return { show, ...more };
  return { show, regions: regions.split(/[\s,]+/).filter((region) => region !== ""), ...more };
}

/** The form for a policy. Before it can be set, it is tried on the open conflicts and on those of the journal. */
function Change({ policies, again }: { policies: readonly Set[]; again: () => void }) {
  const [edits, setEdits] = useState<Partial<Draft>>({});
  const [reason, setReason] = useState("");
  const [tried, setTried] = useState<{ of: string; result: Simulation; version: number }>();
  const [message, setMessage] = useState("");
  const { bucket = "", prefix = "" } = edits;
  const stored = policies.find((entry) => entry.bucket === bucket && (entry.prefix ?? "") === prefix);
  const before = stored?.policy;
  const draft = { ...draftOf(before ?? undefined), ...edits };
  const [inherited] = policies
    .filter(
      (entry) => entry.bucket === bucket && (entry.prefix ?? "") !== prefix && prefix.startsWith(entry.prefix ?? ""),
    )
    .sort((a, b) => (b.prefix ?? "").length - (a.prefix ?? "").length);
  const body = policyOf(draft, before ?? undefined, inherited?.policy ?? undefined);
  const query = prefix === "" ? "" : (`?prefix=${encodeURIComponent(prefix)}` as const);
  const path = `/v1/policies/${encodeURIComponent(bucket)}` as const;
  const of = JSON.stringify([draft, stored?.version]);
  const run = async (action: () => Promise<void>): Promise<void> => {
    setMessage("");
    try {
      await action();
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      setMessage(error.message);
    }
  };
  const simulate = async (): Promise<void> => {
    if (new Map(draft.fields).size < draft.fields.length) return setMessage("A field is named twice.");
    const { w: _, r: __, ...shown } = body;
    // The list omits a policy that was removed, but that still has a version.
    const current = await send("GET", `${path}${query}`, undefined);
    const version = stored?.version ?? (current.isDefault ? current.version : 0);
    setTried({ of, version, result: await send("POST", `${path}/simulate${query}`, shown) });
  };
  const set = async (): Promise<void> => {
    // The form doesn't show the consistency levels, so they must outlast the policy.
    const removes = draft.show === REMOVE_POLICY[0] && (before?.w ?? before?.r) === undefined;
    await send(removes ? "DELETE" : "PUT", `${path}${query}`, body, reason, tried?.version);
    setTried(undefined);
    setMessage("The policy is set. The other nodes use it as soon as they receive it.");
    again();
  };
  const isFresh = tried?.of === of;
  return (
    <form class="decision" aria-labelledby="change" onSubmit={(event) => event.preventDefault()}>
      <h2 id="change">Set a policy</h2>
      <Inputs draft={draft} canTakeBack={before !== undefined} change={(part) => setEdits({ ...edits, ...part })} />
      <div class="row">
        <Field label="Reason" value={reason} onInput={setReason} />
        <button type="submit" disabled={bucket === ""} onClick={() => run(simulate)}>
          Try it
        </button>
        <button type="button" class="main" disabled={!isFresh} onClick={() => run(set)}>
          Set it
        </button>
        <span class="quiet">Try the policy first: this changes nothing.</span>
      </div>
      <p role="status">{message}</p>
      {isFresh && <Result {...tried.result} />}
    </form>
  );
}

interface InputsProps {
  readonly draft: Draft;
  readonly canTakeBack: boolean;
  readonly change: (part: Partial<Draft>) => void;
}

function Inputs({ draft, canTakeBack, change }: InputsProps) {
  const { bucket, prefix, show, regions, settle, fields } = draft;
  return (
    <>
      <div class="row">
        <Field label="Bucket" value={bucket} onInput={(text) => change({ bucket: text })} />
        <Field label="Key begins with" value={prefix} onInput={(text) => change({ prefix: text })} />
        <Choice
          label="Show"
          value={show}
          onInput={(name) => change({ show: name })}
          options={canTakeBack ? [...SHOWS, REMOVE_POLICY] : SHOWS}
        />
        {show === "region-order" && (
          <Field label="Regions, in order" value={regions} onInput={(text) => change({ regions: text })} />
        )}
        {show !== "siblings" && show !== REMOVE_POLICY[0] && (
          <label class="pick">
            <input
              type="checkbox"
              checked={settle}
              onChange={(event) => change({ settle: event.currentTarget.checked })}
            />
            settle by itself
          </label>
        )}
      </div>
      {show !== REMOVE_POLICY[0] && (
        <FieldPolicies fields={fields} options={SHOWS_OF_FIELDS} change={(next) => change({ fields: next })} />
      )}
    </>
  );
}

function sentence({ conflicts, changes, unknown = 0, complete }: Counts, what: string): string {
  const more = unknown > 0 ? `; this isn't known for ${grouped(unknown)} of them` : "";
  return `${grouped(changes)} of ${grouped(conflicts)} ${what} would show another value${more}${complete ? "" : "; there are more conflicts"}.`;
}

function Result({ open, past, changes }: Simulation) {
  return (
    <div role="status">
      <p>
        {sentence(open, "open conflicts")} {sentence(past, "past ones")}
      </p>
      {changes.length > 0 && (
        <Table heads={["key", "settled", "shows", "would show"]} label="What would change">
          {changes.map(({ key, at, before, after }) => (
            <tr key={`${key} ${at ?? ""}`}>
              <th scope="row" class="record">
                <bdi>{key}</bdi>
              </th>
              <td>{at === undefined ? "open" : <Ago at={at} />}</td>
              <td>
                <Value value={before} cut={120} />
              </td>
              <td>
                <Value value={after} cut={120} />
              </td>
            </tr>
          ))}
        </Table>
      )}
    </div>
  );
}
