import type { Policy } from "../../core/metadata/schemas.ts";
import { formatDuration } from "../../runtime/config/units.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { prefixOfKeys } from "../framework/schema-fields.ts";
import { type Address, bucketsIn, type Item, ofKind, placeOf } from "./items.ts";
import { isSame } from "./json-values.ts";
import { changesOf, type Plan } from "./plan.ts";
import { withRetries } from "./retries.ts";

// Finds the changes of a plan that remove data or a guarantee, and therefore need consent.

/** Returns a sentence for each. Changes nothing. */
export async function lossesOf(client: NodeClient, plan: Plan): Promise<string[]> {
  const losses = changesOf(plan, "bucket").flatMap((change) => {
    const [before, after] = [change.before?.value.historyMs ?? 0, change.after?.value.historyMs ?? 0];
    return after < before
      ? `${placeOf(change)}: history that is now kept for ${formatDuration(before)} is removed earlier`
      : [];
  });
  losses.push(...lostUniqueness(plan), ...changedWritability(plan));
  for (const change of changesOf(plan, "policy")) {
    const policy = settlingPolicy(plan.after, change);
    if (!policy || isSame(policy, settlingPolicy(plan.before, change))) continue;
    const query = new URLSearchParams({ limit: "1", ...(change.prefix && { prefix: change.prefix }) });
    const path = `/v1/policies/${encodeURIComponent(change.name)}/simulate?${query}` as const;
    const { open } = await withRetries(() => client.json("POST", path, policy));
    const what = isSettling(policy)
      ? "settle removes the losing values of"
      : "fields removes the losing values of these fields in";
    if (open.conflicts > 0) losses.push(`${placeOf(change)}: ${what} open conflicts (${open.conflicts} now)`);
  }
  return losses;
}

function lostUniqueness(plan: Plan): string[] {
  return changesOf(plan, "bucket").flatMap((change) => {
    const kept = change.after?.value.unique ?? [];
    return (change.before?.value.unique ?? [])
      .filter((prefix) => !kept.some((other) => prefix.startsWith(other)))
      .map((prefix) => `${placeOf(change)}: keys under ${JSON.stringify(prefix)} are no longer unique`);
  });
}

/** Turning `declaredBucketsOnly` off opens all buckets. While it is on, pruning a bucket closes it. */
function changedWritability(plan: Plan): string[] {
  if (!ofKind(plan.after, "switch").some(({ value }) => value))
    return changesOf(plan, "switch").map(
      (change) => `${placeOf(change)}: any write can create a bucket again, in all regions unless a home has its name`,
    );
  const declared = bucketsIn(plan.after);
  const closed = [...bucketsIn(plan.before)].filter((name) => !declared.has(name));
  return closed.map(
    (name) => `${placeOf({ kind: "bucket", name })}: the bucket is no longer declared, so it refuses writes`,
  );
}

const isSettling = (policy: Policy): boolean => "settle" in policy && Boolean(policy.settle);

/** The policy for these keys without its consistency levels, if it resolves conflicts. It may be that of a shorter prefix. */
function settlingPolicy(items: readonly Item[], { name, prefix: start = "" }: Address): Policy | undefined {
  const policies = ofKind(items, "policy").filter((item) => item.name === name);
  const { prefix } = prefixOfKeys(
    policies.map((item) => item.prefix ?? ""),
    start,
  );
  const policy = policies.find((item) => item.prefix === prefix)?.value;
  if (!policy || !(isSettling(policy) || policy.fields)) return undefined;
  const { w: _, r: __, ...deciding } = policy;
  return deciding;
}
