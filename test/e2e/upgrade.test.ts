import { afterAll, beforeAll, expect, test } from "vitest";
import { connect } from "../../src/client/index.ts";
import { LEVEL_KNOWN } from "../../src/kernel/features.ts";
import { ANSWER_MS, MAIN, until } from "./cluster.ts";
import type { Ended } from "./command.ts";
import { pause } from "./faults.ts";
import { Installer } from "./installer.ts";
import { get, LifeCluster, type LifeNode, put, setPolicy } from "./life.ts";
import { NEXT_BUILD, nextVersion } from "./next-version.ts";

// One cluster is upgraded, goes back, and is upgraded for good. The next version differs only in its build and its feature level.
// Each test goes on from the one before it.

const NOW = LEVEL_KNOWN;
const NEXT = NOW + 1;
/** Between two writes of one client. */
const PAUSE_MS = 100;

const cluster = new LifeCluster();
const installer = new Installer(cluster);
let eu: LifeNode;
let us: LifeNode;
let next = "";
let firstVersion = "";

beforeAll(async () => {
  next = await nextVersion(cluster.dir);
  eu = await cluster.found("eu");
  us = await cluster.join("us", eu);
  await untilReady();
  firstVersion = (await nodesAt(eu))[0]?.version ?? "";
  expect(await put(eu, "k", "before")).toBe(204);
});
afterAll(async () => {
  installer.close();
  await cluster.stopAll();
});

async function untilReady(): Promise<void> {
  for (const node of [eu, us]) await until(`${node.id} is ready`, () => cluster.isReady(node), 30_000);
}

interface NodeView {
  readonly id: string;
  readonly version: string;
  readonly memberState: string;
}

async function nodesAt({ url }: LifeNode): Promise<NodeView[]> {
  const { nodes } = (await (await fetch(`${url}/cluster/nodes`)).json()) as { nodes: NodeView[] };
  return nodes.map(({ id, version, memberState }) => ({ id, version, memberState }));
}

/** `upgrade run` with a command that installs this program. */
async function upgradeRun(main: string, ...more: string[]): Promise<Ended & { readonly restarts: string[] }> {
  installer.main = main;
  const options = ["--with", await installer.command(), "--pause", "200ms", "--timeout", "60s"];
  const ended = await cluster.starling(eu, "upgrade", "run", ...options, ...more);
  return { ...ended, restarts: installer.restarts.splice(0) };
}

/** Runs `work` while applications write and read with the client library, and expects that none of their requests fails. Each
 *  application prefers another node. */
async function underLoad(work: () => Promise<void>): Promise<void> {
  const failed: string[] = [];
  let [written, isStopping] = [0, false];
  const write = async ({ id, url }: LifeNode, other: LifeNode): Promise<void> => {
    const bucket = connect({ nodes: [url, other.url] }).bucket("upgrade");
    const prefix = `${id}-${Date.now()}`;
    for (let i = 0; !isStopping; i++) {
      const key = `${prefix}-${i}`;
      try {
        await bucket.at(key).set(i);
        if ((await bucket.at(key).get()) !== i) failed.push(`${key} is lost`);
        written += 1;
      } catch (error) {
        failed.push(`${key}: ${error}`);
      }
      await pause(PAUSE_MS);
    }
  };
  const running = [write(eu, us), write(us, eu)];
  try {
    await work();
    await until("the clients have made 50 writes", async () => written > 50, ANSWER_MS);
  } finally {
    isStopping = true;
    await Promise.all(running);
  }
  expect(failed).toEqual([]);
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

test("an upgrade can't be finalized while a member doesn't know the new feature level", async () => {
  expect(await checked(us, ofThisVersion("eu"))).toMatchObject({ code: 0 });
  expect(await cluster.kill("us", "SIGTERM")).toBe(0);
  cluster.main = next;
  await cluster.start("us");
  await untilReady();
  const half = await checked(eu, ofTheNext("us"));
  expect(half).toMatchObject({ code: 1, text: expect.stringContaining(`eu knows level ${NOW}, others know ${NEXT}`) });
  // Asked at either version, and the older one, which leads, goes on after it.
  for (const asked of [us, eu]) {
    const early = await cluster.starling(asked, "upgrade", "finalize");
    expect(early).toMatchObject({ code: 4, stderr: expect.stringContaining("upgrade eu (409 protocol-mismatch)") });
    expect(await setPolicy(asked, `at-${asked.id}`)).toBe(200);
  }
});

test("a dry run names the leader last, and changes nothing", async () => {
  const leader = await cluster.leader();
  const state = async (): Promise<unknown> => [await cluster.config(eu), await nodesAt(eu)];
  const before = await state();
  expect(await upgradeRun(next, "--dry-run")).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(new RegExp(`${leader.id}\\tleader\\t.*\\neach`)),
    restarts: [],
  });
  expect(await state()).toEqual(before);
});

test("one command finishes the upgrade and undoes it on the same files, without a failed request", async () => {
  await cluster.autopilot(eu);
  await underLoad(async () => {
    const finished = await upgradeRun(next);
    expect(finished, finished.stderr).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^1 nodes are upgraded.*\n1 nodes are only restarted, and still run \S+: us\n/),
    });
    const back = await upgradeRun(MAIN, "--to", firstVersion);
    expect(back, back.stderr).toMatchObject({ code: 0, restarts: { length: 2 } });
  });
  expect([eu.exitCode, us.exitCode]).toEqual([0, 0]);
  expect((await nodesAt(eu)).map(({ version }) => version)).toEqual([firstVersion, firstVersion]);
  expect(await checked(eu, ofThisVersion("us"))).toMatchObject({ code: 0 });
  expect(await get(us, "k")).toBe('"before"');
  expect(await upgradeRun(MAIN, "--to", firstVersion)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("already"),
    restarts: [],
  });
});

test("the command stops at the first node that isn't well, and says how to go on and back", async () => {
  const failed = await cluster.starling(eu, "upgrade", "run", "--with", "exit 7", "--pause", "0s");
  expect(failed).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/exit code 7 for \w+\n.*maintenance.*\n.*To continue.*\n.*go back/),
  });
  const states = (await nodesAt(eu)).map(({ memberState }) => memberState).sort();
  expect(states).toEqual(["active", "maintenance"]);
});

test("the command upgrades all nodes, the leader last, without a failed request; then the upgrade is finalized", async () => {
  const leader = await cluster.leader();
  await underLoad(async () => {
    const run = await upgradeRun(next);
    expect(run, run.stderr).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("2 nodes are upgraded"),
      restarts: [expect.any(String), leader.id],
    });
  });
  expect((await nodesAt(eu)).map(({ version, memberState }) => [version.split("+")[1], memberState])).toEqual([
    [NEXT_BUILD, "active"],
    [NEXT_BUILD, "active"],
  ]);
  await checked(us, ofTheNext("eu"));
  expect(await checked(us, ofTheNext("us"))).toMatchObject({
    code: 0,
    text: expect.stringContaining("`starling upgrade finalize` raises the cluster to it"),
  });
  expect(await cluster.printed(us, "upgrade", "finalize", "--cluster", "birds")).toContain(
    `feature level ${NEXT} (version `,
  );
  expect(await setPolicy(us, "after")).toBe(200);
  expect(await get(eu, "k")).toBe('"before"');
});
