import { sorted } from "../../core/metadata/state.ts";
import { BUILT_IN } from "../../security/auth/built-in-roles.ts";
import { clientWarnings, regionWarnings } from "../framework/name-checks.ts";
import { prefixWarnings, rightWarnings } from "../framework/pattern-warnings.ts";
import { nullColumns, rulesOut } from "../framework/schema-fields.ts";
import { idleConditions } from "../security/idle-conditions.ts";
import { type Item, type ItemOf, ofKind, pathOf, schemaIn } from "./items.ts";
import type { Mistake } from "./mistakes.ts";
import { type Change, changesOf, type Plan } from "./plan.ts";
import type { Cluster } from "./read-cluster.ts";

// Finds what a node would accept, but what can't have its intended effect. It is judged by the configuration after the plan, because a
// rule and the schema of its field may arrive together.

/** Returns the flaws that the plan would add. One that the item already has in the cluster doesn't keep the item from changing. */
export async function flawsOf(plan: Plan): Promise<Mistake[]> {
  const flaws: Mistake[] = [];
  for (const change of plan.changes) {
    const known = await flawsOfItem(change.before, plan.before);
    for (const problem of await flawsOfItem(change.after, plan.after))
      if (!known.includes(problem)) flaws.push({ path: pathOf(change), problem });
  }
  return flaws;
}

async function flawsOfItem(item: Item | undefined, items: readonly Item[]): Promise<string[]> {
  if (item?.kind === "role")
    return [
      ...item.value.flatMap(rightWarnings),
      ...(await idleConditions((bucket, start) => schemaIn(items, bucket, start), item.value)),
    ];
  if (item?.kind === "bucket")
    return (item.value.unique ?? [])
      .filter((prefix) => prefixWarnings(prefix).length > 0)
      .map((prefix) => `the unique prefix ${prefix} is plain text, without wildcards or placeholders`);
  if (item?.kind === "policy") return [...prefixWarnings(item.prefix, "prefix"), ...idleFields(item, items)];
  if (item?.kind !== "table") return [];
  const { bucket, prefix = "" } = item.value;
  const schema = schemaIn(items, bucket, prefix);
  return [
    ...prefixWarnings(prefix, "prefix"),
    ...(schema.hasExceptions ? [] : nullColumns(schema, valueColumns(item))),
  ];
}

function idleFields({ name, prefix = "", value }: ItemOf<"policy">, items: readonly Item[]): string[] {
  const { schema, hasExceptions } = schemaIn(items, name, prefix);
  const idle = Object.keys(value.fields ?? {}).filter((field) => !hasExceptions && rulesOut(schema, [field]));
  return idle.map((field) => `the policy of ${field} never applies: the schema of these keys allows no such field`);
}

/** The columns that come from a record's value, and not from its key. */
function valueColumns({ value }: ItemOf<"table">): ItemOf<"table">["value"]["columns"] {
  return value.columns.filter(({ segment }) => segment === undefined);
}

/** Returns the issuers that would lose their `rolesClaim`. At the trial issuer, users choose their claims, so a claim protects nothing. */
export function droppedClaims(plan: Plan): Mistake[] {
  return changesOf(plan, "issuer").flatMap((change) => {
    const { name, before, after } = change;
    const claim = before?.value.rolesClaim;
    if (claim === undefined || before?.isOfDev || !after || after.value.rolesClaim !== undefined) return [];
    const problem = `without rolesClaim, each user would get all of the roles ${after.value.roles.join(", ")}. Declare rolesClaim: ${claim}, or first run \`starling issuer set ${name} --roles-claim none\``;
    return { path: pathOf(change), problem };
  });
}

/** Returns notes on what takes effect only with something that may come later: a region, a token, or records under another schema. */
export function warningsOf({ changes, after }: Plan, cluster: Cluster): Mistake[] {
  return changes.flatMap((change) =>
    warningsOfChange(change, after, cluster).map((problem) => ({ path: pathOf(change), problem })),
  );
}

function warningsOfChange(change: Change, items: readonly Item[], { state }: Cluster): string[] {
  if (!change.after) return [];
  switch (change.kind) {
    case "table": {
      const { bucket, prefix = "" } = change.after.value;
      const schema = schemaIn(items, bucket, prefix);
      return schema.hasExceptions ? nullColumns(schema, valueColumns(change.after)) : [];
    }
    case "policy":
      return regionWarnings(
        "regions" in change.after.value ? change.after.value.regions : [],
        sorted(state.members).map(({ region }) => region),
      );
    case "limits": {
      const names = (kind: "role" | "issuer"): string[] => ofKind(items, kind).map(({ name }) => name);
      const labels = sorted(state.apiTokens).map(({ label }) => label);
      return clientWarnings(change.name, [...BUILT_IN.keys(), ...names("role"), ...labels], names("issuer"));
    }
    default:
      return [];
  }
}
