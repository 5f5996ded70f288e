import { type Cell, dotKey, type Row } from "../../../crdt/index.ts";
import { present } from "../../kernel/assert.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { Reservation, WriteResult } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { waitsFor } from "../consistency/durability.ts";
import { writeLevel } from "../consistency/levels.ts";
import { meetSession } from "../consistency/session.ts";
import type { Context } from "../context.ts";
import { type LocalShard, livesHere } from "../local-shard.ts";
import { wroteOf } from "../shard/write-position.ts";
import { BY_MAJORITY, catchUpWithMajority, contend, falseIfRefused } from "./contention.ts";
import { placeOf } from "./read.ts";
import { applyUpdates, type Update } from "./update.ts";

// "Create this record if it is absent", with at most one winner in the cluster, and without a leader (I10). Each step
// is one round trip to a majority of the owners:
//
// 1. Read. If the record exists, that is the result, so clients that poll a taken lock reserve nothing.
// 2. Reserve the key (replica/reservations/key-reservations.ts). A contender that gets no reservation starts again.
// 3. Write the value, once. Only the holder of the reservation writes, so a loser has no value that anybody could read.
// 4. Read again, and succeed only if there is no other value.
//
// Step 4 alone guarantees that at most one contender succeeds: of two that write to a majority and then read from a
// majority, at least one sees the other's value. So that guarantee needs no clock and no owner's memory.
//
// A writer that fails after step 3 has begun can't report a loss, because its value may have been read. It withdraws
// the value, and reports an unknown outcome. If it crashes first, its value stays, and may arrive after that of a later
// winner. The later winner had to wait for the lease, so its value has the later timestamp.

/** Applies an update that assigns a value only if the record is absent. After any error but `outcome-unknown`, it has
 *  left no value. */
export async function createByMajority(
  local: LocalShard,
  request: Context,
  bucket: string,
  update: Update,
): Promise<void> {
  const context = { ...request, ...BY_MAJORITY };
  const key = { bucket, key: update.key };
  context.caller.mustRecord("write", bucket, update.key);
  await contend(local, async (sinceMs) => {
    await catchUpWithMajority(local, key);
    const dryRun = await applyIf(() => false, local, context, key, update);
    if (!dryRun.isHeldBack) return true;
    const reservation = await local.replica.reservations.reserve(key, sinceMs);
    return reservation !== null && createReserved(local, context, key, update, reservation);
  });
}

/** Steps 3 and 4. Resolves with false if the reservation was too old, and nothing was written. */
async function createReserved(
  local: LocalShard,
  context: Context,
  key: RowKey,
  update: Update,
  reservation: Reservation,
): Promise<boolean> {
  let created: WriteResult | undefined;
  try {
    const { written, isHeldBack } = await applyIf(reservation.allowsWrite, local, context, key, update);
    if (!hasCreatedValue(written)) return !isHeldBack;
    created = written;
    if (await isOnlyValue(local, context, key, written).catch(falseIfRefused)) return true;
    await withdraw(local, context, key, written).catch(falseIfRefused);
    throw new ProblemError(
      "outcome-unknown",
      "a majority of the nodes did not confirm that your value is the only one: the key is not yours, but may have your value for a while",
      { status: 504 },
    );
  } finally {
    reservation.release(created && wroteOf(created).vector);
  }
}

/** Lets the update decide at this replica, and commits its change only if `mayWrite` agrees. That is asked inside the
 *  transaction, where the write gets its timestamp, because a write can wait in the queue for any time. */
async function applyIf(
  mayWrite: () => boolean,
  local: LocalShard,
  context: Context,
  { bucket }: RowKey,
  update: Update,
): Promise<{ written: WriteResult; isHeldBack: boolean }> {
  let isHeldBack = false;
  const decide: Update["decide"] = (record) => {
    const change = update.decide(record);
    isHeldBack = change !== null && !mayWrite();
    return isHeldBack ? null : change;
  };
  const updates = [{ ...update, isRead: false, decide }];
  const here = { ...context, writeLevel: "node" };
  const { results } = await applyUpdates(local, here, { bucket, updates, isAtomic: false });
  const written = present(results[0], "the update has a result");
  if (written instanceof Error) throw written;
  return { written, isHeldBack };
}

/** Waits until a majority has the value, and then reads from a majority. */
async function isOnlyValue(local: LocalShard, context: Context, key: RowKey, written: WriteResult): Promise<boolean> {
  if ((await waitsFor(local, writeLevel(local, context, key.bucket), [wroteOf(written)], true)) === false) return false;
  await meetSession(local, context, placeOf(local, key));
  const { row } = await local.replica.read(key);
  // After a move, the old home deletes its rows, and knows nothing of values in the new home.
  return livesHere(local, key.bucket) && rivalsIn(row, written).length === 0;
}

function hasCreatedValue({ row, dots }: WriteResult): boolean {
  return dots.some((dot) => row.cells.has(dotKey(dot)));
}

/** The values in the row that other writes have assigned. */
function rivalsIn({ cells }: Row, { dots }: WriteResult): Cell[] {
  const own = new Set(dots.map(dotKey));
  return [...cells].flatMap(([dot, cell]) => (cell.content.kind === "register" && !own.has(dot) ? [cell] : []));
}

/** Removes exactly what the write has added. */
function withdraw(
  local: LocalShard,
  { caller, requestId }: Context,
  key: RowKey,
  { dots }: WriteResult,
): Promise<WriteResult> {
  const ops = [{ path: [], removeAll: true } as const];
  return local.replica.write({ ...key, ops, seen: { dots }, author: caller.name, requestId });
}
