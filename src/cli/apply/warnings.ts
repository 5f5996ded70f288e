import { sorted } from "../../core/metadata/state.ts";
import { BUILT_IN } from "../../security/auth/built-in-roles.ts";
import { clientWarnings, regionWarnings } from "../framework/name-checks.ts";
import { prefixWarnings, rightWarnings } from "../framework/pattern-warnings.ts";
import { nullColumns } from "../framework/schema-fields.ts";
import { idleConditions } from "../security/idle-conditions.ts";
import { type Item, ofKind, pathOf, schemaIn } from "./items.ts";
import type { Mistake } from "./mistakes.ts";
import type { Change, Plan } from "./plan.ts";
import type { Cluster } from "./read-cluster.ts";

// The warnings that the single commands print, for what is valid but probably not meant. They are judged by the configuration after
// the plan, because a rule and the schema of its field may arrive together.

export async function warningsOf(plan: Plan, cluster: Cluster): Promise<Mistake[]> {
  const warnings: Mistake[] = [];
  for (const change of plan.changes)
    for (const problem of await problemsOf(change, plan.after, cluster))
      warnings.push({ path: pathOf(change), problem });
  return warnings;
}

async function problemsOf(change: Change, items: readonly Item[], { state }: Cluster): Promise<string[]> {
  if (!change.after) return [];
  switch (change.kind) {
    case "role": {
      const grants = change.after.value;
      return [
        ...grants.flatMap(rightWarnings),
        ...(await idleConditions((bucket, start) => schemaIn(items, bucket, start), grants)),
      ];
    }
    case "issuer": {
      const [claim, { rolesClaim, roles }] = [change.before?.value.rolesClaim, change.after.value];
      if (claim === undefined || rolesClaim !== undefined) return [];
      return [
        `without rolesClaim, each user gets all of the roles ${roles.join(", ")}. So far, the claim ${claim} chose among them`,
      ];
    }
    case "table": {
      const { bucket, prefix = "", columns } = change.after.value;
      return [...prefixWarnings(prefix, "prefix"), ...nullColumns(schemaIn(items, bucket, prefix), columns)];
    }
    case "policy": {
      const regions = "regions" in change.after.value ? change.after.value.regions : [];
      return [
        ...prefixWarnings(change.prefix, "prefix"),
        ...regionWarnings(
          regions,
          sorted(state.members).map(({ region }) => region),
        ),
      ];
    }
    case "limits": {
      const names = (kind: "role" | "issuer"): string[] => ofKind(items, kind).map(({ name }) => name);
      const labels = sorted(state.apiTokens).map(({ label }) => label);
      return clientWarnings(change.name, [...BUILT_IN.keys(), ...names("role"), ...labels], names("issuer"));
    }
    default:
      return [];
  }
}
