import { spawn } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { Command } from "commander";
import { parseDurationMs } from "../../runtime/config/units.ts";
import { waitFor } from "../cluster/wait-command.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { type NodeView, nodeViews, roleText } from "../framework/node-discovery.ts";
import { formatSpan } from "../output/format.ts";
import { orPartial } from "../output/unfinished.ts";
import { writeHeaders } from "../records/write-options.ts";
import {
  levelsAt,
  levelsText,
  mayFinalize,
  misplacedOf,
  type Outage,
  outagesOf,
  outageText,
  type Plan,
  planOf,
  type ShardHolders,
  type UpgradeResponse,
  whyNotRolling,
} from "./upgrade-plan.ts";

interface RunOptions {
  readonly with: string;
  readonly to?: string;
  readonly dryRun?: boolean;
  readonly pause: string;
  readonly timeout: string;
}

export const DEFAULT_PAUSE = "10s";
const POLL_MS = 500;
/** How long the initial check waits for each member to be complete. A member may lag briefly, because clients may be writing. */
const INITIAL_CHECK_MS = 10_000;
/** A node announces its feature level after its start, and repeats a failed announcement after 5 s. */
const ANNOUNCED_MS = 10_000;
/** Longer than several elections take, even in a worldwide cluster. */
const COMMIT_TIMEOUT_MS = 30_000;

/** `starling upgrade run`: a rolling upgrade. It runs the operator's command for one node at a time, while the other nodes serve. */
export function runCommand(): Command {
  const command = new Command("run")
    .description(
      "upgrade one node at a time, the leader last: put the node into maintenance, run your command, wait until the node is complete, and end the maintenance. Stops at the first unhealthy node. At the end it reports whether `upgrade finalize` will work",
    )
    .requiredOption(
      "--with <command>",
      "a shell command that installs the version and restarts the node $UPGRADE_NODE at $UPGRADE_HOST ($UPGRADE_ADDRESS: with the port of its API)",
    )
    .option("--to <version>", "the target version; nodes that already run it are skipped")
    .option("--dry-run", "only print the order and any obstacles; exit code 1 if there are obstacles")
    .option(
      "--pause <duration>",
      "how long load balancers need to notice that a node is not ready, or ready again",
      DEFAULT_PAUSE,
    )
    .option("--timeout <duration>", "how long to wait for each node", "10m")
    .action(async (options: RunOptions, self: Command) => {
      const context = contextOf(self);
      const levels = await levelsAt(context.client);
      const tooOld = whyNotRolling(levels);
      if (tooOld !== null) throw new CliError(EXIT.failed, ["the upgrade can't begin:", tooOld]);
      const plan = planOf(await nodeViews(context.client), options.to);
      const incomplete = plan.obstacles.length > 0 ? [] : await findIncomplete(context, plan);
      const misplaced = misplacedOf(levels.nodes);
      const checkedPlan = { ...plan, obstacles: [...plan.obstacles, ...misplaced, ...incomplete] };
      const outages = outagesOf(plan.steps, await shardsAt(context.client));
      if (options.dryRun) showPlan(context, checkedPlan, outages);
      if (checkedPlan.obstacles.length > 0)
        throw new CliError(EXIT.failed, ["the upgrade can't begin:", ...checkedPlan.obstacles]);
      if (!options.dryRun) await run(context, plan, outages, options);
    });
  return withExamples(
    command,
    ["what would happen", "upgrade run --with ./upgrade.sh --dry-run"],
    ["packages on machines that SSH reaches", `upgrade run --with 'ssh "$UPGRADE_HOST" sudo ./install-and-restart.sh'`],
    ["continue an interrupted upgrade", "upgrade run --with ./upgrade.sh --to 0.2.0+20270105.1a2b3c4"],
  );
}

async function findIncomplete({ client, out }: Context, { steps, done }: Plan): Promise<string[]> {
  const quiet = { client, out };
  const checks = [...steps, ...done].map(({ id }) =>
    waitFor(quiet, id, INITIAL_CHECK_MS).then(
      () => [],
      (error: unknown) => {
        if (!(error instanceof CliError)) throw error;
        return [error.message];
      },
    ),
  );
  return (await Promise.all(checks)).flat();
}

async function shardsAt(client: NodeClient): Promise<ShardHolders[]> {
  const { homes } = await client.get("/cluster/homes");
  return homes.flatMap(({ holders }) => holders);
}

function showPlan({ out }: Context, { steps, done, obstacles }: Plan, outages: readonly Outage[]): void {
  const views = steps.map((node) => ({
    node: node.id,
    role: roleText(node),
    version: node.version,
    address: node.addresses.client,
  }));
  out.result({ dryRun: true, steps: views, done: done.map(({ id }) => id), obstacles, outages }, () => {
    out.table(
      ["node", "role", "runs", "address"],
      views.map(({ node, role, version, address }) => [node, role, version, address]),
    );
    if (done.length > 0) out.line(`left alone, because they run this version: ${done.map(({ id }) => id).join(", ")}`);
    for (const outage of outages) out.line(outageText(outage));
    if (obstacles.length === 0) out.line("each of them gets its turn in this order. Nothing was changed");
  });
}

interface Upgraded {
  readonly node: string;
  readonly from: string | null;
  readonly to: string | null;
}

async function run(context: Context, { steps }: Plan, outages: readonly Outage[], options: RunOptions): Promise<void> {
  const { out, client } = context;
  for (const outage of outages) out.note(outageText(outage));
  const upgraded: Upgraded[] = [];
  for (const node of steps)
    try {
      upgraded.push(await upgrade(context, node, options));
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      const remaining = steps.slice(upgraded.length).map(({ id }) => id);
      const missing = [...error.lines, ...adviceAfter(node, upgraded)];
      out.partial({ upgraded, remaining, outages }, missing, () => {}, error.exitCode);
    }
  const levels = await orPartial(
    out,
    { upgraded, outages },
    announcedLevels(client, upgraded.length === 0 ? 0 : ANNOUNCED_MS),
  );
  const { featureLevel, knownToAll, obstacles } = levels;
  const finalize = { possible: mayFinalize(levels), featureLevel, knownToAll, obstacles };
  out.result({ upgraded, outages, finalize }, () => {
    showUpgraded(context, upgraded);
    out.line(levelsText(levels));
    for (const { message } of obstacles) out.line(message);
  });
}

/** Returns the levels as soon as all members have announced the same level, or the current levels after `withinMs`. */
async function announcedLevels(client: NodeClient, withinMs: number): Promise<UpgradeResponse> {
  const endMs = performance.now() + withinMs;
  for (;;) {
    const levels = await levelsAt(client);
    if (levels.obstacles.length === 0 || performance.now() >= endMs) return levels;
    await sleep(POLL_MS);
  }
}

function showUpgraded({ out }: Context, upgraded: readonly Upgraded[]): void {
  if (upgraded.length === 0) out.line("all nodes run this version already");
  const versionsOf = (nodes: readonly Upgraded[]): string => [...new Set(nodes.map(({ to }) => to))].join(", ");
  const changed = upgraded.filter(({ from, to }) => from !== to);
  const same = upgraded.filter(({ from, to }) => from === to);
  const [first] = changed;
  if (first) out.line(`${changed.length} nodes are upgraded, and run ${versionsOf(changed)}`);
  if (same.length > 0)
    out.line(
      `${same.length} nodes are only restarted, and still run ${versionsOf(same)}: ${same.map(({ node }) => node).join(", ")}`,
    );
  if (first)
    out.note(`to go back, run this command with one that installs ${first.from}, until \`starling upgrade finalize\``);
}

/** What to do after the run has stopped at a node. */
function adviceAfter({ id, version }: NodeView, upgraded: readonly Upgraded[]): string[] {
  const now = upgraded.at(-1)?.to;
  const done = upgraded.length === 0 ? "" : ` Upgraded so far: ${upgraded.map(({ node }) => node).join(", ")}.`;
  const onlyRest = now == null ? "" : ` and --to ${now}`;
  return [
    `${id} may still be in maintenance; the other nodes serve.${done}`,
    `To continue: fix ${id}, and run the same command again${onlyRest}`,
    `To go back: run it with a command that installs ${version}, and --to ${version}`,
  ];
}

async function upgrade(context: Context, node: NodeView, options: RunOptions): Promise<Upgraded> {
  const { out } = context;
  const { id } = node;
  const [pauseMs, timeoutMs] = [parseDurationMs(options.pause), parseDurationMs(options.timeout)];
  const client = await clientAvoiding(context.client, id);
  const startMs = performance.now();
  out.note(`${id}: in maintenance, to be upgraded from ${node.version}`);
  if (node.memberState === "maintenance") out.note(`${id}: was in maintenance before; it goes back to work afterwards`);
  await setMaintenance(client, id, "PUT");
  await sleep(pauseMs);
  await runFor(node, options.with);
  const now = await waitForRestart(client, node, timeoutMs);
  if (options.to !== undefined && now.version !== options.to)
    throw new CliError(EXIT.failed, `${id} runs ${now.version} now, and not ${options.to}`);
  if (now.version === node.version) out.note(`${id}: was restarted, and still runs ${now.version}`);
  await waitFor({ client, out }, id, timeoutMs);
  await setMaintenance(client, id, "DELETE");
  await sleep(pauseMs);
  out.note(`${id}: runs ${now.version}, is complete and back at work (${formatSpan(performance.now() - startMs)})`);
  return { node: id, from: node.version, to: now.version };
}

/** Retries if the voters don't respond in time, as during an election. The request is idempotent. */
async function setMaintenance(client: NodeClient, id: string, method: "PUT" | "DELETE"): Promise<void> {
  const path = `/cluster/nodes/${encodeURIComponent(id)}/maintenance` as const;
  const headers = writeHeaders({ reason: "starling upgrade run" });
  const endMs = performance.now() + COMMIT_TIMEOUT_MS;
  for (;;)
    try {
      await client.json(method, path, undefined, { headers });
      return;
    } catch (error) {
      const isTransient = error instanceof CliError && error.exitCode === EXIT.unavailable;
      if (!isTransient || performance.now() >= endMs) throw error;
      await sleep(POLL_MS);
    }
}

/** Returns a client for a node that stays up while `id` restarts. That is the given client, unless it talks to `id` itself. */
async function clientAvoiding(client: NodeClient, id: string): Promise<NodeClient> {
  const nodes = await nodeViews(client);
  if (!nodes.some((node) => node.self && node.id === id)) return client;
  const other = nodes.find((node) => !node.self && node.state === "alive" && node.addresses.client !== null);
  return other ? client.at(`${new URL(client.url).protocol}//${other.addresses.client}`) : client;
}

async function runFor({ id, region, addresses }: NodeView, line: string): Promise<void> {
  const address = addresses.client ?? "";
  const environment = {
    ...process.env,
    UPGRADE_NODE: id,
    UPGRADE_REGION: region ?? "",
    UPGRADE_ADDRESS: address,
    UPGRADE_HOST: address.slice(0, address.lastIndexOf(":")).replaceAll(/[[\]]/g, ""),
  };
  // The command's output goes to standard error, so that it doesn't mix with our result on standard output.
  const child = spawn(line, { shell: true, env: environment, stdio: ["inherit", 2, 2] });
  const [code, signal] = await new Promise<[number | null, NodeJS.Signals | null]>((resolve, reject) => {
    child.once("error", reject);
    child.once("exit", (...how) => resolve(how));
  });
  if (code !== 0) throw new CliError(EXIT.failed, `the command ended with ${signal ?? `exit code ${code}`} for ${id}`);
}

/** Waits until the node is alive as a new process, which has a new actor. */
async function waitForRestart(client: NodeClient, before: NodeView, timeoutMs: number): Promise<NodeView> {
  const endMs = performance.now() + timeoutMs;
  for (;;) {
    const now = await fetchNode(client, before.id);
    if (now?.state === "alive" && now.actor !== before.actor) return now;
    if (performance.now() > endMs)
      throw new CliError(
        EXIT.failed,
        `${before.id} is ${now?.state ?? "unknown"} and was not started again within ${formatSpan(timeoutMs)}: the command must stop the old process, and start the new one`,
      );
    await sleep(POLL_MS);
  }
}

/** Returns undefined while the client's node is unreachable or unavailable. */
async function fetchNode(client: NodeClient, id: string): Promise<NodeView | undefined> {
  try {
    return (await nodeViews(client)).find((node) => node.id === id);
  } catch (error) {
    const isTransient =
      error instanceof CliError && (error.exitCode === EXIT.unreachable || error.exitCode === EXIT.unavailable);
    if (!isTransient) throw error;
    return undefined;
  }
}
