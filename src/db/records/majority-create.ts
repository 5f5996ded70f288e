import { compareDots, compareHlc, dotKey } from "../../../crdt/index.ts";
import { present } from "../../core/kernel/assert.ts";
import { ProblemError } from "../../core/kernel/problem-error.ts";
import { Unavailable, type WriteResult } from "../../replica/api.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { RowKey } from "../../storage/store.ts";
import { waitsFor } from "../consistency/durability.ts";
import { writeLevel } from "../consistency/levels.ts";
import { meetSession } from "../consistency/session.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { problemOf } from "../problems.ts";
import { wroteOf } from "../shard/write-position.ts";
import { placeOf } from "./read.ts";
import { applyUpdates, type Update } from "./update.ts";

// "Create this record if it is absent", with at most one winner in the cluster. A node reads from a majority, writes to a majority, and
// reads again. Of two concurrent writers, at least one then sees the other's value. A writer that sees an older value withdraws its own.
// A writer that sees only newer values waits for their withdrawal. No leader is needed (I10).

const ATTEMPTS = 4;
/** How often a writer reads again while newer values remain. A value that stays longer has won, because its writer saw no other. */
const CHECKS = 8;
const PAUSE_MS = 25;

/** Applies an update that assigns a value only if the record is absent. Rejects with `outcome-unknown` if it has written a value, and
 *  neither that value nor its withdrawal is confirmed by a majority. After any other error, it has left no value. */
export async function createByMajority(
  local: LocalShard,
  request: Context,
  bucket: string,
  update: Update,
): Promise<void> {
  const context = { ...request, readLevel: "quorum", writeLevel: "quorum" };
  const key = { bucket, key: update.key };
  context.caller.mustRecord("write", bucket, update.key);
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    await meetSession(local, context, placeOf(local, key)).catch(refuseWithoutMajority);
    const updates = [{ ...update, isRead: false }];
    const { results, unmet } = await applyUpdates(local, context, { bucket, updates, isAtomic: false });
    const written = present(results[0], "the update has a result");
    if (written instanceof Error) throw written;
    if (!ownValueIn(written)) return;
    if (!unmet && (await hasNoRival(local, context, key, written).catch(falseIfRefused))) return;
    if (!(await withdraw(local, context, key, written).catch(falseIfRefused)))
      throw new ProblemError(
        "outcome-unknown",
        "a majority of the nodes has stopped responding: the key is not yours, but may have your value for a while",
        { status: 504 },
      );
  }
  throw new Unavailable("contended", "other nodes keep creating this key at the same time: try again");
}

function ownValueIn({ row, dots }: WriteResult): boolean {
  return dots.some((dot) => row.cells.has(dotKey(dot)));
}

async function hasNoRival(
  local: LocalShard,
  context: Context,
  key: RowKey,
  { dots, stamp }: WriteResult,
): Promise<boolean> {
  const own = new Set(dots.map(dotKey));
  const [{ hlc }, ownDot] = [present(stamp, "a value was written"), present(dots[0], "a value has a dot")];
  for (let check = 0; check < CHECKS; check++) {
    await meetSession(local, context, placeOf(local, key));
    const { row } = await local.replica.read(key);
    const rivals = [...row.cells].filter(([dot, { content }]) => content.kind === "register" && !own.has(dot));
    if (rivals.length === 0) return true;
    if (rivals.some(([, rival]) => (compareHlc(rival.stamp.hlc, hlc) || compareDots(rival.dot, ownDot)) < 0))
      return false;
    await sleep(local.env.timers, PAUSE_MS + local.env.rng.below(PAUSE_MS));
  }
  return false;
}

/** Resolves with true once a majority has the withdrawal. If two writers withdraw, the later one then finds the key absent. */
async function withdraw(local: LocalShard, context: Context, key: RowKey, { dots }: WriteResult): Promise<boolean> {
  const ops = [{ path: [], removeAll: true } as const];
  const { caller, requestId } = context;
  const withdrawn = await local.replica.write({ ...key, ops, seen: { dots }, author: caller.name, requestId });
  return (await waitsFor(local, writeLevel(local, context, key.bucket), [wroteOf(withdrawn)], true)) ?? true;
}

function falseIfRefused(error: unknown): false {
  if (!problemOf(error)) throw error;
  return false;
}

function refuseWithoutMajority(error: unknown): never {
  if (problemOf(error)?.problem.type !== "level-not-met") throw error;
  throw new Unavailable("level-not-met", "a majority of the nodes can't be reached, so the key was not created");
}
