import { type ChildProcess, spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, rmSync, statSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { HIDDEN_CHILD, renamePathSync } from "../../platform.ts";
import { withAllocatorDefaults } from "../../runtime/config/allocator.ts";
import { parseLogLine, prettyLine } from "../../runtime/logging/log-line.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { writeSecretFile } from "../node/cluster-file.ts";
import { lastRunPath } from "../node/last-run.ts";
import { memoryVariable } from "./dev-memory.ts";
import { DEV_HOST, type DevNode, type DevPlan, nodeToml, otherBasePort, planPath } from "./dev-plan.ts";

// Starts and stops the processes of a dev cluster.

/** The supervisor's reports about its nodes, between start and stop. `at` is the node's index in the plan. */
export interface DevListener {
  /** A line of the node's log with the level warn or error. Links that change while nodes start and stop are only in the logs. */
  onWarning(node: DevNode, at: number, line: string): void;
  /** The node exited without being told to stop. */
  onExit(node: DevNode, at: number, exitReason: string): void;
}

export interface DevCluster {
  readonly plan: DevPlan;
  /** Resolves when all nodes have ended, for any reason. */
  readonly gone: Promise<void>;
  /** Asks all nodes to stop, and kills them after 10 s. Resolves when all have ended, with the ids of those that had to be killed. */
  stop(): Promise<string[]>;
  /** Kills all nodes at once, for a cluster whose data is no longer needed. Resolves when all have ended. */
  kill(): Promise<void>;
}

// On busy machines, a start takes minutes. Ctrl-C ends the wait, and a node that exits is reported immediately.
const READY_TIMEOUT_MS = 300_000;
/** The mean time between two readiness polls, across all starting nodes. It leaves the CPU to the nodes when many start at once. */
const POLL_GAP_MS = 16;
const STOP_TIMEOUT_MS = 10_000;
const LOG_BYTES_MAX = 16 * 1024 ** 2;

interface Child {
  readonly node: DevNode;
  readonly running: ChildProcess;
  /** The position in the log where this run of the node begins. */
  readonly logStart: number;
  readonly exited: Promise<string>;
  gone: boolean;
}

/** Removes only the files that a dev cluster has made in its directory. */
export function removeDevData(plan: DevPlan): void {
  for (const { dataDir } of plan.nodes)
    for (const path of [dataDir, lastRunPath(dataDir)]) rmSync(path, { recursive: true, force: true });
  rmSync(planPath(plan.dataDir), { force: true });
}

/** Rejects if this directory's cluster is already running, because two clusters on the same files would destroy them. */
export async function checkNotRunning(plan: DevPlan): Promise<void> {
  const clusterIds = await Promise.all(plan.nodes.map(({ url }) => clusterIdAt(url)));
  const at = clusterIds.indexOf(plan.clusterId);
  const node = plan.nodes[at];
  if (node)
    throw new CliError(
      EXIT.failed,
      `this dev cluster runs already (${node.id} responds at ${node.url}): stop it where it was started (Ctrl-C), or use another directory and other ports: starling dev --data DIR --ports ${otherBasePort(plan)}`,
    );
}

async function clusterIdAt(url: string): Promise<string | null> {
  try {
    const response = await fetch(`${url}/cluster/status`, { signal: AbortSignal.timeout(1000) });
    const status = (await response.json()) as Partial<ResponseOf<"GET /cluster/status">>;
    return status.cluster?.id ?? null;
  } catch {
    return null; // nothing listens there, or another program does, which the port check reports
  }
}

/** Starts the nodes, and resolves when all are ready. If a node doesn't become ready or `cancelled` aborts, it stops all nodes and
 *  rejects. @param main the script that `starling` runs */
export async function startDevCluster(
  plan: DevPlan,
  main: string,
  listener: DevListener,
  cancelled: AbortSignal,
): Promise<DevCluster> {
  await checkPortsFree(
    portsOf(plan),
    `Stop the program that uses it, or choose other ports: starling dev --ports ${otherBasePort(plan)}`,
  );
  if (!plan.nodes.some(({ dataDir }) => existsSync(dataDir)))
    await (await import("./dev-bootstrap.ts")).bootstrapDevCluster(plan);
  const children: Child[] = [];
  let ready = false;
  for (const [at, node] of plan.nodes.entries()) {
    const child = startChild(plan, node, main);
    child.running.on("message", (line) => ready && listener.onWarning(node, at, String(line)));
    void child.exited.then((exitReason) => ready && listener.onExit(node, at, exitReason));
    children.push(child);
  }
  const stop = async (): Promise<string[]> => {
    ready = false; // from here on, exits are expected
    return stopAll(children);
  };
  try {
    await Promise.all(children.map((child) => waitUntilReady(child, plan, cancelled)));
  } catch (error) {
    await stop();
    throw error;
  }
  ready = true;
  const gone = Promise.all(children.map(({ exited }) => exited)).then(() => undefined);
  const kill = (): Promise<void> => {
    ready = false;
    for (const { running } of children) running.kill("SIGKILL");
    return gone;
  };
  return { plan, gone, stop, kill };
}

function startChild(plan: DevPlan, node: DevNode, main: string): Child {
  mkdirSync(node.dataDir, { recursive: true });
  const configPath = join(node.dataDir, "node.toml");
  writeSecretFile(configPath, nodeToml(plan, node));
  const { log, logStart } = openLog(node);
  // A process group of its own, so that Ctrl-C reaches only the supervisor, which then stops all in order. The IPC
  // channel closes when the supervisor dies in any way, and a node whose channel closes stops (main.ts).
  const running = spawn(process.execPath, [main, "node", "--config", configPath], {
    stdio: ["ignore", log, log, "ipc"],
    detached: true,
    ...HIDDEN_CHILD,
    env: { ...withAllocatorDefaults(childEnvironment()), ...memoryVariable(plan.nodes.length) },
  });
  closeSync(log);
  const exited = new Promise<string>((resolve) => {
    running.once("exit", (code, signal) => resolve(signal ? `killed by ${signal}` : `exit code ${code}`));
    running.once("error", (error) => resolve(error.message));
  });
  const child: Child = { node, running, logStart, exited, gone: false };
  void exited.then(() => {
    child.gone = true;
  });
  return child;
}

/** Removes Starling's settings from the environment, because they would give all nodes the same port. Only the log level is passed on. */
function childEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !name.startsWith("STARLING_") || name === "STARLING_LOG_LEVEL"),
  );
}

function logPath(node: DevNode): string {
  return join(node.dataDir, "node.log");
}

/** Opens the log for appending. A log that has grown too long is rotated first, and one old log is kept. */
function openLog(node: DevNode): { log: number; logStart: number } {
  const path = logPath(node);
  const bytes = statSync(path, { throwIfNoEntry: false })?.size ?? 0;
  const isLong = bytes > LOG_BYTES_MAX;
  if (isLong) renamePathSync(path, `${path}.1`);
  return { log: openSync(path, "a", 0o600), logStart: isLong ? 0 : bytes };
}

async function waitUntilReady(child: Child, plan: DevPlan, cancelled: AbortSignal): Promise<void> {
  const deadline = Date.now() + READY_TIMEOUT_MS;
  while (Date.now() < deadline) {
    if (cancelled.aborted) throw new CliError(EXIT.failed, "stopped before it was ready");
    if (child.gone)
      throw new CliError(EXIT.failed, [
        `${child.node.id} did not start (${await child.exited}). The end of ${logPath(child.node)}:`,
        ...logEnd(child),
      ]);
    if (await isReady(child.node, plan)) return;
    await sleep(POLL_GAP_MS * plan.nodes.length);
  }
  throw new CliError(EXIT.failed, `${child.node.id} was not ready within 5 minutes: see ${logPath(child.node)}`);
}

/** True if the node serves data, and knows where clients reach the other nodes. Commands such as `tour` ask it for these addresses. */
async function isReady({ url }: DevNode, plan: DevPlan): Promise<boolean> {
  try {
    const response = await fetch(`${url}/health/ready`, { signal: AbortSignal.timeout(2000) });
    await response.arrayBuffer();
    if (response.status !== 200) return false;
    const list = await fetch(`${url}/cluster/nodes`, { signal: AbortSignal.timeout(2000) });
    const { nodes } = (await list.json()) as ResponseOf<"GET /cluster/nodes">;
    return nodes.every(({ id, addresses }) => addresses.client !== null || !plan.nodes.some((node) => node.id === id));
  } catch {
    return false; // not listening yet
  }
}

function logEnd({ node, logStart }: Child): string[] {
  const lines = readFileSync(logPath(node)).subarray(logStart).toString().trimEnd().split("\n").slice(-8);
  return lines.map((line) => `  ${(parseLogLine(line) ? prettyLine(line) : line).trimEnd()}`);
}

async function stopAll(children: readonly Child[]): Promise<string[]> {
  const killed: string[] = [];
  // A node stops cleanly when its channel closes. On Windows, any signal would end it at once.
  for (const { running: child } of children) if (child.connected) child.disconnect();
  await Promise.all(
    children.map(async ({ node, running: child, exited }) => {
      const timer = setTimeout(() => {
        killed.push(node.id);
        child.kill("SIGKILL");
      }, STOP_TIMEOUT_MS);
      await exited;
      clearTimeout(timer);
    }),
  );
  return killed;
}

interface WantedPort {
  readonly host: string;
  readonly port: number;
  readonly udp: boolean;
  /** The purpose of the port, such as "eu's client port". */
  readonly what: string;
}

/** Returns the ports on which the nodes will listen. */
export function portsOf(plan: DevPlan): WantedPort[] {
  return plan.nodes.flatMap((node) => [
    { host: DEV_HOST, port: node.clientPort, udp: false, what: `${node.id}'s client port` },
    { host: DEV_HOST, port: node.gossipPort, udp: true, what: `${node.id}'s gossip port` },
    { host: DEV_HOST, port: node.peerPort, udp: false, what: `${node.id}'s peer port` },
    { host: DEV_HOST, port: node.redisPort, udp: false, what: `${node.id}'s Redis port` },
  ]);
}

/** Rejects if another program uses one of the ports, with a sentence that names the first such port. */
export async function checkPortsFree(wanted: readonly WantedPort[], hint: string): Promise<void> {
  const checks = wanted.flatMap((port) => [tcpProblem(port), ...(port.udp ? [udpProblem(port)] : [])]);
  const problem = (await Promise.all(checks)).find((result) => result !== null);
  if (problem) throw new CliError(EXIT.failed, `${problem}. ${hint}`);
}

function portErrorText({ host, port, what }: WantedPort, protocol: string, error: Error & { code?: string }): string {
  const reason = error.code === "EADDRINUSE" ? "is in use" : `can't be used (${error.code ?? error.message})`;
  return `${protocol} port ${port} on ${host}, ${what}, ${reason}`;
}

function tcpProblem(wanted: WantedPort): Promise<string | null> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", (error) => resolve(portErrorText(wanted, "TCP", error)));
    server.listen({ host: wanted.host, port: wanted.port, exclusive: true }, () => server.close(() => resolve(null)));
  });
}

function udpProblem(wanted: WantedPort): Promise<string | null> {
  return new Promise((resolve) => {
    const socket = createSocket("udp4");
    socket.once("error", (error) => {
      socket.close();
      resolve(portErrorText(wanted, "UDP", error));
    });
    socket.bind({ address: wanted.host, port: wanted.port, exclusive: true }, () => socket.close(() => resolve(null)));
  });
}
