import { ProblemError } from "../../kernel/problem-error.ts";
import type { JournalEntry } from "../../replica/api.ts";
import type { LocalShard } from "../local-shard.ts";
import type { View } from "../values/json.ts";
import { rfc3339 } from "../values/rfc3339.ts";

// The journal's event `taken` in responses: the delete of a counter with bounds has won over concurrent changes.

/** Undefined for all other events. */
export function takenView(local: LocalShard, { taken }: JournalEntry): View | undefined {
  if (!taken) return undefined;
  return {
    path: taken.path,
    amount: BigInt(taken.amount),
    seen: BigInt(taken.seen),
    changes: taken.changes.map(({ node, by }) => ({
      node,
      region: local.replica.owners.regions.get(node) ?? null,
      author: by?.author,
      reason: by?.reason,
      time: by && rfc3339(by.hlcMs),
    })),
  };
}

export function takenHasNoUndo(): ProblemError {
  return new ProblemError(
    "not-kept",
    "the delete of a counter with bounds can't be undone, because the journal keeps only the amount that it took: create the counter again with `bound`",
  );
}
