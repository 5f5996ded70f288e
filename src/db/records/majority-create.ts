import { compareHlc, dotKey } from "../../../crdt/index.ts";
import { present } from "../../core/kernel/assert.ts";
import { Unavailable, type WriteResult } from "../../replica/api.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { RowKey } from "../../storage/store.ts";
import { waitsFor } from "../consistency/durability.ts";
import { writeLevel } from "../consistency/levels.ts";
import { meetSession } from "../consistency/session.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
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

/** Applies an update that assigns a value only if the record is absent. Rejects, and leaves no value, if no majority responds. */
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
    await meetSession(local, context, placeOf(local, key)).catch(noMajority);
    const { results, unmet } = await applyUpdates(local, context, { bucket, updates: [update], isAtomic: false });
    const written = present(results[0], "the update has a result");
    if (written instanceof Error) throw written;
    if (!ownValueIn(written)) return;
    const isAlone = unmet ? null : await hasNoRival(local, context, key, written).catch(() => null);
    if (isAlone) return;
    const seen = { dots: written.dots };
    const ops = [{ path: [], removeAll: true } as const];
    const withdrawn = await local.replica.write({ ...key, ops, seen, author: context.caller.name });
    if (isAlone === null) noMajority();
    // If both writers withdraw, the later one must find the key absent. Otherwise neither would create the record.
    await waitsFor(local, writeLevel(local, context, bucket), [wroteOf(withdrawn)], true);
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
  const { hlc } = present(stamp, "a value was written");
  for (let check = 0; check < CHECKS; check++) {
    await meetSession(local, context, placeOf(local, key));
    const { row } = await local.replica.read(key);
    const rivals = [...row.cells].filter(([dot, { content }]) => content.kind === "register" && !own.has(dot));
    if (rivals.length === 0) return true;
    if (rivals.some(([, rival]) => compareHlc(rival.stamp.hlc, hlc) < 0)) return false;
    await sleep(local.env.timers, PAUSE_MS + local.env.rng.below(PAUSE_MS));
  }
  return false;
}

function noMajority(): never {
  throw new Unavailable("level-not-met", "a majority of the nodes can't be reached, so the key was not created");
}
