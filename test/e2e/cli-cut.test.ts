import { afterAll, beforeAll, expect, test } from "vitest";
import { RealCluster, until } from "./cluster.ts";
import { type Ended, starlingWith } from "./command.ts";

// `starling dev cut` and `heal` where a node that isn't in dev mode has joined the others.

let cluster: RealCluster;
beforeAll(async () => {
  // As `starling dev` makes them, for which these commands are.
  cluster = await RealCluster.make(["eu", "us", "ap"], { secured: false });
  const inDevMode = (name: string): string => String(name !== "us");
  await Promise.all(cluster.nodes.map(({ name }) => cluster.start(name, { STARLING_DEV_ENABLED: inDevMode(name) })));
  await until("eu knows where clients reach all", async () => (await starling("dev", "heal")).code !== 6, 30_000);
});
afterAll(() => cluster.stopAll());

function starling(...args: string[]): Promise<Ended> {
  return starlingWith({ STARLING_NODE: cluster.node("eu").url }, args, 30_000);
}

function cuts(): Promise<unknown[]> {
  const cutAt = async (name: string): Promise<unknown> => {
    const response = await fetch(`${cluster.node(name).url}/v1/dev/network`);
    return ((await response.json()) as { cut: unknown }).cut;
  };
  return Promise.all(["eu", "ap"].map(cutAt));
}

test("they do it on all nodes that are, and name the others", async () => {
  const stderr = `starling: not changed, because not in dev mode: ${cluster.node("us").url}\n`;
  expect(await starling("dev", "cut", "eu", "ap")).toEqual({ code: 1, stdout: "cut: eu–ap\n", stderr });
  expect(await cuts()).toEqual([[["eu", "ap"]], [["eu", "ap"]]]);
  const healed = "nothing is cut: every region reaches every other\n";
  expect(await starling("dev", "heal")).toEqual({ code: 1, stdout: healed, stderr });
  expect(await cuts()).toEqual([[], []]);
  expect((await starling("dev", "cut", "eu")).stdout).toMatch(/^cut: (?=.*eu–ap)(?=.*eu–us)/);
});

test("a cluster without any is told so", async () => {
  await cluster.kill("eu", "SIGTERM");
  await cluster.kill("ap", "SIGTERM");
  const { code, stderr } = await starling("dev", "heal", "--node", cluster.node("us").url);
  expect(stderr).toContain("no reachable node is in dev mode");
  expect(code).toBe(3);
});
