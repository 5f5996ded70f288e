import { decodeRow, runOf } from "../../../crdt/index.ts";
import { type ActorId, parseActorId, startOfActor } from "../../kernel/ids.ts";

// Pure functions that decide which escrow shares of bounded counters may be spent. The share itself doesn't say: only
// the node of its run knows, and only in that replica (replica/write/own-actors.ts). So a share that moves to another
// replica must carry the decision with it.

/** The heir of shares that no node may spend. No run starts at 0, so this is no node's run, whatever the nodes are
 *  called. */
export const NOBODY: ActorId = parseActorId("nobody@0.00000000");

/** The runs whose shares one node may spend, in one replica. */
export interface ShareOwnership {
  /** All of its runs that started at this time or later. */
  readonly sinceMs: number;
  /** The runs of its process, whenever they started. */
  readonly runs: readonly string[];
}

/** @param run a run of the node whose `selling()` returned this ownership */
export function maySell({ sinceMs, runs }: ShareOwnership, run: ActorId): boolean {
  return runs.includes(run) || startOfActor(run) >= sinceMs;
}

/** The runs that have shares in an encoded row. */
export function runsWithShares(body: Uint8Array | null): ActorId[] {
  const runs: ActorId[] = [];
  if (body && body.length > 0)
    for (const { dot, content } of decodeRow(body).cells.values())
      if (content.kind === "share" && content.heir !== NOBODY) runs.push(runOf(content, content.name ?? dot));
  return runs;
}
