import { partsOfPattern, setSegmentOf } from "../../core/metadata/key-patterns.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ClientWrite, Judge } from "../../replica/api.ts";
import { EVERYBODY, type Principal } from "../../security/auth/principal.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";

// An empty set is an absent record, so the right `create` would let a stranger take over a team whose set has become empty:
//
//   rights    create:app/owners/   write:app/members/{sub in owners/}   write:app/team/{sub in members/}/
//   records   team/red/plan
//
// Whoever creates `owners/red` may write `members/red`, and can then read the plan. So `create` covers a set only if no record exists
// on which the set gives a right, directly or through the sets of the same name that its members may write. Those records may be in
// other shards, so they are looked up before the write's transaction.

/** The keys that a pattern covers for the members of one set. Null stands for another claim, which may be any segment. The last
 *  segment of a prefix is empty. */
type Segments = readonly (string | null)[];

/** A rule that names the sets under a prefix. */
interface SetRule {
  readonly bucket: string;
  readonly sets: string;
  readonly pattern: string;
  readonly mayUpdate: boolean;
}

/** The sets that the caller may not create, each as `bucket/key`. */
export type SetsInUse = ReadonlySet<string>;

const idOf = ({ bucket, key }: RowKey): string => `${bucket}/${key}`;

/** Looks up those of the records that are sets of a rule, and that the caller may only create. Null if there is nothing to look up. */
export function setsInUse(local: LocalShard, context: Context, records: readonly RowKey[]): Promise<SetsInUse> | null {
  const { state } = local.plane;
  if (!state || !context.caller.hasKeyRules) return null;
  const sets = records.filter((record) => needsLookup(local, context, record));
  return sets.length === 0 ? null : lookUp(local, context, setRulesOf(state), sets);
}

/** True if `setsInUse` would look up this record. */
export function needsLookup({ plane: { state } }: LocalShard, { caller }: Context, record: RowKey): boolean {
  if (!state || !caller.hasKeyRules) return false;
  const isSet = setRulesOf(state).some(({ bucket, sets }) => bucket === record.bucket && sets === folderOf(record.key));
  return isSet && mayOnlyCreate(caller, record);
}

/** Extends a write's validator to refuse the creation of a set that is in use. */
export function refusingSetsInUse(inUse: SetsInUse | null, write: ClientWrite): ClientWrite {
  if (!inUse?.has(idOf(write))) return write;
  const { judge } = write;
  const check: Judge["check"] = (request, effect) => {
    if (effect.before.cells.size === 0 && effect.after.cells.size > 0)
      throw new ProblemError(
        "forbidden",
        "this set would give its members rights on records that exist already, so the right to create doesn't cover it: choose another name, or ask somebody who may write the set",
        { members: { verb: "update" } },
      );
    judge?.check(request, effect);
  };
  return { ...write, judge: { asksWhatGoes: judge?.asksWhatGoes ?? false, check } };
}

function mayOnlyCreate(caller: Principal, { bucket, key }: RowKey): boolean {
  const verbs = caller.writeRules("write", bucket, key)?.map(({ verb }) => verb) ?? [];
  return verbs.includes("create") && !verbs.includes("update") && !verbs.includes("write");
}

function folderOf(key: string): string {
  return key.slice(0, key.lastIndexOf("/") + 1);
}

const rulesOfRoles = new WeakMap<ControlState["roles"], readonly SetRule[]>();

/** The rules of all roles count, because the creator of a set chooses its members. */
function setRulesOf({ roles }: ControlState): readonly SetRule[] {
  const known = rulesOfRoles.get(roles);
  if (known) return known;
  const rules = [...roles.values()]
    .flatMap(({ grants }) => grants)
    .flatMap(({ verb, bucketPrefix: bucket, keyPattern: pattern = "" }) =>
      partsOfPattern(pattern).flatMap((part, at) => {
        const sets = at % 2 === 1 ? setSegmentOf(part)?.prefix : undefined;
        return sets === undefined ? [] : [{ bucket, sets, pattern, mayUpdate: verb === "write" || verb === "update" }];
      }),
    );
  rulesOfRoles.set(roles, rules);
  return rules;
}

async function lookUp(
  local: LocalShard,
  { requestId, from }: Context,
  rules: readonly SetRule[],
  sets: readonly RowKey[],
): Promise<SetsInUse> {
  const inUse = new Set<string>();
  for (const [id, { bucket, key }] of new Map(sets.map((set) => [idOf(set), set]))) {
    const list: List = (prefix, delimiter) =>
      local.namesUnder({ caller: EVERYBODY, requestId, from }, { bucket, prefix }, delimiter);
    const ofBucket = rules.filter((rule) => rule.bucket === bucket);
    for (const segments of keysGivenBy(ofBucket, key))
      if (!inUse.has(id) && (await exists(list, segments))) inUse.add(id);
  }
  return inUse;
}

/** The distinct patterns of the other keys that the members of a set can reach. */
function keysGivenBy(rules: readonly SetRule[], set: string): Segments[] {
  const name = set.slice(folderOf(set).length);
  const given = new Map<string, Segments>();
  // The loop also visits the prefixes that it adds.
  const reached = new Set([folderOf(set)]);
  for (const sets of reached)
    for (const rule of rules.filter((candidate) => candidate.sets === sets)) {
      const segments = segmentsOf(rule, name);
      given.set(JSON.stringify(segments), segments);
      if (!rule.mayUpdate) continue;
      for (const other of rules) if (matches(segments, other.sets + name)) reached.add(other.sets);
    }
  given.delete(JSON.stringify(set.split("/")));
  return [...given.values()];
}

function segmentsOf({ pattern, sets }: SetRule, name: string): Segments {
  const parts = partsOfPattern(pattern);
  const claims = parts
    .filter((_, at) => at % 2 === 1)
    .map((claim) => (setSegmentOf(claim)?.prefix === sets ? name : null));
  // "{}" is a safe placeholder, because a pattern's literal text has no braces.
  const segments = parts
    .map((part, at) => (at % 2 === 0 ? part : "{}"))
    .join("")
    .split("/");
  return segments.map((segment) => (segment === "{}" ? (claims.shift() ?? null) : segment));
}

function matches(segments: Segments, key: string): boolean {
  const [own, isPrefix] = [key.split("/"), segments.at(-1) === ""];
  const fits = isPrefix ? own.length >= segments.length : own.length === segments.length;
  return fits && segments.slice(0, isPrefix ? -1 : undefined).every((segment, at) => (segment ?? own[at]) === own[at]);
}

type List = (prefix: string, delimiter: "" | "/") => AsyncIterable<string>;

/** Takes one lookup, or one for each value of another claim that the keys have. */
async function exists(list: List, segments: Segments): Promise<boolean> {
  const at = segments.indexOf(null);
  if (at < 0) {
    const text = segments.join("/");
    for await (const first of list(text, "")) return text.endsWith("/") || first === text;
    return false;
  }
  const prefix = [...segments.slice(0, at), ""].join("/");
  const isLast = at === segments.length - 1;
  for await (const name of list(prefix, "/")) {
    const isFolder = name.length > prefix.length && name.endsWith("/");
    if (isLast ? !isFolder : isFolder && (await exists(list, segments.with(at, name.slice(prefix.length, -1)))))
      return true;
  }
  return false;
}
