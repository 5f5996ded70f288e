// The campaign's own checks must be able to fail. These tests start no node.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { describe, expect, it, onTestFinished } from "vitest";
import { memoryCgroupOf } from "./cgroups.ts";
import { Ledger } from "./ledger.ts";
import { CONNECTIONS_MAX } from "./load.ts";
import { MemoryLimit } from "./memory-limit.ts";
import { parseOptions } from "./options.ts";
import { PACES } from "./pace.ts";
import { loadsOf, mixesOf } from "./plan.ts";
import { closedBy, errorOf, isAccepted } from "./setbacks.ts";
import { Fingerprint, joined, MIB } from "./values.ts";

describe.runIf(process.platform === "linux")("the memory limit (skipped unless on Linux)", () => {
  it.each([true, false])("kills only the process that exceeds it; cgroups may be used: %s", async (mayUseCgroups) => {
    const limit = new MemoryLimit(["small", "large"], 96 * MIB, mayUseCgroups);
    const start = (name: string, mib: number) => {
      // It holds its memory until its input ends.
      const script = `globalThis.held = Buffer.alloc(${mib * MIB}, 1); console.log(); process.stdin.resume()`;
      const [program = "", ...args] = [...limit.prefix(name), process.execPath, "-e", script];
      const child = spawn(program, args);
      onTestFinished(() => void child.kill("SIGKILL"));
      limit.watch(name, child);
      return { child, ended: once(child, "exit") };
    };
    onTestFinished(async () => {
      await limit.remove();
      expect(limit.prefix("large").slice(-1).filter(existsSync)).toEqual([]);
    });
    const [small, large] = [start("small", 32), start("large", 128)];

    expect(await large.ended, limit.method).toEqual([null, "SIGKILL"]);
    await expect.poll(() => limit.peaksOf("small").ever).toBeGreaterThan(32 * MIB);
    small.child.stdin.end();
    expect(await small.ended).toEqual([0, null]);
    expect([limit.hasKilled("small"), limit.hasKilled("large")]).toEqual([false, true]);
  });
});

it("finds the memory cgroup of either version, also if a container mounts only its own part", () => {
  const version1 = (root: string): string => `40 36 0:36 ${root} /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n`;
  const version2 = "46 36 0:42 / /sys/fs/cgroup rw shared:9 - cgroup2 cgroup2 rw\n";
  const both = "4:memory:/a/b\n0::/c\n";
  expect(memoryCgroupOf(both, version2 + version1("/"))).toEqual({ version: 1, folder: "/sys/fs/cgroup/memory/a/b" });
  expect(memoryCgroupOf(both, version1("/a/b"))).toEqual({ version: 1, folder: "/sys/fs/cgroup/memory" });
  expect(memoryCgroupOf("0::/c\n", version2)).toEqual({ version: 2, folder: "/sys/fs/cgroup/c" });
  expect(() => memoryCgroupOf(both, version1("/other"))).toThrow("not mounted");
});

it("accepts a refusal from any node, and other errors only as far as a pace or a restart explains them", () => {
  const errors = {
    overloaded: errorOf({ status: 503, type: "overloaded" }),
    catchingUp: errorOf({ status: 503, type: "catching-up" }),
    closed: closedBy(new Error("reset")),
    internal: errorOf({ status: 500, type: "internal" }),
    tooLarge: errorOf({ status: 413, type: "value-too-large" }),
  };
  const accepted = (pace: "fast" | "slow", node: string, beganMs: number): string[] =>
    Object.entries(errors)
      .filter(([, error]) => isAccepted(error, { pace, needs: [node], beganMs }, { node: "restarted", startedMs: 10 }))
      .map(([name]) => name);
  expect(accepted("fast", "other", 5)).toEqual(["overloaded"]);
  expect(accepted("slow", "other", 5)).toEqual(["overloaded", "closed"]);
  expect(accepted("fast", "restarted", 5)).toEqual(["overloaded", "catchingUp", "closed"]);
  expect(accepted("fast", "restarted", 15)).toEqual(["overloaded", "catchingUp"]);
});

it("the ledger allows the last acknowledged value, and later ones with an unknown outcome", async () => {
  const [ledger, address] = [new Ledger(), { path: "/key" }];
  const write = (text: string, error?: Error): Promise<void> =>
    ledger.record([[address, joined(text)]], async () => error && Promise.reject(error)).catch(() => {});
  await write("old");
  await write("replaced", closedBy(new Error("reset")));
  await write("acknowledged");
  await write("refused", errorOf({ status: 503, type: "overloaded" }));
  await write("unknown", closedBy(new Error("reset")));
  const allowed = [null, "old", "replaced", "acknowledged", "acknowledgeD", "refused", "unknown"].filter(
    (text) => !ledger.mismatch(address, text === null ? null : new Fingerprint().add(...joined(text))),
  );
  expect(allowed).toEqual(["acknowledged", "unknown"]);
});

it("a seed determines the mixes, which reach the limits of each load and stay within them", () => {
  const [mixes, again] = [1, 2].map(() => mixesOf({ seed: 1, profile: 512 }).take(500).toArray());
  expect(again).toEqual(mixes);
  const draws = mixes?.flatMap(({ ofClients, inBackground }) => [...ofClients, ...inBackground]) ?? [];
  const crowds = (mixes ?? []).flatMap(({ round, ofClients }) =>
    ofClients.map(({ load, clients }) => ({ round, load, size: PACES.reduce((sum, pace) => sum + clients[pace], 0) })),
  );
  for (const name of loadsOf(512)) {
    const own = draws.filter((draw) => draw.name === name);
    const sizes = own.map(({ bytes }) => bytes);
    expect([Math.min(...sizes), Math.max(...sizes)], name).toEqual([1, own[0]?.load.bytesMax]);
  }
  for (const [load, own] of Map.groupBy(crowds, ({ load }) => load))
    expect(Math.max(...own.map(({ size }) => size))).toBe(load.clientsMax);
  for (const together of Map.groupBy(crowds, ({ round, load }) => `${round} ${load.port}`).values()) {
    const connections = together.reduce((sum, { load, size }) => sum + size * (load.connections ?? 1), 0);
    // Scaling down leaves each load its two fast clients.
    expect(connections).toBeLessThanOrEqual(CONNECTIONS_MAX + 4 * together.length);
  }
});

it("refuses options that would run less than was asked for", () => {
  expect(() => parseOptions([])).toThrow("--minutes or --rounds");
  expect(() => parseOptions(["--minutes", "0"])).toThrow("positive whole number");
  expect(() => parseOptions(["--rounds", "1", "--loads", "feeds,sql"])).toThrow('256 has no load "sql"');
});
