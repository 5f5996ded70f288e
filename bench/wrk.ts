import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Load, Measured } from "./load.ts";
import { versionOf } from "./machine.ts";

export const CONNECTIONS = 64;
/** A script may print a line for each failed request. */
const OUTPUT_BYTES_MAX = 2 ** 28;

const DONE = `
done = function(summary, latency, requests)
  io.write(string.format("measured %d %f %f %f\\n", summary.requests, summary.requests / (summary.duration / 1e6),
    latency:percentile(50) / 1e3, latency:percentile(99) / 1e3))
end`;

export function requireWrk(): void {
  versionOf("wrk", "wrk");
}

/** A load that wrk generates, in a process of its own. @param script Lua that sets `request` */
export function wrk(url: string, script: string, connections = CONNECTIONS): Load {
  requireWrk();
  return async (seconds) => {
    const dir = await mkdtemp(join(tmpdir(), "starling-bench-wrk-"));
    try {
      const file = join(dir, "load.lua");
      await writeFile(file, script + DONE);
      const args = ["-t1", `-c${connections}`, `-d${seconds}s`, "--timeout", "30s", "-s", file, url];
      const { stdout, stderr } = await promisify(execFile)("wrk", args, { maxBuffer: OUTPUT_BYTES_MAX });
      return figuresIn(stdout + stderr, url);
    } finally {
      await rm(dir, { recursive: true });
    }
  };
}

function figuresIn(output: string, url: string): Measured {
  const failed = /^refused .*|Non-2xx or 3xx responses: \d+|Socket errors: .*/m.exec(output);
  if (failed) throw new Error(`wrk against ${url}: ${failed[0]}`);
  const [requests, perSecond, p50Ms, p99Ms] = (/^measured (.*)$/m.exec(output)?.[1] ?? "").split(" ").map(Number);
  if (p99Ms === undefined) throw new Error(`wrk against ${url} printed no figures: ${output}`);
  return { requests: requests ?? 0, perSecond: perSecond ?? 0, p50Ms: p50Ms ?? 0, p99Ms };
}
