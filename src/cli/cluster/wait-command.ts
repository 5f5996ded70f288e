import { setTimeout as sleep } from "node:timers/promises";
import { Command } from "commander";
import { parseDurationMs } from "../../runtime/config/units.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT, type ExitCode } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { nodeViews } from "../framework/node-discovery.ts";
import { formatSpan } from "../output/format.ts";
import { type ClusterObservation, ReadinessCheck } from "./readiness.ts";

const POLL_MS = 250;
/** How often a changed number alone is worth a new line. */
const SAY_AGAIN_MS = 5_000;

/** `starling wait`: for scripts that start, replace or upgrade nodes. */
export function waitCommand(): Command {
  const command = new Command("wait")
    .description(
      "wait until a node is alive, linked and complete: nothing has to come to it or to go from it; prints what is missing",
    )
    .argument("<node>", "the id of a member or a follower")
    .option("--timeout <duration>", "how long to wait", "5m")
    .action(async (node: string, options: { timeout: string }, self: Command) => {
      const context = contextOf(self);
      const tookMs = await waitFor(context, node, parseDurationMs(options.timeout));
      context.out.result({ node, complete: true, tookMs }, () =>
        context.out.line(`${node} is alive, linked and complete (${formatSpan(tookMs)})`),
      );
    });
  return withExamples(
    command,
    ["after a restart of us, asking another node", "wait us --node http://127.0.0.1:7001"],
    ["in a script", "wait us --timeout 10m && echo next"],
  );
}

/** @returns how long it took. Rejects with CliError if the node isn't complete in time, or if the asked node refuses to answer. */
export async function waitFor({ client, out }: Context, node: string, timeoutMs: number): Promise<number> {
  const startMs = performance.now();
  const completeness = new ReadinessCheck(node);
  const said = { text: "", atMs: 0 };
  for (;;) {
    const { missing, exitCode } = await lookAt(client, node, completeness);
    const nowMs = performance.now();
    if (missing === null) return Math.round(nowMs - startMs);
    const isNews = said.text.replace(/\d/g, "") !== missing.replace(/\d/g, "");
    if (isNews || (said.text !== missing && nowMs - said.atMs > SAY_AGAIN_MS)) {
      out.note(`${node}: ${missing}`);
      Object.assign(said, { text: missing, atMs: nowMs });
    }
    if (nowMs - startMs >= timeoutMs)
      throw new CliError(exitCode, `${node} is not complete after ${formatSpan(timeoutMs)}: ${missing}`);
    await sleep(POLL_MS);
  }
}

interface Seen {
  readonly missing: string | null;
  /** For the case that this was the last look. */
  readonly exitCode: ExitCode;
}

async function lookAt(client: NodeClient, node: string, completeness: ReadinessCheck): Promise<Seen> {
  try {
    const look = await lookOf(client);
    const isKnown = look.nodes.some(({ id }) => id === node);
    const follower = isKnown
      ? undefined
      : (await client.get("/cluster/status")).followers?.find(({ id }) => id === node);
    if (follower) return { missing: completeness.lookAtFollower(follower), exitCode: EXIT.failed };
    return { missing: completeness.look(look, performance.now()), exitCode: isKnown ? EXIT.failed : EXIT.notFound };
  } catch (error) {
    // The asked node may be the one that restarts.
    const mayPass =
      error instanceof CliError && (error.exitCode === EXIT.unreachable || error.exitCode === EXIT.unavailable);
    if (!mayPass) throw error;
    return { missing: error.message, exitCode: error.exitCode };
  }
}

async function lookOf(client: NodeClient): Promise<ClusterObservation> {
  const nodes = await nodeViews(client);
  const path = "/cluster/sync/status";
  const { peers } = await client.get(path);
  return { nodes, linkedSince: new Map(peers.map(({ node, since }) => [node, since])) };
}
