import { join, relative, resolve } from "node:path";
import { Command, Option } from "commander";
import { hasParentEnded, stopSignals } from "../../platform.ts";
import { prettyLine } from "../../runtime/logging/log-line.ts";
import { findFile, USUAL_NAMES } from "../apply/find-file.ts";
import { contextOf, outputOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { NodeClient } from "../framework/http-client.ts";
import { listOwners } from "../framework/node-discovery.ts";
import { hasData } from "../node/cluster-file.ts";
import { type Consent, requireConsent, YES } from "../output/consent.ts";
import { formatSpan } from "../output/format.ts";
import type { Output } from "../output/output.ts";
import type { DevCluster, DevListener } from "./dev-cluster.ts";
import { checkNotRunning, removeDevData, startDevCluster } from "./dev-cluster.ts";
import { devIssuerUrl, nameDevIssuer, startDevIssuer, untilNodesHaveIssuer } from "./dev-issuer.ts";
import { changeRules, type NetworkRules, withCuts } from "./dev-network.ts";
import { checkBasePort, DEV_HOST, ensurePlan, readPlan } from "./dev-plan.ts";
import { devDelaysMs, parseRegionCount, REGIONS_MAX, REGIONS_MIN } from "./dev-regions.ts";

// `starling dev`: a cluster of several regions on one machine, for trying things out.

interface DevOptions extends Consent {
  readonly data: string;
  readonly ports?: string;
  readonly regions?: string;
  readonly fresh?: boolean;
  readonly latency?: string;
  readonly config?: string;
}

/** @param main the script that runs `starling`, with which each node is started as a separate process */
export function devCommand(main: string): Command {
  const command = new Command("dev")
    .description("run a whole cluster on this machine: three regions (eu, us, ap) or more, one process for each")
    .addOption(new Option("--data <dir>", "where the data lives").default(".starling"))
    .option(
      "--ports <base>",
      "the HTTP port of the first region. Its gossip, peer and Redis ports are the next three, the trial issuer has base+9, and each further region uses ports ten higher (default: 7001, or the ports of last time)",
    )
    .option(
      "--regions <n>",
      `start ${REGIONS_MIN} to ${REGIONS_MAX} regions, with the delays between their cities (default: 3 without delays, or the regions of last time)`,
    )
    .option(
      "--config <file>",
      `apply this file at the start and whenever it changes, and remove the configuration that it doesn't declare (default: ${USUAL_NAMES}, if there is one)`,
    )
    .option("--fresh", "delete the data of this directory's dev cluster first")
    .option(...YES)
    .option("--latency <pairs>", "delay between regions in ms, such as eu-us=80,eu-ap=160")
    .action(async (options: DevOptions, self: Command) => runDev(options, main, outputOf(self)));
  const cut = new Command("cut")
    .description("cut off a region of the running dev cluster from one other region, or from all")
    .argument("<region>")
    .argument("[other]")
    .action(async (region: string, other: string | undefined, _options, self: Command) => {
      await changeNetwork(self, (rules, regions) => {
        const others = other === undefined ? regions.filter((otherRegion) => otherRegion !== region) : [other];
        return withCuts(
          rules,
          others.map((otherRegion) => [region, otherRegion]),
        );
      });
    });
  const heal = new Command("heal")
    .description("undo all cuts in the running dev cluster (delays stay)")
    .action(async (_options, self: Command) => {
      await changeNetwork(self, (rules) => ({ ...rules, cut: [] }));
    });
  withExamples(
    command,
    ["start, or continue with the data of last time", "dev"],
    ["start over with delays between regions", "dev --fresh --latency eu-us=80,eu-ap=160,us-ap=200"],
    ["twelve regions round the world", "dev --regions 12 --data .starling/world"],
    ["cut ap off, then undo it", "dev cut ap && starling dev heal"],
  );
  withExamples(cut, ["eu is alone", "dev cut eu"], ["eu and us reach each other only through ap", "dev cut eu us"]);
  withExamples(heal, ["undo all cuts", "dev heal"]);
  return command.addCommand(cut).addCommand(heal);
}

async function changeNetwork(
  command: Command,
  change: (rules: NetworkRules, regions: readonly string[]) => NetworkRules,
): Promise<void> {
  const { out, client } = contextOf(command, nodeOfData(command));
  const owners = await listOwners(client);
  const urls = owners.map(({ url }) => url);
  const regions = [...new Set(owners.map(({ region }) => region))];
  const { rules, unreachable, notInDevMode } = await changeRules(client, urls, (before) => change(before, regions));
  const pairs = rules.cut.map((pair) => pair.join("–"));
  const result = { ...rules, unreachable, notInDevMode };
  const print = (): void =>
    out.line(pairs.length === 0 ? "nothing is cut: every region reaches every other" : `cut: ${pairs.join(", ")}`);
  const missing = [
    ...unreachable.map((url) => `not changed, because unreachable: ${url}`),
    ...notInDevMode.map((url) => `not changed, because not in dev mode: ${url}`),
  ];
  out.outcome(result, missing, print);
}

/** `cut` and `heal` inherit the options of `dev`. If they ignored an option that identifies a cluster, they would change the wrong one. */
function nodeOfData(command: Command): string | undefined {
  const isGiven = (name: string): boolean => command.getOptionValueSourceWithGlobals(name) === "cli";
  const inapplicable = ["ports", "regions", "fresh", "latency", "config"].find(isGiven);
  if (inapplicable)
    throw new CliError(
      EXIT.usage,
      `dev ${command.name()} takes no --${inapplicable}: name the cluster by --data or --node`,
    );
  if (!isGiven("data") || isGiven("node")) return undefined;
  const { data } = command.optsWithGlobals<DevOptions>();
  const url = readPlan(resolve(data))?.nodes[0]?.url;
  if (url === undefined) throw new CliError(EXIT.notFound, `there is no dev cluster in ${data}`);
  return url;
}

async function runDev(options: DevOptions, main: string, out: Output): Promise<void> {
  const dataDir = resolve(options.data);
  // All options are checked before --fresh deletes anything.
  const chosenMs = options.latency === undefined ? {} : parseLatency(options.latency);
  const regionCount = options.regions === undefined ? null : parseRegionCount(options.regions);
  const basePort = options.ports === undefined ? null : checkBasePort(Number(options.ports), regionCount);
  const configFile = findFile(options.config);
  const existingPlan = readPlan(dataDir);
  if (existingPlan) await checkNotRunning(existingPlan);
  if (existingPlan && options.fresh) {
    if (existingPlan.nodes.some((node) => hasData(node.dataDir)))
      await requireConsent(options, `this deletes all data of the dev cluster in ${dataDir}`);
    removeDevData(existingPlan);
  }
  const plan = ensurePlan(dataDir, basePort, regionCount);
  const delayMs = devDelaysMs(plan.regionCount, chosenMs);

  const stopping = stopRequest();
  const startedMs = Date.now();
  const regions = plan.regionCount === null ? "eu, us and ap" : `${plan.regionCount} regions`;
  if (!out.json) out.line(`starting ${regions} with their data in ${options.data} …`);
  const noSignIn = (error: Error): null => {
    out.note(`nobody can sign in with the trial issuer: ${error.message}`);
    return null;
  };
  // Start the issuer first, because the nodes fetch its keys when they start.
  let allowSignIns = (): void => {};
  const registered = new Promise<void>((resolve) => {
    allowSignIns = resolve;
  });
  const trial = await startDevIssuer(plan, registered).catch(noSignIn);
  const cluster = await startDevCluster(plan, main, listenerOf(out), stopping.signal).catch(async (error: unknown) => {
    await trial?.close();
    throw error;
  });
  const ended = new AbortController();
  try {
    const issuer = trial && (await nameDevIssuer(plan, trial.issuer.url).then(() => trial.issuer.url, noSignIn));
    if (issuer) await untilNodesHaveIssuer(plan);
    allowSignIns();
    const target = {
      plan,
      issuerUrl: devIssuerUrl(plan),
      out,
      signal: AbortSignal.any([stopping.signal, ended.signal]),
    };
    const file = configFile === null ? null : new (await import("../apply/dev-file.ts")).DevFile(configFile, target);
    await file?.apply();
    const urls = plan.nodes.map(({ url }) => url);
    if (Object.keys(delayMs).length > 0)
      await changeRules(new NodeClient(urls[0] ?? ""), urls, (rules) => ({ ...rules, delayMs }));
    printReady(out, cluster, issuer, Date.now() - startedMs);
    void file?.follow();
    await Promise.race([stopping.requested, allGone(cluster)]);
  } finally {
    ended.abort();
    if (!out.json) out.lines(["", "stopping …"]);
    const killed = await cluster.stop();
    await trial?.close();
    for (const id of killed) out.note(`${id} did not stop within 10 s and was killed`);
    if (!out.json) out.line("stopped; the data is kept");
  }
}

function listenerOf(out: Output): DevListener {
  const colors = [out.color.cyan, out.color.magenta, out.color.yellow];
  const prefix = (id: string, at: number): string => (colors[at % colors.length] ?? out.color.cyan)(`${id} │`);
  return {
    onWarning: (node, at, line) => out.note(`${prefix(node.id, at)} ${prettyLine(line).trimEnd()}`),
    onExit: (node, at, exitReason) =>
      out.note(
        `${prefix(node.id, at)} ended (${exitReason}): see ${displayPath(node.dataDir, "node.log")}. To start it again: starling node --config ${displayPath(node.dataDir, "node.toml")}`,
      ),
  };
}

/** Returns the path relative to the current directory, if that is shorter. */
function displayPath(folder: string, file: string): string {
  const path = join(folder, file);
  const short = relative(process.cwd(), path);
  return short.length < path.length ? short : path;
}

async function allGone(cluster: DevCluster): Promise<void> {
  await cluster.gone;
  throw new CliError(EXIT.failed, "all nodes have ended");
}

function printReady(out: Output, { plan }: DevCluster, issuer: string | null, tookMs: number): void {
  const nodes = plan.nodes.map(({ id, url, redisPort }) => ({
    id,
    region: id,
    url,
    redisUrl: `redis://${DEV_HOST}:${redisPort}`,
  }));
  out.result({ ready: true, tookMs, nodes, issuer }, () => {
    out.table(
      ["region", "address", "gossip", "peer", "log"],
      plan.nodes.map((node) => [
        node.id,
        out.color.green(node.url),
        node.gossipPort,
        node.peerPort,
        displayPath(node.dataDir, "node.log"),
      ]),
    );
    const base = plan.nodes[0]?.url ?? "";
    const us = plan.nodes[1]?.url ?? "";
    const flag = base.endsWith(":7001") ? "" : ` --node ${base}`;
    const redisUrls = nodes.slice(0, REGIONS_MIN).map(({ id, redisUrl }) => `${out.color.green(redisUrl)} (${id})`);
    if (nodes.length > REGIONS_MIN) redisUrls.push("and so on");
    out.lines([
      `ready in ${formatSpan(tookMs)}.`,
      `To touch: ${out.color.green(`${base}/examples/`)}   a text and a shop in two regions that you can cut apart; a shop and a team that work offline`,
      `To operate: ${out.color.green(`${base}/console/`)}   nodes, conflicts, policies, records`,
      ...(issuer ? [`To sign in: ${issuer}/token?name=ada   for trials only: it takes any name`] : []),
      `For Redis clients: ${redisUrls.join(", ")}`,
      "In another terminal:",
      nodes.length > REGIONS_MIN
        ? `  npx starling dev cut eu us${flag}   # the console shows the detour`
        : `  npx starling tour${flag}`,
      `  curl -X PUT -d 'hello from eu' ${base}/v1/kv/demo/greeting`,
      `  curl ${us}/v1/kv/demo/greeting`,
      "Ctrl-C stops all nodes; the data stays.",
    ]);
  });
}

/** Reads the delays in ms of pairs of regions: `eu-us=80,eu-ap=160`. */
export function parseLatency(text: string): Record<string, number> {
  const pairs = text.split(",").map((item): [string, number] => {
    const match = /^([a-z0-9]+)-([a-z0-9]+)=(\d+)(?:ms)?$/.exec(item.trim());
    if (!match)
      throw new CliError(EXIT.usage, `--latency needs pairs such as eu-us=80,eu-ap=160, not ${JSON.stringify(item)}`);
    return [`${match[1]}-${match[2]}`, Number(match[3])];
  });
  return Object.fromEntries(pairs);
}

const PARENT_CHECK_MS = 500;

/** Resolves `requested` at the first signal to stop, or SIGHUP. A second signal ends the process at once; the nodes then stop, too. */
function stopRequest(): { signal: AbortSignal; requested: Promise<void> } {
  const controller = new AbortController();
  const requested = new Promise<void>((done) => {
    const stop = (): void => {
      if (controller.signal.aborted) process.exit(EXIT.failed);
      controller.abort();
      done();
    };
    for (const signal of new Set([...stopSignals(), "SIGHUP"])) process.on(signal, stop);
    watchNpm(stop);
  });
  return { signal: controller.signal, requested };
}

/** Calls `stop` when the parent process has exited. Under `npm start`, a shell runs between npm and this process. A signal to npm ends only
 *  that shell, and the cluster would keep running with nothing to stop it. */
function watchNpm(stop: () => void): void {
  if (process.env.npm_lifecycle_event === undefined) return;
  const parent = process.ppid;
  const timer = setInterval(() => {
    if (!hasParentEnded(parent)) return;
    clearInterval(timer);
    stop();
  }, PARENT_CHECK_MS);
  timer.unref();
}
