import type { CensusResult } from "../../../cluster/placement/load/bucket-census.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { Api } from "../handler/api.ts";

// Asks all members for their buckets, before a change that must not affect existing records.

/** A member that has just started may not have opened its shards yet. */
const OPEN_MS = 2_000;

export type Buckets = NonNullable<CensusResult["buckets"]>;
export type Census = ReadonlyMap<string, CensusResult | null>;

export function censusOf({ placement }: Api, state: ControlState, waitMs: number): Promise<Census> {
  if (!placement) throw new ProblemError("not-found", "this node holds no shards");
  return placement.census.take(state, waitMs);
}

/** The buckets of which any member has records. Throws 503 `member-away`. */
export async function bucketsOfAll(api: Api, state: ControlState): Promise<Buckets> {
  const members = [...(await censusOf(api, state, OPEN_MS))];
  const unreachable = members.flatMap(([node, report]) =>
    report?.buckets && report.version >= state.version ? [] : [node],
  );
  if (unreachable.length > 0)
    throw new ProblemError(
      "member-away",
      `${unreachable.join(", ")} can't be reached, and may have records of these buckets or continue to write them: try again when all members can be reached, or remove those that are dead`,
      { status: 503, members: { nodes: unreachable } },
    );
  return members.flatMap(([, report]) => report?.buckets ?? []);
}
