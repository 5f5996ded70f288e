import type { Policy } from "../../core/metadata/schemas.ts";
import { formatDuration } from "../../runtime/config/units.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { prefixOfKeys } from "../framework/schema-fields.ts";
import { type Address, type Item, ofKind, placeOf } from "./items.ts";
import { isSame } from "./json-values.ts";
import { changesOf, type Plan } from "./plan.ts";
import { withRetries } from "./retries.ts";

// Finds the changes of a plan that remove data, and therefore need consent.

/** Returns a sentence for each. Changes nothing. */
export async function lossesOf(client: NodeClient, plan: Plan): Promise<string[]> {
  const losses = changesOf(plan, "bucket").flatMap((change) => {
    const [before, after] = [change.before?.value.historyMs ?? 0, change.after?.value.historyMs ?? 0];
    return after < before
      ? `${placeOf(change)}: history that is now kept for ${formatDuration(before)} is removed earlier`
      : [];
  });
  for (const change of changesOf(plan, "policy")) {
    const policy = settlingPolicy(plan.after, change);
    if (!policy || isSame(policy, settlingPolicy(plan.before, change))) continue;
    const query = new URLSearchParams({ limit: "1", ...(change.prefix && { prefix: change.prefix }) });
    const path = `/v1/policies/${encodeURIComponent(change.name)}/simulate?${query}` as const;
    const { open } = await withRetries(() => client.json("POST", path, policy));
    if (open.conflicts > 0)
      losses.push(`${placeOf(change)}: settle removes the losing values of open conflicts (${open.conflicts} now)`);
  }
  return losses;
}

/** The policy for these keys without its consistency levels, if it resolves conflicts. It may be that of a shorter prefix. */
function settlingPolicy(items: readonly Item[], { name, prefix: start = "" }: Address): Policy | undefined {
  const policies = ofKind(items, "policy").filter((item) => item.name === name);
  const { prefix } = prefixOfKeys(
    policies.map((item) => item.prefix ?? ""),
    start,
  );
  const policy = policies.find((item) => item.prefix === prefix)?.value;
  if (!policy || !("settle" in policy && policy.settle)) return undefined;
  const { w: _, r: __, ...deciding } = policy;
  return deciding;
}
