import { execFile, execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

export interface Load {
  readonly url: string;
  /** Lua that sets `request`. */
  readonly script: string;
  readonly connections: number;
  readonly seconds: number;
  /** Goes on for longer than `seconds` where by the rate of warming up they would bring fewer. */
  readonly requestsMin?: number;
}

export interface Measured {
  readonly requests: number;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** Before each measurement, for all alike: a server's first requests fill its caches, and Node compiles what they run. Its
 *  rate rises for six seconds under full load (measured in steps of two: 10, 15, 16, 17.6, 18, 18 thousand a second). */
const WARM_UP_SECONDS = 7;

const DONE = `
done = function(summary, latency, requests)
  io.write(string.format("measured %d %f %f %f\\n", summary.requests, summary.requests / (summary.duration / 1e6),
    latency:percentile(50) / 1e3, latency:percentile(99) / 1e3))
end`;

/** Runs wrk, a process of its own, with each connection's next request after its last one's answer, first to warm up. Throws when
 *  any answer was an error. @param dir for the script */
export function wrk(dir: string, load: Load): Measured {
  const { perSecond } = warmUp(dir, load);
  const seconds = Math.max(load.seconds, Math.ceil((1.25 * (load.requestsMin ?? 0)) / perSecond));
  return measure(dir, { ...load, seconds });
}

export function warmUp(dir: string, load: Load): Measured {
  return measure(dir, { ...load, seconds: WARM_UP_SECONDS });
}

/** What `wrk` does to a server that is warm. */
export function measure(dir: string, load: Load): Measured {
  const file = join(dir, "load.lua");
  writeFileSync(file, load.script + DONE);
  return figuresIn(execFileSync("wrk", argumentsFor(file, load), { encoding: "utf8" }), load.url);
}

/** Measures several warm servers at the same time. */
export function measureTogether(dir: string, loads: readonly Load[]): Promise<Measured[]> {
  const one = async (load: Load, i: number): Promise<Measured> => {
    const file = join(dir, `load-${i}.lua`);
    writeFileSync(file, load.script + DONE);
    return figuresIn((await promisify(execFile)("wrk", argumentsFor(file, load))).stdout, load.url);
  };
  return Promise.all(loads.map(one));
}

/** PUTs of a short text to a thousand keys of this bucket. */
export function putsTo(bucket: string, keyPrefix = "new"): string {
  return `
local n = 0
request = function()
  n = n + 1
  return wrk.format("PUT", "/v1/kv/${bucket}/${keyPrefix}" .. (n % 1000), {["Content-Type"] = "text/plain"}, "${"x".repeat(100)}")
end`;
}

const TURNS = 8;
const TURN_SECONDS = 3;

/** Which part one server takes of what another takes, by turn: they are asked in turns of some seconds, once both are warm. */
export function shares(dir: string, of: string, beside: string, load: Omit<Load, "url" | "seconds">): number[] {
  const loadOf = (url: string): Load => ({ ...load, url, seconds: TURN_SECONDS });
  for (const url of [beside, of]) warmUp(dir, loadOf(url));
  return Array.from({ length: TURNS }, (_, turn) => {
    // Nobody is always the first.
    const order = turn % 2 === 0 ? [beside, of] : [of, beside];
    const rates = new Map(order.map((url) => [url, measure(dir, loadOf(url)).perSecond]));
    return (rates.get(of) ?? 0) / (rates.get(beside) ?? 1);
  });
}

function argumentsFor(file: string, { url, connections, seconds }: Load): string[] {
  return ["-t1", `-c${connections}`, `-d${seconds}s`, "--timeout", "10s", "-s", file, url];
}

function figuresIn(output: string, url: string): Measured {
  const failed = /Non-2xx or 3xx responses: (\d+)|Socket errors: (.*)/.exec(output);
  if (failed) throw new Error(`wrk against ${url}: ${failed[0]}`);
  const [requests, perSecond, p50Ms, p99Ms] = (/^measured (.*)$/m.exec(output)?.[1] ?? "").split(" ").map(Number);
  if (p99Ms === undefined) throw new Error(`wrk against ${url} printed no figures: ${output}`);
  return { requests: requests ?? 0, perSecond: perSecond ?? 0, p50Ms: p50Ms ?? 0, p99Ms };
}
