import { sha256 } from "../../runtime/env/real/env.ts";
import { meteredName } from "../../security/oidc/person.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { breakingChanges } from "./breaking-changes.ts";
import { defeatedGroupings } from "./groupings.ts";
import { type Item, ofKind } from "./items.ts";
import { ConfigurationError, type Mistake, placeText, refuseMistakes } from "./mistakes.ts";
import { checkAtNode } from "./node-checks.ts";
import { type Plan, planOf } from "./plan.ts";
import type { Cluster } from "./read-cluster.ts";
import { type Step, stepsOf } from "./steps.ts";
import { trySteps } from "./trial.ts";
import { droppedClaims, flawsOf, warningsOf } from "./warnings.ts";

// Everything that happens before the first change: the plan for a cluster, and all checks of that plan.

export interface CheckedPlan {
  readonly steps: readonly Step[];
  readonly warnings: readonly Mistake[];
  readonly regionChanges: string[];
}

/** Each option turns a kind of mistake into a warning. */
export interface Tolerance {
  /** Changes of schemas that would refuse old edits. */
  readonly allowBreaking?: boolean;
  /** Rights, prefixes and columns that probably don't have their intended effect. */
  readonly asWritten?: boolean;
}

export function planFor(declared: readonly Item[], { items, state }: Cluster, prune: boolean): Plan {
  const issuers = new Set(ofKind([...declared, ...items], "issuer").map(({ name }) => name));
  const named = declared.map((item) =>
    item.kind === "limits" ? { ...item, name: meteredName({ ...state, issuers }, item.name, sha256) } : item,
  );
  return planOf(named, items, prune);
}

/** Changes nothing. Rejects with a ConfigurationError if some step would be refused. */
export async function checkPlan(
  client: NodeClient,
  cluster: Cluster,
  plan: Plan,
  { allowBreaking = false, asWritten = false }: Tolerance,
): Promise<CheckedPlan> {
  const steps = stepsOf(plan);
  const { mistakes, warnings, regionChanges } = await checkAtNode(client, cluster, steps, plan.after);
  // Where both find a mistake, the node knows more.
  const refused = new Set(mistakes.map(({ path }) => placeText(path)));
  refuseMistakes([...mistakes, ...trySteps(cluster.state, steps).filter(({ path }) => !refused.has(placeText(path)))]);
  const groupings = defeatedGroupings(plan, cluster.state);
  refuseMistakes([...droppedClaims(plan), ...groupings.mistakes]);
  const flaws = await flawsOf(plan);
  if (flaws.length > 0 && !asWritten)
    throw new ConfigurationError([...flaws, { path: [], problem: "correct this, or add --as-written" }]);
  const breaking = breakingChanges(plan);
  if (breaking.length > 0 && !allowBreaking) {
    const problem =
      "nodes would refuse edits of old devices, or of stored records. To accept that, add --allow-breaking";
    throw new ConfigurationError([...breaking, { path: [], problem }]);
  }
  const allowed = breaking.map(({ path, problem }) => ({
    path,
    problem: `this breaks old devices and stored records: ${problem}`,
  }));
  return {
    steps,
    regionChanges,
    warnings: [...allowed, ...flaws, ...warnings, ...groupings.warnings, ...warningsOf(plan, cluster)],
  };
}
