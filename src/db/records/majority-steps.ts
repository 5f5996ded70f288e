import { type Cell, dotKey, type Row } from "../../../crdt/index.ts";
import { Unavailable, type WriteResult } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { meetSession } from "../consistency/session.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { problemOf } from "../problems.ts";
import { placeOf } from "./read.ts";

// The steps that majority-create.ts shares with its predecessor, legacy/write-then-check.ts.

/** A quorum read before anything is written. Rejects with Unavailable if no majority responds. */
export async function catchUpWithMajority(local: LocalShard, context: Context, key: RowKey): Promise<void> {
  try {
    await meetSession(local, context, placeOf(local, key));
  } catch (error) {
    if (problemOf(error)?.problem.type !== "level-not-met") throw error;
    throw new Unavailable("level-not-met", "a majority of the nodes can't be reached, so the key was not created");
  }
}

export function hasCreatedValue({ row, dots }: WriteResult): boolean {
  return dots.some((dot) => row.cells.has(dotKey(dot)));
}

/** The values in the row that other writes have assigned. */
export function rivalsIn({ cells }: Row, { dots }: WriteResult): Cell[] {
  const own = new Set(dots.map(dotKey));
  return [...cells].flatMap(([dot, cell]) => (cell.content.kind === "register" && !own.has(dot) ? [cell] : []));
}

/** Removes exactly what the write has added. */
export function withdraw(
  local: LocalShard,
  { caller, requestId }: Context,
  key: RowKey,
  { dots }: WriteResult,
): Promise<WriteResult> {
  const ops = [{ path: [], removeAll: true } as const];
  return local.replica.write({ ...key, ops, seen: { dots }, author: caller.name, requestId });
}

export function falseIfRefused(error: unknown): false {
  if (!problemOf(error)) throw error;
  return false;
}
