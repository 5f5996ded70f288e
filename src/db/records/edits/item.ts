import {
  type BackOp,
  type Cell,
  type CountRange,
  encodeElement,
  memberOf,
  type Names,
  type Naming,
  NO_NAMES,
  type Op,
  type RangesContent,
  type Row,
  replaces,
  SIDES,
  samePath,
  sizeOf,
  startsWith,
  type VersionVector,
} from "../../../../crdt/index.ts";
import { InputError } from "../../../kernel/assert.ts";
import type { ClientWrite } from "../../../replica/api.ts";
import type { LocalShard } from "../../local-shard.ts";
import { elementFrom } from "../../values/values.ts";
import { notHere, type OfflineTerms, withoutUndone } from "../seen.ts";
import { assignedBy } from "./ages.ts";
import { type EditItem, whyRefused } from "./checks.ts";
import { RecordNames } from "./names.ts";
import { refusalFor } from "./refusals.ts";
import { NAMES_MAX, type NamedEdit, OWN_IDS_MAX } from "./types.ts";

// Turns one item of a device's edit into a write.

/** What a batch has found out about one of its items. */
export interface ItemState extends Pick<EditItem, "edit" | "terms" | "received"> {
  /** The writes that the author had received. Empty if the token can't tell. */
  readonly vector: VersionVector;
  /** True if this node may be missing earlier edits that the device believes it to have. */
  readonly isMarkBehind: boolean;
  /** True if this node has just caught up with all owners, so that no absent value is on its way. */
  readonly isComplete: boolean;
  /** The device has waited long enough for the writes that this node is missing. */
  readonly isLate: boolean;
  /** When the request arrived (wall ms). */
  readonly arrivalMs: number;
  /** A 32-bit id of the device. */
  readonly device: number;
}

/** Throws InputError. The guard of the write runs after the lookup of its receipt, so an edit that was applied is never refused. */
export function requestOfItem(local: LocalShard, request: ClientWrite, state: ItemState): ClientWrite {
  const { edit, terms, device, arrivalMs } = state;
  checkSize(request, edit);
  const names = new RecordNames(local, request);
  const item: EditItem = {
    ...state,
    request,
    policy: local.policies.of(request.bucket, request.key),
    namings: namingsOf(request, state, names),
    stocks: stocksOf(request, state, names),
    shown: edit.shown && names.parse(edit.shown),
    unseen: (edit.unseen ?? []).map(removalOf),
  };
  const seen = edit.names ? { dots: [] } : "blind";
  // A sum expires as a whole, so `ttl=none` covers all of a sum whose counts the author saw, unless the edit removes counts.
  const keepsSums = request.life === null && item.namings.every((naming) => naming.names.ranges.length === 0);
  const whole = (range: CountRange): CountRange[] =>
    SIDES.map((side) => ({ ...range, side, from: 0n, to: 2n ** 128n }));
  const ranges = item.shown?.ranges.flatMap((range) => (keepsSums ? whole(range) : range)) ?? [];
  const all = item.shown && { ...item.shown, ranges, ids: [...item.shown.ids, ...(edit.own ?? [])] };
  const guard: ClientWrite["guard"] = (row, alike, ends = {}, stored = row) => {
    request.guard?.(row, alike);
    if (!edit.names && !hasRevision(local, request, row, terms)) throw refusalFor("too-large");
    const { replica } = local;
    const receiver = {
      nowMs: replica.ends.nowMs(),
      actor: replica.actor(),
      hasDefaultTtl: replica.owners.ttls.has(request.bucket),
    };
    const reason = whyRefused(item, { row, stored, ends }, receiver);
    if (reason) throw reason === "not-here" && !state.isLate ? notHere() : refusalFor(reason);
  };
  return {
    ...request,
    ops: withRepeatedCounts(withResetValues(withoutUndone(request.ops, seen), item, state), edit, names),
    seen,
    guard,
    ...(all && { isOfSeenRecord: isOfShownRecord(all) }),
    named: { id: edit.id, namings: item.namings, all: request.life === undefined ? undefined : all },
    offline: {
      device,
      assigned: assignedBy(terms, arrivalMs),
      vector: state.vector,
      replaced: request.ops.flatMap(({ path }, at) => names.parseProvenance(path, edit.names?.[at] ?? [])),
    },
  };
}

/** A device that sets a TTL names the incarnations that it showed, among its values. A client may also name only
 *  values, because an incarnation has the id of the values that created the record. */
function isOfShownRecord({ ids }: Names): (value: Cell) => boolean {
  const isNamed = memberOf(ids);
  return ({ stamp: { incarnations = [], lifetimes = [] } }) => incarnations.some(isNamed) || lifetimes.some(isNamed);
}

function checkSize({ ops }: ClientWrite, { names, shown = [], own = [] }: NamedEdit): void {
  if (names && names.length !== ops.length)
    throw new InputError("bad-item", "edit.names needs one list for each operation, and an update has one operation");
  if ((names?.flat().length ?? 0) > NAMES_MAX || shown.length > NAMES_MAX)
    throw new InputError(
      "bad-item",
      `an edit names at most ${NAMES_MAX} values of a record: send its revision instead`,
    );
  const ids = own.reduce((sum, [first, last]) => sum + (last < first ? Number.POSITIVE_INFINITY : last - first + 1), 0);
  if (ids > OWN_IDS_MAX)
    throw new InputError(
      "bad-item",
      `each range in edit.own must ascend, and all of them have at most ${OWN_IDS_MAX} ids`,
    );
}

function hasRevision(local: LocalShard, key: ClientWrite, row: Row, { revision }: OfflineTerms): boolean {
  const view = local.writtenViewOf(key, { row, keyHash: local.replica.hashOf(key), digest: undefined });
  return (view?.revision ?? null) === revision;
}

/** True if this node has received all values that the author saw. */
function hasAllSeen({ edit, isComplete, received, isMarkBehind }: ItemState): boolean {
  return isComplete || (received === "all" && !edit.namesMissing && !isMarkBehind);
}

function namingsOf({ ops, judge }: ClientWrite, state: ItemState, names: RecordNames): Naming[] {
  const { edit, isMarkBehind } = state;
  const { own = [] } = edit;
  const hasAll = hasAllSeen(state);
  return ops.flatMap((op, at): Naming[] => {
    if (!edit.names || !replaces(op)) return [];
    const listed: Names = edit.names[at] ? names.parse(edit.names[at]) : NO_NAMES;
    const mayHide = judge?.mayRemoveUnseen?.(op.path) ?? true;
    // A client may send an older token than the one that it has seen, so `hasAll` must grant no right.
    const absent = hasAll ? (mayHide ? "ignore" : "spare") : mayHide ? "hide-lasting" : "refuse";
    return [
      isMarkBehind
        ? { op, names: { ...listed, ids: [...listed.ids, ...own] }, absent }
        : { op, names: listed, received: own, absent },
    ];
  });
}

function stocksOf({ ops }: ClientWrite, state: ItemState, names: RecordNames): EditItem["stocks"] {
  const { edit } = state;
  if (state.isComplete || !(state.received === "behind" || state.isMarkBehind)) return [];
  return ops.flatMap((op, at) => {
    const listed = edit.names?.[at] ?? [];
    return "slot" in op && op.slot.op === "increment" && listed.length > 0
      ? { path: op.path, ids: names.parse(listed).ids }
      : [];
  });
}

function removalOf({ path, elements }: NonNullable<NamedEdit["unseen"]>[number]): Op {
  if (!elements) return { path, removeAll: true };
  return { path, slot: { op: "remove", elements: elements.map((element) => encodeElement(elementFrom(element))) } };
}

type Ops = readonly (Op | BackOp)[];

/** A reset of a counter that its author saw leaves a counter at 0, even if its counts haven't reached this node. If they have, and
 *  were deleted since, the counter stays deleted (I16). */
function withResetValues(ops: Ops, { unseen }: EditItem, state: ItemState): Ops {
  if (hasAllSeen(state)) return ops;
  return ops.map((op) =>
    "slot" in op && op.slot.op === "reset" && !unseen.some(({ path }) => startsWith(op.path, path))
      ? { ...op, slot: { op: "reset", leavesDot: true } }
      : op,
  );
}

/** Gives the counts of an edit that was lost their old ranges. The increments of one counter become one operation. */
function withRepeatedCounts(ops: Ops, { counts = [] }: NamedEdit, names: RecordNames): Ops {
  if (counts.length === 0) return ops;
  const byOf = (op: Op | BackOp): bigint | null => ("slot" in op && op.slot.op === "increment" ? op.slot.by : null);
  return ops.flatMap((op) => {
    const ranges = counts.filter(([path]) => samePath(path, op.path)).map(([, name]) => names.parseRange(name));
    if (byOf(op) === null || ranges.length === 0) return op;
    const same = ops.filter((other) => byOf(other) !== null && samePath(other.path, op.path));
    if (op !== same.at(-1)) return [];
    const by = same.reduce((sum, other) => sum + (byOf(other) ?? 0n), 0n);
    return { path: op.path, slot: { op: "increment", by, repeats: repeated(ranges, by) } };
  });
}

/** @param ranges one for each node that had accepted the edit, and for each side */
function repeated(ranges: readonly CountRange[], by: bigint): RangesContent {
  const sides = SIDES.map((side) => ranges.filter((range) => range.side === side));
  const { plus, minus } = sizeOf(sides.flatMap((duplicates) => duplicates.slice(0, 1)));
  const areEqual = sides.every((duplicates) => new Set(duplicates.map(({ from, to }) => to - from)).size <= 1);
  if (plus - minus !== by || !areEqual)
    throw new InputError("bad-item", "the ranges in edit.counts must have the amounts that the edit counts");
  return { kind: "ranges", ranges, copies: sides.filter((duplicates) => duplicates.length > 1) };
}
