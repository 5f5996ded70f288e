import { ProblemError } from "../../../kernel/problem-error.ts";
import { BOUND_MS } from "../../consistency/staleness.ts";
import type { LocalShard } from "../../local-shard.ts";
import type { EditsOfDevice } from "./types.ts";

// Decides whether a node may apply a batch that its device first sent long ago, and that isn't in the device's mark.
//
// Another owner may have accepted an earlier attempt. If this node has heard from that owner since, the mark has the
// attempt. If the attempt is recent, the two are matched as duplicates when they meet. Otherwise the edits could be
// applied twice. The device may have made attempts at any time since the first, so it isn't enough to have heard from
// all owners since that one: no old attempt may lie in the time that this node knows nothing about.

/** Receipts match attempts that are up to a day apart. The rest of that day allows for delays and for clocks. */
const MATCHED_MS = 20 * 3_600_000;

/** The owners that may have accepted an attempt that is too old to be matched. Waits briefly to hear from them. */
export async function ownersInDoubt({ replica }: LocalShard, { retryAgeMs = 0 }: EditsOfDevice): Promise<string[]> {
  if (retryAgeMs <= MATCHED_MS) return [];
  const late = await replica.watermarks.reach({ maxMs: MATCHED_MS, without: 0 }, BOUND_MS);
  return late.map(({ id }) => id);
}

/** The member `unheard` tells the device that this response is a decision, and not a broken link to a holder. */
export function outcomeUnknown(unheard: readonly string[]): ProblemError {
  return new ProblemError(
    "outcome-unknown",
    "this batch was first sent over 20 hours ago, and a node that this one can't reach may have applied it. Nothing was written now: retry later, or at another node",
    { status: 504, members: { unheard } },
  );
}
