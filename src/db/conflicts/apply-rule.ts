import { dotKey } from "../../../crdt/index.ts";
import type { Choice, Conflict } from "../../core/conflicts/conflict.ts";
import { latest } from "../../core/conflicts/orderings.ts";
import { showRegister } from "../../core/conflicts/resolution-rules.ts";
import { nodeOfActor } from "../../kernel/ids.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { LocalShard } from "../local-shard.ts";
import { isHidden } from "../values/record-line.ts";
import type { RecordView } from "../values/record-view.ts";
import { lineageOf } from "./lineage.ts";
import type { OpenConflict } from "./open-conflict.ts";

// Turns a resolution rule, such as "keep the winner", into the choice for one conflict.

export type SideChoice = "shown" | "proposal" | { readonly region: string };

/** Applies a rule to each conflicting path of a record. Throws 409 if the rule can't decide a path, so that a user must. */
export async function choiceTaken(
  local: LocalShard,
  { row, recordView }: OpenConflict,
  take: SideChoice,
): Promise<Choice> {
  const { conflicts } = recordView;
  if (take === "shown") return choiceShown(recordView);
  if (take !== "proposal") return chosen(conflicts.map((conflict) => dotOfRegion(local, conflict, take.region)));
  const values: { path: readonly string[]; value: { contentType: string; bytes: Uint8Array } }[] = [];
  for (const conflict of conflicts) {
    const { proposal } = await lineageOf(local, row.partition, conflict);
    if (!proposal)
      throw new ProblemError(
        "no-proposal",
        "there is no proposal, because the value before the conflict is unknown or has another type: choose a value yourself",
      );
    const contested = proposal.contested.map((path) => [...conflict.path, ...path]);
    if (contested.length > 0)
      throw new ProblemError(
        "contested",
        `several sides changed ${namesOf(contested)}: choose a value there yourself`,
        {
          members: { contested },
        },
      );
    values.push({ path: conflict.path, value: proposal.content });
  }
  return { choose: [], values };
}

const NAMED_MAX = 5;

function namesOf(paths: readonly (readonly string[])[]): string {
  const names = paths.slice(0, NAMED_MAX).map((path) => (path.length === 0 ? "the whole value" : path.join(".")));
  return `${names.join(", ")}${paths.length > NAMED_MAX ? ` and ${paths.length - NAMED_MAX} more` : ""}`;
}

function choiceShown({ conflicts, policy, needsPerson }: RecordView): Choice {
  if (needsPerson)
    throw new ProblemError(
      "needs-person",
      "this bucket's policy picks no winner among these values: choose a value yourself",
    );
  // A conflict inside a losing map is removed with that map.
  const visible = conflicts.filter((conflict) => !isHidden(conflict, conflicts));
  const single = visible.flatMap(({ shown }) => (shown ? [dotKey(shown.dot)] : []));
  const joined = visible.filter(({ shown }) => shown === null);
  return {
    choose: single,
    values: joined.map(({ path, cells }) => ({ path, value: showRegister(cells, policy) })),
  };
}

function chosen(choose: readonly string[]): Choice {
  return { choose, values: [] };
}

/** If several values were written in the region, the latest one wins. */
function dotOfRegion({ replica }: LocalShard, { cells }: Conflict, region: string): string {
  const inRegion = cells.filter(({ dot }) => replica.owners.regions.get(nodeOfActor(dot.actor)) === region);
  if (inRegion.length === 0)
    throw new ProblemError("not-written-there", `none of these values was written in ${region}: choose yourself`);
  return dotKey(latest(inRegion).dot);
}
