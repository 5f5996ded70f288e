import { setTimeout as sleep } from "node:timers/promises";
import type { DevPlan } from "../demo/dev-plan.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { NodeClient } from "../framework/http-client.ts";
import { Output } from "../output/output.ts";
import { carryOut } from "./carry-out.ts";
import { itemsOf } from "./check-configuration.ts";
import { checkPlan, planFor } from "./check-plan.ts";
import { devItemsOf } from "./dev-items.ts";
import { type PlanView, viewOf } from "./differences.ts";
import type { Mistake } from "./mistakes.ts";
import { type Cluster, readCluster, readView } from "./read-cluster.ts";
import { levelFor } from "./trial.ts";

// Applies a configuration to a running dev cluster, for `starling dev` and for tests.

export interface DevResult extends PlanView {
  /** `mistakeText` turns each into a line. */
  readonly warnings: readonly Mistake[];
}

const POLL_MS = 25;
const SPREAD_MS = 15_000;

/** Makes the cluster's configuration equal to this one: what it doesn't declare is pruned, and the trial issuer gets the roles of its
 *  issuers. Resolves when every node has the result. Rejects with an Error that names the place of each mistake.
 *  @param configuration a plain `Configuration`, such as the result of `app.configuration()` */
export async function applyToDev(
  plan: DevPlan,
  issuerUrl: string,
  configuration: unknown,
  options: { readonly allowBreaking: boolean },
): Promise<DevResult> {
  const client = new NodeClient(plan.nodes[0]?.url ?? "");
  const found = await readCluster(client);
  const declared = itemsOf(configuration, found.items);
  const level = levelFor(found.state, declared);
  const cluster = found.state.featureLevel < level ? await finalize(client, level) : found;
  const dev = devItemsOf(declared, issuerUrl, cluster.state);
  const changes = planFor(dev.items, cluster, true);
  const { steps, warnings } = await checkPlan(client, cluster, changes, { ...options, asWritten: true });
  await carryOut({ client, out: new Output({ json: false, out: process.stderr }) }, steps, { state: cluster.state });
  const { version } = await readView(client);
  await Promise.all(plan.nodes.map(({ id, url }) => untilVersion(client.at(url), id, version)));
  return { ...viewOf(changes), warnings: [...dev.warnings, ...warnings] };
}

/** All nodes of a dev cluster run this release, so the feature level of older data can be raised. The first attempts may fail, because
 *  each node announces its new level only shortly after its start. */
async function finalize(client: NodeClient, level: number): Promise<Cluster> {
  for (const untilMs = Date.now() + SPREAD_MS; ; await sleep(POLL_MS)) {
    await client.json("POST", "/cluster/upgrade/finalize", {}).catch((error: unknown) => {
      if (Date.now() > untilMs) throw error;
    });
    if ((await readView(client)).config.featureLevel >= level) return readCluster(client);
  }
}

async function untilVersion(client: NodeClient, node: string, version: number): Promise<void> {
  const missing = (why: string): CliError =>
    new CliError(EXIT.unavailable, `the configuration is applied, but ${node} has not received it: ${why}`);
  const versionNow = (): Promise<number> =>
    client.get("/v1/config").then(
      (view) => view.version,
      (error: Error) => Promise.reject(missing(error.message)),
    );
  for (const untilMs = Date.now() + SPREAD_MS; (await versionNow()) < version; await sleep(POLL_MS))
    if (Date.now() > untilMs) throw missing("is its region cut off?");
}
