import { existsSync, renameSync, rmSync } from "node:fs";
import { afterAll, describe, expect, test } from "vitest";
import { emptyAsAdvised, until } from "./cluster.ts";
import { get, LifeCluster, type LifeNode, put, setPolicy } from "./life.ts";

// One cluster's life, told in order: it is founded alone, four join it over three regions, leaders die, a voter is replaced.

const JOINERS = ["us", "ap", "eu2", "us2"];
const KEYS = 30;
const ROUNDS = Number(process.env.E2E_LEADERS ?? 1);

const cluster = new LifeCluster();
afterAll(() => cluster.stopAll());

const written = new Set<string>();

/** Writes a policy at whoever lives; a refusal or an unknown outcome promises nothing. */
async function write(bucket: string, asked: LifeNode): Promise<void> {
  if ((await setPolicy(asked, bucket)) === 200) written.add(bucket);
}

async function hasAllPolicies(node: LifeNode): Promise<boolean> {
  const { policies } = (await cluster.config(node)).config;
  return [...written].every((bucket) => bucket in policies);
}

describe("a cluster that began with one node", () => {
  test("lets four in by token; each has the data before it owns any", async () => {
    const eu = await cluster.found("eu");
    await cluster.autopilot(eu);
    for (let i = 0; i < KEYS; i++) expect(await put(eu, `before-${i}`, `v${i}`)).toBe(204);
    for (const id of JOINERS) {
      const node = await cluster.join(id, eu);
      // At the moment that it is active it answers for all.
      for (let i = 0; i < KEYS; i++) expect(await get(node, `before-${i}`)).toBe(JSON.stringify(`v${i}`));
      await until(`${id} is ready`, () => cluster.isReady(node), 10_000);
      expect(await put(node, `at-${id}`, id)).toBe(204);
    }
    for (const node of cluster.living)
      for (const id of JOINERS)
        await until(`${node.id} has what ${id} took`, async () => (await get(node, `at-${id}`)) === `"${id}"`, 10_000);
  });

  test("comes to five voters", async () => {
    expect((await cluster.voters(5)).sort()).toEqual(["ap", "eu", "eu2", "us", "us2"]);
  });

  test(`loses its leader to kill -9, ${ROUNDS} times, and no configuration that was agreed`, async () => {
    for (let round = 0; round < ROUNDS; round++) {
      const leader = await cluster.leader();
      let done = false;
      const writing = (async () => {
        for (let i = 0; !done; i++) {
          const asked = cluster.living[i % cluster.living.length];
          if (asked && asked !== leader) await write(`r${round}-${i}`, asked);
          await new Promise((resolve) => setTimeout(resolve, 20));
        }
      })();
      await until("some were written", async () => [...written].some((name) => name.startsWith(`r${round}-`)), 20_000);
      await cluster.kill(leader.id);
      const next = await cluster.leader();
      expect(next.id).not.toBe(leader.id);
      await write(`after-${round}`, next);
      done = true;
      await writing;
      expect(written).toContain(`after-${round}`);
      await cluster.start(leader.id);
      for (const node of cluster.living) await until(`${node.id} has all`, () => hasAllPolicies(node), 20_000);
    }
    expect(written.size).toBeGreaterThan(2 * ROUNDS);
  });

  test("with three voters has one in each region, and another one in place of a dead one", async () => {
    await cluster.autopilot(await cluster.leader(), { votersMax: 3 });
    const three = await cluster.voters(3);
    expect(three.map((id) => cluster.node(id).region).sort()).toEqual(["ap", "eu", "us"]);
    const leader = await cluster.leader();
    const dead = three.find((id) => id !== leader.id && id !== "ap") ?? "";
    await cluster.kill(dead);
    await until(`${dead} no longer votes`, async () => !(await cluster.voters(3)).includes(dead), 40_000);
    const instead = await cluster.voters(3);
    expect(instead.map((id) => cluster.node(id).region).sort()).toEqual(["ap", "eu", "us"]);
    await write("with-another", leader);
    expect(written).toContain("with-another");
    await cluster.start(dead);
    await until(`${dead} has all`, () => hasAllPolicies(cluster.node(dead)), 20_000);
  });
});

describe("a data directory that was emptied but for cluster.json", () => {
  const small = new LifeCluster();
  afterAll(() => small.stopAll());

  test("is filled again from the peers, also the founder's", async () => {
    const eu = await small.found("eu");
    await small.autopilot(eu);
    const us = await small.join("us", eu);
    await small.join("ap", eu);
    await small.voters(3);
    const { cluster: before } = (await small.config(us)).config;
    expect(await put(us, "k", "kept")).toBe(204);
    for (const node of [us, eu]) {
      await until(`${node.id} has it`, async () => (await get(node, "k")) === '"kept"', 10_000);
      await small.kill(node.id);
      emptyAsAdvised(node.dataDir);
      await small.start(node.id);
      await until(`${node.id} has it again`, async () => (await get(node, "k")) === '"kept"', 30_000);
      await until(
        `${node.id} is back in its cluster`,
        async () => (await small.config(node)).config.cluster.id === before.id && (await small.isReady(node)),
        30_000,
      );
      await small.voters(3);
    }
  });
});

describe("a member whose whole data directory is gone", () => {
  const small = new LifeCluster();
  afterAll(() => small.stopAll());

  const waitsFor = async ({ url }: LifeNode): Promise<string> =>
    ((await (await fetch(`${url}/health/ready`)).json()) as { waitsFor?: string }).waitsFor ?? "";
  const waits = async (member: LifeNode): Promise<void> => {
    small.spawn(member);
    // A secured one has lost its certificate, too.
    const node = { ...member, url: member.url.replace("https:", "http:") };
    await until(`${node.id} waits`, async () => (await waitsFor(node)).includes("a member of birds"), 20_000);
    expect([await put(node, "lost", "v"), await get(node, "k")]).toEqual([503, null]);
    expect(existsSync(node.dataDir)).toBe(false);
  };

  test("founds nothing, the founder neither: it waits for its disk, or to be let in again", async () => {
    const eu = await small.found("eu");
    await small.autopilot(eu);
    const us = await small.join("us", eu);
    expect(await put(us, "k", "kept")).toBe(204);
    await until("eu has it", async () => (await get(eu, "k")) === '"kept"', 10_000);
    await small.kill("eu");
    renameSync(eu.dataDir, `${eu.dataDir}.elsewhere`);
    await waits(eu);
    renameSync(`${eu.dataDir}.elsewhere`, eu.dataDir);
    await until("eu is ready", () => small.isReady(eu), 30_000);
    expect(await get(eu, "k")).toBe('"kept"');

    await small.kill("us");
    rmSync(us.dataDir, { recursive: true });
    await waits(us);
    const again = ["join", eu.url, "--replace", "us", "--token", await small.token(eu), ...us.flags];
    const isIn = async (): Promise<boolean> => (await small.starling(null, ...again)).code === 0;
    await until("us is let in again", isIn, 30_000);
    await until("us is ready", () => small.isReady(us), 30_000);
    expect(await get(us, "k")).toBe('"kept"');
    expect((await small.config(us)).config.cluster).toEqual((await small.config(eu)).config.cluster);
  });
});

describe("a cluster whose gossip has a label", () => {
  const labelled = new LifeCluster();
  afterAll(() => labelled.stopAll());

  test("tells it to who joins, who needs no setting for it", async () => {
    const eu = await labelled.found("eu", "birds", "--gossip.label", "flock");
    const us = await labelled.join("us", eu);
    await until("us is ready", () => labelled.isReady(us), 20_000);
  });
});
