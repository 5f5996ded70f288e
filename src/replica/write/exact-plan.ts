import {
  type Add,
  type BackOp,
  type Cell,
  type Dot,
  dotKey,
  type ExactWrite,
  hasId,
  hasKind,
  idOf,
  idOfBytes,
  idOfDot,
  incarnationsAfter,
  type Naming,
  type Op,
  type Row,
  removesAllBelow,
  replacingOps,
  type Seen,
  type Stamp,
  seenByName,
  type ValueId,
  withId,
  withIncarnations,
  withTombstones,
} from "../../../crdt/index.ts";
import { isSettled } from "../../core/conflicts/settled.ts";
import type { ClientWrite } from "../types/records.ts";
import { checkDotsAtFolds, namesAtFolds, opsAtFolds, refusalAtFold } from "./folded-counters.ts";

// The part of a local write that makes it exact: ids for its values, tombstones for its removals, and its
// record's incarnations.

type Ops = readonly (Op | BackOp)[];

interface Plan {
  readonly adds: readonly Add[];
  readonly removes: readonly Dot[];
}

export interface ExactInput {
  readonly request: ClientWrite;
  readonly stored: Row;
  /** Returns the row as readers see it now. */
  readonly shown: () => Row;
  /** The first dot of the write. */
  readonly next: Dot;
}

type Planning<T> = (ops: Ops, seen: Seen) => T;

/** Plans a write with `plan`, and makes its removals exact (crdt/exact-removal.ts). */
export function planExactly<T extends Plan>(input: ExactInput, ops: Ops, byDots: Seen, plan: Planning<T>): T {
  try {
    return planWithNames(input, opsAtFolds(input.stored, ops), byDots, plan);
  } catch (error) {
    throw refusalAtFold(error, input.request);
  }
}

function planWithNames<T extends Plan>(input: ExactInput, given: Ops, byDots: Seen, plan: Planning<T>): T {
  const { request, stored, next } = input;
  const { named } = request;
  const seen = withMovedValues(request, stored, byDots);
  const ops = given.some(isBound) ? withCounterIds(given, idOfWrite(request, next)) : given;
  const namings = named?.namings ?? namingsOfContext(request);
  const all = named ? named.all : request.life === undefined ? undefined : namesInContext(request);
  if (!named && !namesInContext(request)) checkDotsAtFolds(request, stored, input.shown, seen);
  if (!named && !all && namings.length === 0 && !mayNeedTombstone(stored, ops)) return plan(ops, seen);
  const asNamed: ExactWrite = { stored, shown: input.shown(), ops, namings, actor: next.actor };
  const [write, whole] = namesAtFolds(request, asNamed, all);
  const known = seenByName(write, seen, whole);
  const planned = plan(ops, known);
  return withTombstones(write, known, named ? { ...planned, adds: withId(planned.adds, named.id) } : planned);
}

/** If the bucket has moved away and back since a context was made, the context's values have new dots, and still have
 *  their ids. The same holds if the context was made after the moves, and this node was rolled back to before them. */
function withMovedValues({ seen: context }: ClientWrite, { cells }: Row, seen: Seen): Seen {
  if (seen === "blind" || context === "blind" || !("ids" in context && context.ids)) return seen;
  const gone = seen.filter((dot) => !cells.has(dotKey(dot)));
  if (gone.length === 0) return seen;
  const ids = new Set<unknown>([...gone.map(idOfDot), ...context.ids]);
  // A value that is still under its first dot can match only an id that the context lists.
  const mayMatch = context.ids.length > 0 ? hasId : storesId;
  // Below feature level 5, a value that a policy had merged got the id of one of its parts.
  const moved = [...cells.values()].filter((cell) => mayMatch(cell) && !isSettled(cell) && ids.has(idOf(cell)));
  return [...seen, ...moved.map(({ dot }) => dot)];
}

function storesId({ content }: Cell): boolean {
  return "id" in content || "origin" in content;
}

/** False for nearly all writes, and fast for those. */
function mayNeedTombstone(stored: Row, ops: Ops): boolean {
  const only = stored.cells.size === 1 ? stored.cells.values().next().value : undefined;
  if (stored.cells.size === 0 || only?.content.kind === "register") return false;
  if (ops.some((op) => "back" in op)) return hasKind(stored, "tombstone");
  return ops.some((op) => ("slot" in op && op.slot.op === "reset") || removesAllBelow(op));
}

function isBound(op: Op | BackOp): boolean {
  return "slot" in op && op.slot.op === "bound";
}

function withCounterIds(ops: Ops, id: ValueId): Ops {
  return ops.map((op) => ("slot" in op && op.slot.op === "bound" ? { ...op, slot: { ...op.slot, id } } : op));
}

/** All nodes that accept the same request give its write the same id. */
export function idOfWrite({ named, idempotencyKey }: ClientWrite, next: Dot): ValueId {
  return named?.id ?? (idempotencyKey ? idOfBytes(idempotencyKey.id) : idOfDot(next));
}

function namesInContext({ seen }: ClientWrite): Naming["names"] | undefined {
  return seen !== "blind" && "names" in seen ? seen.names : undefined;
}

/** A context names the values of the whole record, without their paths. So only a removal of the whole record can hide
 *  those that are absent. Rules can't validate such a removal, and make the write wait for the absent dots instead
 *  (judging.ts). */
function namingsOfContext(request: ClientWrite): Naming[] {
  const names = namesInContext(request);
  if (!names) return [];
  const hides = (op: Op): boolean => op.path.length === 0 && removesAllBelow(op) && !request.judge?.asksWhatGoes;
  return replacingOps(request.ops).map((op) => ({ op, names, absent: hides(op) ? "hide" : "ignore" }));
}

/** Adds the record's incarnations to the stamp of a write.
 *  @param shown the row as readers see it before the write
 *  @param request absent if the node has planned the write by itself */
export function stampWithIncarnations(stamp: Stamp, shown: Row, next: Dot, request?: ClientWrite): Stamp {
  const incarnations = incarnationsAfter(shown, () => (request ? idOfWrite(request, next) : idOfDot(next)));
  return incarnations ? withIncarnations(stamp, incarnations) : stamp;
}
