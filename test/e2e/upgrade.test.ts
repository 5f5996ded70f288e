import { afterAll, expect, test } from "vitest";
import { LEVEL_KNOWN } from "../../src/core/metadata/state.ts";
import { MAIN, until } from "./cluster.ts";
import { get, LifeCluster, type LifeNode, put, setPolicy } from "./life.ts";
import { nextVersion } from "./next-version.ts";

// An upgrade, node by node, to a version that differs in nothing but in what it says of itself.

const cluster = new LifeCluster();
afterAll(() => cluster.stopAll());

const NOW = LEVEL_KNOWN;
const NEXT = NOW + 1;

async function restart(id: string, main: string): Promise<LifeNode> {
  expect(await cluster.kill(id, "SIGTERM")).toBe(0);
  cluster.main = main;
  const node = await cluster.start(id);
  await until(`${id} is ready`, () => cluster.isReady(node), 20_000);
  return node;
}

/** What `upgrade check` prints, once a node's line is there. */
async function checked(asked: LifeNode, line: RegExp): Promise<{ code: number | null; text: string }> {
  let found = { code: null as number | null, text: "" };
  await until(
    `${asked.id} shows ${line}`,
    async () => {
      const { code, stdout, stderr } = await cluster.starling(asked, "upgrade", "check");
      found = { code, text: stdout + stderr };
      return line.test(stdout);
    },
    20_000,
  );
  return found;
}

const ofThisVersion = (id: string): RegExp => new RegExp(`${id}\\talive\\t\\d\\S+\\t1–${NOW}\\n`);
const ofTheNext = (id: string): RegExp => new RegExp(`${id}\\talive\\t\\d\\S+\\+20200101\\.fffffff\\t1–${NEXT}\\n`);

test("is undone on the same files until it is finalized, which all members have to know", async () => {
  const eu = await cluster.found("eu");
  const us = await cluster.join("us", eu);
  expect(await put(eu, "k", "before")).toBe(204);
  expect(await checked(us, ofThisVersion("eu"))).toMatchObject({ code: 0 });
  const next = nextVersion(cluster.dir);

  await restart("us", next);
  const half = await checked(eu, ofTheNext("us"));
  expect(half).toMatchObject({ code: 1, text: expect.stringContaining(`eu knows level ${NOW}, others know ${NEXT}`) });
  // Asked at either version, and the older one, which leads, goes on after it.
  for (const asked of [us, eu]) {
    const early = await cluster.starling(asked, "upgrade", "finalize");
    expect(early).toMatchObject({ code: 4, stderr: expect.stringContaining("upgrade eu (409 protocol-mismatch)") });
    expect(await setPolicy(asked, `at-${asked.id}`)).toBe(200);
  }
  await restart("us", MAIN);
  expect(await checked(eu, ofThisVersion("us"))).toMatchObject({ code: 0 });
  expect(await get(us, "k")).toBe('"before"');

  for (const id of ["us", "eu"]) await restart(id, next);
  await checked(us, ofTheNext("eu"));
  const all = await checked(us, ofTheNext("us"));
  expect(all).toMatchObject({
    code: 0,
    text: expect.stringContaining("`starling upgrade finalize` raises the cluster to it"),
  });
  expect(await cluster.printed(us, "upgrade", "finalize", "--cluster", "birds")).toContain(
    `feature level ${NEXT} (version `,
  );
  expect(await setPolicy(us, "after")).toBe(200);
  expect(await get(eu, "k")).toBe('"before"');
});
