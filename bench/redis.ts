import { execFile, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { type Processes, settle, usageOf } from "./cost.ts";
import type { Measured } from "./load.ts";
import { type Figure, machineLine, median, type Report, versionOf } from "./machine.ts";
import { Member, somePort } from "./member.ts";
import { type BenchNode, withNodes } from "./nodes.ts";
import { nth, planOf, progress } from "./plan.ts";
import { compareLimiters } from "./redis-scripts.ts";
import { PADDING, scriptOf, VALUE_BYTES } from "./workloads.ts";
import { CONNECTIONS, requireWrk, wrk } from "./wrk.ts";

// Question: what do a SET and a GET cost at the Redis port?
// Peers: Valkey, which syncs each write as Starling does, and the same requests over Starling's HTTP API.
// Run: npm run -s bench -- redis   (needs valkey-server, valkey-benchmark and wrk)

const SIZE = planOf("redis").sizes;
const PIPELINE = 16;
const BUCKET = "redis";

type Command = "SET" | "GET";

/** A server, and one turn of each load that it takes. */
interface Side extends Processes {
  readonly turn: (command: Command, pipeline: number) => Promise<Measured>;
}

function overResp(name: string, server: Member, port: number): Side {
  const turn: Side["turn"] = async (command, pipeline) => {
    const requests = SIZE.requests * (pipeline > 1 ? 2 : 1);
    const flags = { p: port, t: command, n: requests, c: CONNECTIONS, P: pipeline, d: VALUE_BYTES, r: SIZE.keys };
    const args = Object.entries(flags).flatMap(([flag, value]) => [`-${flag}`, `${value}`]);
    const { stdout } = await promisify(execFile)("valkey-benchmark", [...args, "--csv"]);
    // The columns: test, rate, and the mean, least, p50, p95, p99 and longest latency.
    const cells = new RegExp(`^"${command}",.*`, "m").exec(stdout)?.[0].replaceAll('"', "").split(",").map(Number);
    const [, perSecond = 0, , , p50Ms = 0, , p99Ms] = cells ?? [];
    if (p99Ms === undefined) throw new Error(`valkey-benchmark printed no figures for ${name}: ${stdout}`);
    return { requests, perSecond, p50Ms, p99Ms };
  };
  return { name, processes: [server], turn };
}

/** The keys are those of valkey-benchmark. @param isPlain true for requests without an idempotency key or a session token */
function overHttp(name: string, node: BenchNode, isPlain: boolean): Side {
  const key = `string.format("key:%012d", math.random(0, ${SIZE.keys - 1}))`;
  const path = `"/v1/kv/${BUCKET}/" .. ${key}`;
  const requests = isPlain
    ? {
        SET: `wrk.format("PUT", ${path}, { ["content-type"] = "text/plain" }, random() .. "xx${PADDING}")`,
        GET: `wrk.format("GET", ${path})`,
      }
    : { SET: `put(${key})`, GET: `read("/" .. ${key} .. "?")` };
  const scriptFor = (command: Command): string =>
    `${scriptOf("new", BUCKET)}\nrequest = function() return ${requests[command]} end`;
  return { name, processes: [node], turn: (command) => wrk(node.url, scriptFor(command))(SIZE.turnSeconds) };
}

interface Outcome extends Pick<Measured, "perSecond" | "p99Ms"> {
  readonly name: string;
  readonly processorUs: number;
}

/** Only one server is under load at a time. The count of CPU time ends after the flush of the last write. */
async function measure(sides: readonly Side[], command: Command, pipeline: number): Promise<Outcome[]> {
  const runs = sides.map((side) => ({ side, beforeUs: usageOf(side).processorUs, turns: [] as Measured[] }));
  for (let turn = 0; turn < SIZE.turns; turn++) {
    progress(`${command}, ${pipeline} at a time: ${nth("turn", turn, SIZE.turns)}`);
    for (const { side, turns } of runs) turns.push(await side.turn(command, pipeline));
  }
  await settle(sides, command === "SET" ? SIZE.settleSeconds : 0);
  return runs.map(({ side, beforeUs, turns }) => ({
    name: side.name,
    processorUs: (usageOf(side).processorUs - beforeUs) / turns.reduce((sum, { requests }) => sum + requests, 0),
    perSecond: median(turns.map(({ perSecond }) => perSecond)),
    p99Ms: median(turns.map(({ p99Ms }) => p99Ms)),
  }));
}

/** Also writes all keys, so that each GET finds one. */
async function warmUp(side: Side): Promise<void> {
  progress(`warming up ${side.name}`);
  for (const command of ["SET", "GET"] as const)
    for (let done = 0; done < Math.max(SIZE.warmUp, command === "SET" ? 20 * SIZE.keys : 0);)
      done += (await side.turn(command, 1)).requests;
}

function figuresOf(load: string, outcomes: readonly Outcome[]): Figure[] {
  return outcomes.flatMap(({ name, processorUs, perSecond, p99Ms }) => [
    { name: `${load}, ${name}: CPU time`, value: processorUs, unit: "µs" },
    { name: `${load}, ${name}: rate`, value: perSecond, unit: "a second" },
    { name: `${load}, ${name}: p99`, value: p99Ms, unit: "ms" },
  ]);
}

async function compare(resp: readonly Side[], http: readonly Side[]): Promise<Figure[]> {
  const all = [...resp, ...http];
  for (const side of all) await warmUp(side);
  await settle(all, SIZE.settleSeconds);
  const figures: Figure[] = [];
  for (const command of ["SET", "GET"] as const) {
    const outcomes = await measure(all, command, 1);
    figures.push(...figuresOf(command, outcomes.slice(0, resp.length)));
    for (const { name, processorUs } of outcomes.slice(resp.length)) {
      const value = (outcomes[0]?.processorUs ?? Number.NaN) / processorUs;
      figures.push({
        name: `${command}, Starling: CPU time relative to ${name}`,
        value,
        unit: "×",
        aim: { atMost: 0.7 },
      });
    }
    figures.push(...figuresOf(`pipelined ${command}`, await measure(resp, command, PIPELINE)));
  }
  return figures;
}

export async function run(): Promise<Report> {
  const version = /v=(\S+)/.exec(versionOf("valkey-server", "valkey-server"))?.[1];
  versionOf("valkey-benchmark", "valkey-tools");
  requireWrk();
  const port = somePort(25_000);
  const dir = mkdtempSync(join(tmpdir(), "starling-bench-valkey-"));
  const settings = { port: `${port + 1}`, bind: "127.0.0.1", dir, save: "", appendonly: "yes", appendfsync: "always" };
  const args = Object.entries(settings).flatMap(([name, value]) => [`--${name}`, value]);
  const valkey = new Member("valkey", "", () => spawn("valkey-server", args, { stdio: "ignore" }));
  const withNode = (
    flags: string[],
    portsFrom: number,
    use: (node: BenchNode) => Promise<Figure[]>,
  ): Promise<Figure[]> => withNodes(["one"], ([node]) => use(node as BenchNode), { settings: () => flags, portsFrom });
  try {
    const figures = await withNode(["--redis.bind", `127.0.0.1:${port}`], 20_000, (first) =>
      withNode([], 10_000, (second) =>
        withNode([], 15_000, (third) =>
          compare(
            [overResp("Starling", first, port), overResp("Valkey", valkey, port + 1)],
            [overHttp("HTTP from the client library", second, false), overHttp("plain HTTP", third, true)],
          ).then(async (some) => [
            ...some,
            ...(await compareLimiters({ name: "Starling", processes: [first] }, port, {
              ...SIZE,
              turns: SIZE.limiterTurns,
            })),
          ]),
        ),
      ),
    );
    return {
      bench: "redis",
      question: "what do a SET and a GET cost at the Redis port?",
      machine: machineLine(),
      peers: [`Valkey ${version} with appendfsync always`, "the same requests over HTTP"],
      method: [
        `${CONNECTIONS} connections, ${SIZE.keys} keys, values of ${VALUE_BYTES} bytes, pipelines of ${PIPELINE}`,
      ],
      figures,
    };
  } finally {
    await valkey.stop();
    rmSync(dir, { recursive: true, force: true });
  }
}
