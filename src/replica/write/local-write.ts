import {
  type Dot,
  type Entry,
  type Hlc,
  idOfDot,
  MAX_REMOVES,
  needsIncarnations,
  type RecordPlan,
  type Stamp,
  withLifetimes,
} from "../../../crdt/index.ts";
import type { ActorId } from "../../kernel/ids.ts";
import type { ClientWrite, Write } from "../types/records.ts";
import { Unavailable } from "../types/unavailable.ts";
import { stampWithIncarnations } from "./exact-plan.ts";
import type { Transaction, WorkingRow } from "./transaction.ts";

// What all writes of this node share, whatever their kind: their author, their first check, and how they become log
// entries. The kinds are in client-write.ts, migration-write.ts and gc-write.ts.

/** Who writes, and when. */
export interface Author {
  readonly actor: ActorId;
  /** @param last the new stamp comes after this one */
  readonly stampOf: (last: Hlc) => Stamp;
  /** The time that decides which records have expired (wall ms). */
  readonly nowMs: number;
  /** May this node spend that run's shares of bounded counters? */
  readonly mayCountFor: (run: ActorId) => boolean;
  /** For a request that added to such shares: true once no node can accept it again, and all its duplicates have
   *  arrived here. */
  readonly isStable: (partition: number, dot: Dot) => boolean;
}

/** Throws Unavailable if the write belongs to another replica, or if its record's leaf is damaged. */
export function mustBeWritable({ context }: Transaction, { place }: WorkingRow, write: Write): void {
  context.owners.mustTake(write);
  if (context.partitions[place.partition]?.damaged.has(place.leaf))
    throw new Unavailable("damaged", "this record's storage is damaged and being healed from a peer; try again");
}

/** The seq that this actor's next entry begins with, in the row's partition. */
export function nextSeq(batch: Transaction, { place }: WorkingRow, actor: ActorId): number {
  return batch.stateNow(place.partition).vector.seq(actor) + 1;
}

/** Adds the record's incarnations to a stamp, if these adds need them.
 *  @param request absent if the node has planned the write by itself */
export function stampInRecord(
  batch: Transaction,
  working: WorkingRow,
  stamp: Stamp,
  adds: Entry["adds"],
  { actor, nowMs }: Author,
  request?: ClientWrite,
): Stamp {
  const { expiryFilter } = batch.context;
  if (!needsIncarnations(adds)) return stamp;
  const next = { actor, seq: nextSeq(batch, working, actor) };
  return stampWithIncarnations(stamp, expiryFilter.show(working.row, nowMs).row, next, request);
}

/** Writes a change that the node has planned by itself. No limit refuses it. */
export function writeOwn(
  batch: Transaction,
  working: WorkingRow,
  { lifetimes = [], ...plan }: Pick<Entry, "adds" | "removes" | "after"> & Pick<RecordPlan, "lifetimes">,
  author: Author,
): Entry | null {
  if (plan.adds.length === 0 && plan.removes.length === 0) return null;
  const { bucket, key, partition } = working.place;
  const { actor } = author;
  const inRecord = stampInRecord(batch, working, author.stampOf(batch.hlc), plan.adds, author);
  batch.hlc = inRecord.hlc;
  const first = batch.state(partition).vector.seq(actor) + 1;
  const stamp = withLifetimes(inRecord, plan.adds, lifetimes, () => idOfDot({ actor, seq: first }));
  return applyInParts(batch, working, { actor, first, bucket, key, ...plan, stamp }, []);
}

/** An entry removes at most MAX_REMOVES dots: a larger removal becomes several entries of one transaction. Returns the
 *  last entry, which has everything that is added. */
export function applyInParts(batch: Transaction, working: WorkingRow, entry: Entry, ops: ClientWrite["ops"]): Entry {
  let rest = entry;
  while (rest.removes.length > MAX_REMOVES) {
    const { request: _, ...bare } = rest;
    batch.apply(working, { ...bare, adds: [], removes: rest.removes.slice(0, MAX_REMOVES) });
    rest = { ...rest, first: rest.first + 1, removes: rest.removes.slice(MAX_REMOVES) };
  }
  batch.apply(working, rest, ops);
  return rest;
}
