import { compareDots, compareHlc } from "../../../../crdt/index.ts";
import { present } from "../../../kernel/assert.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { Unavailable, type WriteResult } from "../../../replica/api.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import type { RowKey } from "../../../storage/store.ts";
import { waitsFor } from "../../consistency/durability.ts";
import { writeLevel } from "../../consistency/levels.ts";
import { meetSession } from "../../consistency/session.ts";
import type { Context } from "../../context.ts";
import type { LocalShard } from "../../local-shard.ts";
import { wroteOf } from "../../shard/write-position.ts";
import { catchUpWithMajority, falseIfRefused, hasCreatedValue, rivalsIn, withdraw } from "../majority-steps.ts";
import { placeOf } from "../read.ts";
import { applyUpdates, type Update } from "../update.ts";

// "Create this record if it is absent" below the feature `keyReservations`. A node reads from a majority, writes to a
// majority, and reads again. Of two concurrent writers, at least one then sees the other's value. A writer that sees an
// older value withdraws its own. A writer that sees only newer values waits for their withdrawal. So there is at most
// one winner, but a loser's value can be read until it is withdrawn.

const ATTEMPTS = 4;
/** How often a writer reads again while newer values remain. A value that stays longer has won, because its writer saw
 *  no other. */
const CHECKS = 8;
const PAUSE_MS = 25;

/** Rejects with `outcome-unknown` if it has written a value, and neither that value nor its withdrawal is confirmed by
 *  a majority. After any other error, it has left no value.
 *  @param context has the level `quorum` for reads and writes */
export async function writeThenCheck(local: LocalShard, context: Context, key: RowKey, update: Update): Promise<void> {
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    await catchUpWithMajority(local, context, key);
    const updates = [{ ...update, isRead: false }];
    const { results, unmet } = await applyUpdates(local, context, { bucket: key.bucket, updates, isAtomic: false });
    const written = present(results[0], "the update has a result");
    if (written instanceof Error) throw written;
    if (!hasCreatedValue(written)) return;
    if (!unmet && (await hasNoRival(local, context, key, written).catch(falseIfRefused))) return;
    if (!(await withdrawAtMajority(local, context, key, written).catch(falseIfRefused)))
      throw new ProblemError(
        "outcome-unknown",
        "a majority of the nodes has stopped responding: the key is not yours, but may have your value for a while",
        { status: 504 },
      );
  }
  throw new Unavailable("contended", "other nodes keep creating this key at the same time: try again");
}

async function hasNoRival(local: LocalShard, context: Context, key: RowKey, written: WriteResult): Promise<boolean> {
  const { hlc } = present(written.stamp, "a value was written");
  const ownDot = present(written.dots[0], "a value has a dot");
  for (let check = 0; check < CHECKS; check++) {
    await meetSession(local, context, placeOf(local, key));
    const rivals = rivalsIn((await local.replica.read(key)).row, written);
    if (rivals.length === 0) return true;
    if (rivals.some((rival) => (compareHlc(rival.stamp.hlc, hlc) || compareDots(rival.dot, ownDot)) < 0)) return false;
    await sleep(local.env.timers, PAUSE_MS + local.env.rng.below(PAUSE_MS));
  }
  return false;
}

/** Resolves with true once a majority has the withdrawal. If two writers withdraw, the later one then finds the key
 *  absent. */
async function withdrawAtMajority(
  local: LocalShard,
  context: Context,
  key: RowKey,
  written: WriteResult,
): Promise<boolean> {
  const withdrawn = await withdraw(local, context, key, written);
  return (await waitsFor(local, writeLevel(local, context, key.bucket), [wroteOf(withdrawn)], true)) ?? true;
}
