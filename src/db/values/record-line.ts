import type { Cell, Op, Phase, Row } from "../../../crdt/index.ts";
import { type Conflict, conflictsOf } from "../../core/conflicts/conflict.ts";
import { type Policies, type Policy, policyAt } from "../../core/conflicts/policy.ts";
import { cellsOf, typeAt } from "../../core/conflicts/projection.ts";
import { InputError } from "../../kernel/assert.ts";
import type { ClientWrite } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { checkBucket } from "../keys.ts";
import { forReaders, type ValueForm } from "./file-values.ts";
import { isObject, type JsonObject, member, toJson, type View } from "./json.ts";
import { deeper } from "./ops.ts";
import type { Found, RecordView, ViewOf } from "./record-view.ts";
import { rfc3339 } from "./rfc3339.ts";
import { parseExpiresMs, parseTtlMs } from "./ttl.ts";
import { assignFrom, typedView, typeOf, writeTyped } from "./typed-values.ts";
import { exactValue } from "./values.ts";

// The lines of import and export (docs/reference/import-format.md, Import and export format):
//   {"bucket","key","type"?,"value","contentType"?,"siblings"?,"conflict"?,"ttl"?,"expires"?,"until"?,"rest"?}
// `type` is register by default. A counter's value is a number (beyond 2^53 as text), a flag's true or false, a set's an array. A
// map's value is an object of fields: each is a register, unless it is {"type","value","contentType"?}. Concurrent values of
// registers are in `siblings` as {"path"?,"value","contentType"?}; an import writes them as concurrent values again. `conflict`
// marks a record for readers; an import ignores it. `expires` is the time when the record expires: if it has passed, the line
// writes nothing. `ttl` gives that time as a duration from the import on, and `"ttl":"none"` says that the record never
// expires, whatever its bucket's default is. If some values expire before the others, `until` says when, and `rest` has the values from
// then on, perhaps with an `until` of its own. After an import the record reads as its line says.

const LINE_MEMBERS = new Set([
  "bucket",
  "key",
  "type",
  "value",
  "contentType",
  "min",
  "max",
  "siblings",
  "conflict",
  "ttl",
  "expires",
]);

export type ImportedLifetime = Exclude<ClientWrite["life"], "kept" | undefined>;

export interface ImportedRecord extends RowKey {
  readonly ops: readonly Op[];
  /** More values for the same places, concurrent with those in `ops`. They are written after `ops` was accepted, each as if its
   *  writer had seen nothing. */
  readonly siblings: readonly Op[];
  readonly life?: ImportedLifetime;
  /** The lifetimes of those `siblings` that expire at a different time. */
  readonly lives?: ReadonlyMap<Op, ImportedLifetime>;
  /** Throws if `ops` must not replace the existing record. */
  readonly guard: (row: Row) => void;
}

/** Reads a line of an import. Throws InputError. The sizes of values are checked later, by admission.
 *  @param policies the policies of the cluster that imports the record */
export function recordFrom(line: unknown, policies: Pick<Policies, "of">): ImportedRecord {
  if (!isObject(line))
    throw new InputError("bad-record", 'a line must be an object: {"bucket", "key", "type", "value"}');
  for (const name of Object.keys(line))
    if (!LINE_MEMBERS.has(name))
      throw new InputError("bad-record", `a record has no member ${JSON.stringify(name.slice(0, 80))}`);
  const bucket = member(line, "bucket");
  const key = member(line, "key");
  if (typeof bucket !== "string" || typeof key !== "string")
    throw new InputError("bad-record", "a record must have a bucket and a key, both as strings");
  const ops: Op[] = [];
  writeTyped(line, [], ops);
  const guard = typeOf(line) === "map" ? mustBeMap : mustNotBeMap;
  const siblings = siblingsFrom(member(line, "siblings"));
  const values = inOrderOfWriting(ops, siblings, policies.of(bucket, key));
  return { bucket: checkBucket(bucket), key, guard, ...lifeIn(line), ...values };
}

export function lifeIn(line: JsonObject): Pick<ImportedRecord, "life"> {
  const [ttl, expires] = [member(line, "ttl"), member(line, "expires")];
  if (ttl !== undefined && expires !== undefined)
    throw new InputError("bad-ttl", "a record has either ttl or expires, not both");
  if (expires !== undefined) return { life: { untilMs: parseExpiresMs(expires) } };
  if (ttl === undefined) return {};
  return { life: ttl === "none" ? null : { ttlMs: parseTtlMs(String(ttl)) } };
}

/** Refuses a record with concurrent values of several types. A line has only one type, so writing it would resolve a conflict that
 *  nobody has reviewed. */
function mustBeOfOneType(row: Row): void {
  if (conflictsOf(row).some(({ kind }) => kind === "clash"))
    throw new InputError(
      "wrong-type",
      "the record has concurrent values of several types: resolve that conflict or delete the key first",
    );
}

/** An import empties a map first, which works for every type: without this check it would silently replace a record of another
 *  type. */
function mustBeMap(row: Row): void {
  mustBeOfOneType(row);
  for (const { path } of cellsOf(row))
    if (path.length === 0)
      throw new InputError("wrong-type", "the key holds a record of another type, not a map: delete it first");
}

/** A Redis number can be a map whose count is stored at the key. A counter's line would replace only that part. */
function mustNotBeMap(row: Row): void {
  mustBeOfOneType(row);
  const isAtKey = ({ path }: Cell): boolean => path.length === 0;
  if ([...row.cells.values()].some(isAtKey) && !cellsOf(row).some(isAtKey))
    throw new InputError("wrong-type", "the key holds a map, not a record of this type: delete it first");
}

/** Orders the writes so that the line's own values win. Among concurrent values the latest wins, except under `fww`. */
function inOrderOfWriting(
  ops: readonly Op[],
  siblings: readonly Op[],
  policy: Policy,
): Pick<ImportedRecord, "ops" | "siblings"> {
  const { after = [], before = [] } = Object.groupBy(siblings, ({ path }) =>
    policyAt(policy, path).name === "fww" ? "after" : "before",
  );
  const ordered = winnersLast(ops, before);
  return { ops: ordered.ops, siblings: [...ordered.siblings, ...after] };
}

/** The first sibling at each path takes the position of the line's own value, and the line's value is written last. */
function winnersLast(ops: readonly Op[], siblings: readonly Op[]): Pick<ImportedRecord, "ops" | "siblings"> {
  if (siblings.length === 0) return { ops, siblings };
  const firsts = new Map<string, Op>();
  const others: Op[] = [];
  for (const sibling of siblings) {
    const place = placeName(sibling);
    if (firsts.has(place)) others.push(sibling);
    else firsts.set(place, sibling);
  }
  const winners: Op[] = [];
  const first = ops.map((op) => {
    const sibling = firsts.get(placeName(op));
    if (!sibling) return op;
    firsts.delete(placeName(op));
    winners.push(op);
    return sibling;
  });
  // For the paths that remain in `firsts`, the line has no value of its own.
  return { ops: first, siblings: [...firsts.values(), ...others, ...winners] };
}

/** Names the place to which an operation assigns a register. Other operations get a name that no sibling has. */
function placeName(op: Op): string {
  return JSON.stringify([...("slot" in op && op.slot.op === "assign" ? ["assign"] : []), op.path]);
}

function siblingsFrom(list: unknown): Op[] {
  if (list === undefined) return [];
  if (!Array.isArray(list)) throw new InputError("bad-record", "siblings must be an array");
  return list.flatMap((sibling: unknown) => {
    const path = isObject(sibling) ? (member(sibling, "path") ?? []) : null;
    if (!isObject(sibling) || !isPath(path) || !Object.hasOwn(sibling, "value"))
      throw new InputError("bad-record", 'a sibling must be {"path"?, "value", "contentType"?}');
    // The change feed also sends siblings of other types, which no client can write.
    if (member(sibling, "clash") === true) return [];
    path.reduce<readonly string[]>((above, field) => deeper(above, field), []);
    return { path, slot: assignFrom(sibling) };
  });
}

function isPath(path: unknown): path is readonly string[] {
  return Array.isArray(path) && path.every((field) => typeof field === "string");
}

// ---- out

/** The members of a line that say when its record expires. */
export type Expiry = { readonly expires?: string | undefined; readonly ttl?: "none" };

/** An import gives the bucket's default TTL to a line without an expiry. So in such a bucket, a record that never expires gets `none`. */
export function expiryOf({ expires }: Pick<RecordView, "expires">, hasDefaultTtl: boolean): Expiry {
  return expires === undefined && hasDefaultTtl ? { ttl: "none" } : { expires };
}

/** A record as readers will see it until `untilMs`. */
export interface PhaseView {
  readonly untilMs: number;
  readonly recordView: RecordView;
}

/** Empty unless the record's values expire at different times. */
export function viewsOfPhases(viewOf: ViewOf, key: RowKey, found: Found, phases: readonly Phase[] = []): PhaseView[] {
  return phases.flatMap(({ untilMs, row }) => {
    const view = viewOf(key, { ...found, row, digest: undefined, phases: undefined });
    return view ? { untilMs, recordView: view } : [];
  });
}

/** One line, without the line break.
 *  @param phases of a record whose values expire at different times */
export function recordLine(
  { bucket, key }: RowKey,
  view: RecordView,
  expiry: Expiry = { expires: view.expires },
  form: ValueForm = forReaders,
  phases: readonly PhaseView[] = [],
): string {
  const valuesOf = (phaseView: RecordView): Members => ({
    ...typedView(phaseView.shown, form),
    siblings: losingSiblings(phaseView, form),
    conflict: phaseView.conflict ?? undefined,
  });
  return toJson({ bucket, key, ...valuesOf(view), ...expiry, ...laterPhases(phases, valuesOf) });
}

export type Members = { readonly [name: string]: View | undefined };

/** Says when a part of a record expires, and what the value is from then on. */
export function laterPhases(
  [now, ...later]: readonly PhaseView[],
  valuesOf: (view: RecordView) => Members,
): { readonly until?: string; readonly rest?: Members } {
  const [next] = later;
  if (!now || !next) return {};
  return { until: rfc3339(now.untilMs), rest: { ...valuesOf(next.recordView), ...laterPhases(later, valuesOf) } };
}

/** The concurrent register values other than the winner. */
export function losingSiblings(
  { conflicts }: Pick<RecordView, "conflicts">,
  form: ValueForm = forReaders,
): View[] | undefined {
  const siblings = conflicts
    .filter((conflict) => !isHidden(conflict, conflicts))
    .flatMap((conflict) => siblingViews(conflict, form));
  return siblings.length > 0 ? siblings : undefined;
}

/** True if the conflict lies in a map that a value of another type hides. Hidden maps are not exported. */
export function isHidden({ path, cells: [cell] }: Conflict, all: readonly Conflict[]): boolean {
  return all.some(
    (above) =>
      above.kind === "clash" &&
      above.path.length < path.length &&
      above.shown &&
      cell &&
      typeAt(above.shown, above.path.length) !== typeAt(cell, above.path.length) &&
      above.path.every((field, i) => field === path[i]),
  );
}

/** The siblings other than the winner. Clients can't write a clash of types, so an export only marks it. */
function siblingViews({ kind, path, siblings, shown }: Conflict, form: ValueForm): View[] {
  if (kind === "clash") return [];
  return siblings
    .filter(({ cells }) => shown === null || !cells.includes(shown))
    .map((sibling) => ({ path: path.length > 0 ? path : undefined, ...exactValue(form(sibling)) }));
}
