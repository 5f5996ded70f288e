import { ownersOf } from "../../core/metadata/state.ts";
import { levelOf } from "../../kernel/consistency-levels.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { isMet, type Placed } from "../../replica/types/write-levels.ts";
import { whyIssuerChangeIsRefused } from "../../security/auth/issuer-changes.ts";
import type { Principal, Verb } from "../../security/auth/principal.ts";
import { exactText } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import type { Consequences } from "../homes/home-confirm.ts";
import type { InvalidPage } from "../schemas/invalid-records.ts";
import { bucketsIn, type Item, pathOf } from "./items.ts";
import { type Mistake, refuseMistakes } from "./mistakes.ts";
import type { Cluster } from "./read-cluster.ts";
import { requestFor, routeOf, STALL_MS } from "./requests.ts";
import { withRetries } from "./retries.ts";
import type { Step } from "./steps.ts";

// The checks of a plan that the control plane's state machine doesn't make: the caller's rights, and what only a node can tell.

export interface Findings {
  readonly mistakes: Mistake[];
  readonly warnings: Mistake[];
  /** A sentence for each part of the data that would leave a region, or enter one. */
  readonly regionChanges: string[];
}

/** Changes nothing. Throws a ConfigurationError if the caller lacks a right, because the other checks need the rights.
 *  @param after the items after all steps */
export async function checkAtNode(
  client: NodeClient,
  cluster: Cluster,
  steps: readonly Step[],
  after: readonly Item[],
): Promise<Findings> {
  refuseMistakes(
    steps.flatMap((step) => missingRights(cluster.caller, step)),
    EXIT.refused,
  );
  refuseMistakes(refusedIssuerChanges(cluster, steps), EXIT.refused);
  const findings: Findings = { mistakes: [], warnings: [], regionChanges: [] };
  for (const step of steps) {
    const path = pathOf(step);
    try {
      const { warnings = [], regionChanges = [] } = await withRetries(() => dryRun(client, cluster, step, after));
      findings.warnings.push(...warnings.map((problem) => ({ path, problem })));
      findings.regionChanges.push(...regionChanges);
    } catch (error) {
      if (!(error instanceof CliError && error.exitCode === EXIT.refused)) throw error;
      findings.mistakes.push({ path, problem: step.after ? error.message : `this can't be pruned: ${error.message}` });
    }
  }
  return findings;
}

/** The first change of the issuers that would lock the caller out, or open the cluster. */
function refusedIssuerChanges({ auto, state }: Cluster, steps: readonly Step[]): Mistake[] {
  if (!auto) return [];
  const issuers = new Set(state.issuers.keys());
  for (const step of steps.filter(({ kind }) => kind === "issuer")) {
    const problem = whyIssuerChangeIsRefused(
      issuers,
      { issuer: step.name, isRemoval: !step.after },
      auto.hasAdminToken,
    );
    if (problem !== null) return [{ path: pathOf(step), problem }];
    issuers[step.after ? "add" : "delete"](step.name);
  }
  return [];
}

function missingRights(caller: Principal, step: Step): Mistake[] {
  try {
    for (const [verb, bucket] of rightsFor(step)) caller.must(verb, bucket);
    return [];
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    return [{ path: pathOf(step), problem: error.message }];
  }
}

/** The rights that the step's route needs. "" stands for all buckets. */
function rightsFor(step: Step): [Verb, string][] {
  if (step.kind === "schema" || step.kind === "policy") return [["policy", step.name]];
  if (step.kind === "table")
    return [step.before, step.after].flatMap((item): [Verb, string][] => (item ? [["policy", item.value.bucket]] : []));
  if (step.kind !== "bucket") return [["admin", ""]];
  const changes = (field: "quotaBytes" | "historyMs"): boolean =>
    (step.before?.value[field] ?? null) !== (step.after?.value[field] ?? null);
  const verbs: Verb[] = changes("quotaBytes") || changes("historyMs") ? ["policy", "admin"] : ["policy"];
  return verbs.map((verb) => [verb, step.name]);
}

async function dryRun(client: NodeClient, cluster: Cluster, step: Step, after: readonly Item[]): Promise<Consequences> {
  if (step.kind === "switch") return trySwitch(client, step, after);
  if (step.kind === "schema" && step.after) return trySchema(client, step);
  if (step.kind === "policy")
    for (const parameter of ["w", "r"] as const)
      await mustBePossible(client, cluster, parameter, step.after?.value[parameter]);
  if (step.kind !== "home") return {};
  const { method, path, query, body } = requestFor(step);
  const url = `${path}?${new URLSearchParams(query)}&dryRun`;
  return (await client.json(method, url, body, { stallTimeoutMs: STALL_MS })) as Consequences;
}

/** The step creates each undeclared bucket that has records. If the file doesn't declare such a bucket, pruning would close it later. */
async function trySwitch(client: NodeClient, step: Step, after: readonly Item[]): Promise<Consequences> {
  const options = { stallTimeoutMs: STALL_MS };
  const { created } = await client.json("PUT", "/cluster/declared-buckets-only?dryRun", requestFor(step).body, options);
  const declared = bucketsIn(after);
  const missing = created.filter((bucket) => !declared.has(bucket));
  if (missing.length === 0) return {};
  throw new CliError(
    EXIT.refused,
    `these buckets have records, and their writes would be refused: ${missing.join(", ")}. Declare them under buckets, or drop them`,
  );
}

/** The node checks the schema, and then reads one page of records. A complete scan could take hours. */
async function trySchema(client: NodeClient, step: Step): Promise<Consequences> {
  const query = new URLSearchParams({ ...requestFor(step).query, limit: "1", partial: "true" });
  const options = { body: exactText(step.after?.value), headers: { "content-type": "application/json" } };
  // 421: the schema is valid, but the bucket's home doesn't show its records to this node.
  const response = await client.request("POST", `${routeOf(step)}/try?${query}`, { ...options, allow: [421] });
  const [invalid] = ((await response.json()) as Partial<InvalidPage>).items ?? [];
  if (!invalid) return {};
  return {
    warnings: [
      `the stored record ${JSON.stringify(invalid.key)} fails this schema. \`starling schema invalid ${step.name}\` lists all such records`,
    ],
  };
}

/** A level such as `region:2` is counted in the region of the node that gets the request. */
async function mustBePossible(client: NodeClient, { state }: Cluster, parameter: string, name = ""): Promise<void> {
  const level = levelOf(name);
  if (level === null) return;
  const owners = ownersOf(state).map((id) => ({ id, region: state.members.get(id)?.region }));
  const nodes = level.among === "region" ? (await client.get("/cluster/nodes")).nodes : [];
  if (isMet(level, { owners, region: nodes?.find(({ self }) => self)?.region } as unknown as Placed, () => true))
    return;
  const list = owners.map(({ id, region }) => `${id} in ${region}`).join(", ");
  throw new CliError(EXIT.refused, `${parameter}=${name} can't be met: the owners are ${list}`);
}
