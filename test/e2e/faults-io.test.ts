import { execFileSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { json, RealCluster, type RealNode, until } from "./cluster.ts";
import { missing, pause, ROUNDS, someNode, underLoad } from "./faults.ts";

// In front of the C library, where no rights are needed: strace would want root and a kernel that lets it trace.
const SOURCE = fileURLToPath(new URL("failing-disk.c", import.meta.url));

const lacking = missing("Linux", "cc");
if (lacking) console.warn(`input/output errors are skipped: ${lacking} missing`);

describe.skipIf(lacking)("input/output errors under load (skipped without Linux and a C compiler)", () => {
  let cluster: RealCluster;
  beforeAll(async () => {
    cluster = await RealCluster.make(["eu", "us", "ap"]);
    execFileSync("cc", ["-shared", "-fPIC", "-O2", "-Wall", "-Werror", "-o", library(), SOURCE, "-ldl"]);
    await Promise.all(cluster.nodes.map(startOnSoundDisk));
    await cluster.founded();
  });
  afterAll(() => cluster.stopAll());

  const library = (): string => join(cluster.dir, "failing-disk.so");
  const orderTo = ({ name }: RealNode): string => join(cluster.dir, `${name}.fails`);

  async function startOnSoundDisk(node: RealNode): Promise<void> {
    rmSync(orderTo(node), { force: true });
    await cluster.start(node.name, { LD_PRELOAD: library(), FAILING_DISK: orderTo(node) });
  }

  /** @param write what makes it meet the order */
  async function expectStop(victim: RealNode, order: string, write: () => Promise<unknown>): Promise<void> {
    const child = victim.process;
    const logFrom = cluster.log(victim.name).length;
    const gone = new Promise<number | null>((resolve) => child?.once("exit", resolve));
    const endMs = performance.now() + 20_000;
    writeFileSync(orderTo(victim), order);
    while (child?.exitCode === null && performance.now() < endMs) await write();
    const late = pause(1_000).then(() => "still running after 20 s");
    const code = await Promise.race([gone, late]);
    if (typeof code === "string") child?.kill("SIGKILL");
    expect(code, "exit code").toBe(1);
    const log = cluster.log(victim.name).slice(logFrom);
    expect(log).toMatch(/"level":"error".*"event":"(replica|raft)\.failed"/);
    expect(log).toMatch(/^starling: the store .* fsync of its files failed.* so this node stops\. Check its disk/m);
    expect(log, "no stack trace for the operator").not.toMatch(/^\s+at /m);
  }

  // A flush may be 10 s away, and makes only one fsync.
  for (const [what, calls, path, nthMax] of [
    ["a sync of the commit log", "dsync", "/commits/", 3],
    ["a write to the commit log", "dwrite", "/commits/", 3],
    ["an fsync of a flush", "fsync", "/data.db", 1],
    ["a write of a flush", "pwrite", "/data.db", 3],
  ] as const)
    it(`${what} that fails stops the process with a sentence, and nothing acknowledged is lost`, {
      timeout: 60_000 + ROUNDS * 90_000,
    }, async () => {
      await underLoad(`EIO of ${what}`, cluster, async ({ rng, load }) => {
        const victim = someNode(cluster, rng);
        // Once is what a real disk does: the kernel then holds the lost pages for clean.
        const when = `${1 + rng.below(nthMax)}${rng.below(2) === 0 ? "+" : ""}`;
        // The commit that fails should hold writes of clients: they must not have been acknowledged.
        // A flush starts on a timer, so more writes would not bring it sooner.
        const write = () => Promise.all([load.burst(victim), pause(path === "/commits/" ? 10 : 1_000)]);
        await expectStop(victim, `${calls} ${when} ${path}`, write);
        await pause(rng.below(500));
        await startOnSoundDisk(victim);
      });
    });

  it("an fsync that fails while Raft's log is copied out of its WAL stops the process, too", async () => {
    const victim = cluster.node("eu");
    let asked = 0;
    await expectStop(victim, "fsync 1+ /consensus.sqlite$", async () => {
      const show = ["lww", "siblings"][asked++ % 2];
      const answer = await fetch(`${victim.url}/v1/policies/b`, json("PUT", { show })).catch(() => null);
      await answer?.body?.cancel();
    });
    await startOnSoundDisk(victim);
  });

  it("a quota that is used up leaves a node its reads, also when it starts, until there is room", async () => {
    const victim = cluster.node("us");
    const put = async (value: string): Promise<number> => {
      const answer = await fetch(`${victim.url}/v1/kv/quota/k`, json("PUT", value));
      await answer.body?.cancel();
      return answer.status;
    };
    const large = "x".repeat(500_000);
    const readiness = async (): Promise<number> => (await fetch(`${victim.url}/health/ready`)).status;
    const expectReadOnly = async (): Promise<void> => {
      await until("writes are refused", async () => (await put(large)) === 503, 20_000);
      for (let look = 0; look < 5; look++) {
        expect(await readiness()).toBe(503);
        expect(await (await fetch(`${victim.url}/v1/kv/quota/k`)).json()).toMatch(/^(small|x+)$/);
        await pause(500);
      }
    };
    expect(await put("small")).toBe(204);
    writeFileSync(orderTo(victim), `quota ${victim.dataDir}/`);
    await expectReadOnly();
    await cluster.kill(victim.name);
    await cluster.start(victim.name, { LD_PRELOAD: library(), FAILING_DISK: orderTo(victim) });
    await expectReadOnly();
    rmSync(orderTo(victim));
    await until("it takes writes again", async () => (await put("small")) === 204, 20_000);
    await cluster.converged();
  });
});
