// The process that runs a test's dev cluster and its trial issuer, in a temporary folder and on free ports. When its
// channel to the test closes, for any reason, it kills the nodes and deletes the folder.
//
// This doesn't run in the test's process, because runners change what code finds there. In Jest, for example, Node's
// errors aren't instances of Error.

import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { applyToDev } from "../cli/apply/apply-to-dev.ts";
import { mistakeText } from "../cli/apply/mistakes.ts";
import { checkPortsFree, type DevListener, portsOf, startDevCluster } from "../cli/demo/dev-cluster.ts";
import { startDevIssuer } from "../cli/demo/dev-issuer.ts";
import { type DevPlan, ensurePlan } from "../cli/demo/dev-plan.ts";
import type { ServedIssuer } from "../cli/demo/trial-issuer.ts";
import type { Configuration } from "../client/app/configuration.ts";
import { PACKAGE_ROOT } from "../package.ts";

// Systems give higher ports to outgoing connections, which could take a port between its check and the node's start.
const FIRST_PORT = 12_000;
const PORTS_PER_CLUSTER = 30;
const CLUSTERS_MAX = 250;

export interface Started {
  readonly plan: DevPlan;
  readonly issuerUrl: string;
}

export interface ApplyRequest {
  readonly configuration: Configuration;
  readonly allowBreaking: boolean;
}

/** The start and each request get one `result` or `error`. `exit` describes a node that has ended by itself. */
export type Report =
  | { readonly result: Started | null }
  | { readonly error: string }
  | { readonly exit: string }
  | { readonly warning: string };

function report(message: Report): void {
  // The callback swallows the error if the test has just closed the channel.
  if (process.connected) process.send?.(message, () => {});
}

function reportError(error: unknown): void {
  report({ error: error instanceof Error ? error.message : String(error) });
}

/** The issuer's port locks its range of ports. So tests that start at the same time never choose the same range,
 *  although nodes take a while to listen. */
async function reservePorts(folder: string): Promise<Started> {
  const first = randomInt(CLUSTERS_MAX);
  let lastError: unknown;
  for (let tried = 0; tried < CLUSTERS_MAX; tried++) {
    const plan = ensurePlan(folder, FIRST_PORT + PORTS_PER_CLUSTER * ((first + tried) % CLUSTERS_MAX));
    let served: ServedIssuer | undefined;
    try {
      served = await startDevIssuer(plan);
      await checkPortsFree(portsOf(plan), "");
      return { plan, issuerUrl: served.issuer.url };
    } catch (error) {
      lastError = error;
      await served?.close();
    }
  }
  const last = FIRST_PORT + PORTS_PER_CLUSTER * CLUSTERS_MAX - 1;
  throw new Error(`no range of ${PORTS_PER_CLUSTER} ports is free from ${FIRST_PORT} to ${last} (${lastError})`);
}

async function supervise(folder: string, ended: AbortSignal): Promise<void> {
  const { plan, issuerUrl } = await reservePorts(folder);
  const listener: DevListener = {
    onWarning() {},
    onExit: ({ id, dataDir }, _, why) => report({ exit: `${id} has ended (${why}): see ${join(dataDir, "node.log")}` }),
  };
  const nodes = await startDevCluster(plan, join(PACKAGE_ROOT, "bin/starling.mjs"), listener, ended);
  process.on("message", ({ configuration, allowBreaking }: ApplyRequest) => {
    applyToDev(plan, issuerUrl, configuration, { allowBreaking }).then(({ warnings }) => {
      for (const warning of warnings) report({ warning: mistakeText(warning) });
      report({ result: null });
    }, reportError);
  });
  report({ result: { plan, issuerUrl } });
  if (!ended.aborted) await once(ended, "abort");
  await nodes.kill();
}

// The test, which reads standard error, may be gone.
process.stderr.on("error", () => {});
const end = new AbortController();
for (const event of ["disconnect", "SIGINT", "SIGTERM"]) process.on(event, () => end.abort());
if (!process.connected) end.abort();
const folder = mkdtempSync(join(tmpdir(), "starling-test-"));
await supervise(folder, end.signal).catch(reportError);
rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
// After a failed start, the test closes the channel when it has read the error.
if (!end.signal.aborted) await once(end.signal, "abort");
process.exit();
