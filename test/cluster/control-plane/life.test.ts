import { describe, expect, it } from "vitest";
import type { CommandRequest } from "../../../src/cluster/control-plane/api.ts";
import { present } from "../../../src/kernel/assert.ts";
import { toHex, utf8 } from "../../../src/kernel/bytes.ts";
import { LEVEL_KNOWN } from "../../../src/kernel/features.ts";
import { parseNodeId } from "../../../src/kernel/ids.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { type NodeSpec, type SimCluster, THREE_REGIONS } from "../../sim/cluster.ts";
import {
  agreed,
  alike,
  another,
  elected,
  get,
  inCluster,
  POLICY,
  planeOf,
  planes,
  put,
  startOne,
  voters,
} from "./clusters.ts";

const HOUR_MS = 3_600_000;
const TOKEN = "joiners.secret";

describe("an older copy of a member's directory, put back", () => {
  it("costs it its part in the group until it was taken in again; its data goes on", () =>
    inCluster(6, async (cluster) => {
      await cluster.startAll();
      await voters(cluster, 3);
      const leader = await elected(cluster);
      const name = another(cluster, leader);
      await cluster.stop(name);
      const old = cluster.wholeImage(name);
      await startOne(cluster, name);
      for (let i = 0; i < 5; i++) await agreed(cluster, name, { ...POLICY, bucket: `b${i}` });
      expect(await put(cluster, name, "k")).toBe(204);
      await cluster.converged();
      cluster.crash(name);
      cluster.restoreWhole(name, old);
      await startOne(cluster, name);
      await cluster.kernel.sleep(20_000);
      expect(cluster.member(name).failure).toBeNull();
      await voters(cluster, 3, 120_000);
      await alike(cluster);
      await cluster.converged();
      expect(planeOf(cluster, name).state?.policies.size).toBe(5);
      expect(await get(cluster, name, "k")).toBe(200);
    }));
});

const FIVE: readonly NodeSpec[] = [...THREE_REGIONS, { name: "eu2", region: "eu" }, { name: "us2", region: "us" }];

const FOUNDER_ALONE = (config: Config, name: string): Config => ({
  ...config,
  cluster:
    name === "eu"
      ? { ...config.cluster, owners: [{ id: parseNodeId("eu"), region: config.node.region }], start: { kind: "alone" } }
      : { ...config.cluster, owners: [], start: { kind: "joined" } },
});

async function makeToken(cluster: SimCluster, uses: number): Promise<void> {
  await agreed(cluster, "eu", {
    kind: "token-create",
    token: "joiners",
    hash: toHex(cluster.sha256(utf8(TOKEN))),
    uses,
    region: null,
    expiresAtMs: Math.floor(present(cluster.member("eu").node, "it runs").env.clock.wallMs()) + 24 * HOUR_MS,
    by: "tester",
    reason: null,
    ifVersion: null,
  });
}

async function join(cluster: SimCluster, name: string, replace: string | null = null): Promise<void> {
  const wish: CommandRequest = {
    kind: "join",
    cluster: "test",
    token: "joiners",
    tokenHash: toHex(cluster.sha256(utf8(TOKEN))),
    member: {
      id: name,
      region: cluster.member(name).spec.region,
      zone: "",
      weight: 100,
      addresses: { client: null, gossip: null, peer: null },
      protocol: { min: 1, max: LEVEL_KNOWN },
    },
    replace: replace === null ? null : { id: replace, heardAtMs: 0 },
    by: "tester",
    reason: null,
    ifVersion: null,
  };
  await agreed(cluster, "eu", wish);
  await startOne(cluster, name);
}

function stateOf(cluster: SimCluster, asked: string, of: string): string | null {
  return planeOf(cluster, asked).state?.members.get(of)?.state ?? null;
}

async function founderAndFour(cluster: SimCluster): Promise<void> {
  await startOne(cluster, "eu");
  await cluster.until(() => planeOf(cluster, "eu").state !== null, 20_000, "it founded");
  for (let i = 0; i < 20; i++) expect(await put(cluster, "eu", `before-${i}`)).toBe(204);
  await makeToken(cluster, 10);
  for (const name of ["us", "ap", "eu2", "us2"]) {
    await join(cluster, name);
    await cluster.until(() => stateOf(cluster, "eu", name) === "active", 120_000, `${name} is active`);
  }
}

describe("four that join one founder, over three regions", () => {
  it("get the data before they own it, and come to vote; voters are spread", () =>
    inCluster(
      7,
      async (cluster) => {
        await founderAndFour(cluster);
        await voters(cluster, 5, 300_000);
        await alike(cluster);
        await cluster.converged();
        for (const name of cluster.names)
          for (let i = 0; i < 20; i++) expect(await get(cluster, name, `before-${i}`)).toBe(200);
      },
      { nodes: FIVE, config: FOUNDER_ALONE },
    ));

  it("a joining node answers for no data, and waits where it has no peer", () =>
    inCluster(
      8,
      async (cluster) => {
        cluster.start("us");
        await cluster.until(() => cluster.member("us").running !== null, 20_000, "us is up");
        await cluster.kernel.sleep(30_000);
        expect(await put(cluster, "us", "k")).toBe(503);
        expect(await get(cluster, "us", "k")).toBe(503);
        expect(planeOf(cluster, "us").state).toBeNull();
        expect(planeOf(cluster, "us").waitsFor).toMatch(/waiting for contact with its cluster/);
      },
      { nodes: FIVE, config: FOUNDER_ALONE },
    ));

  it("one drains: it hands over, leaves and stops; nothing is lost; started again it isn't served from", () =>
    inCluster(
      9,
      async (cluster) => {
        await founderAndFour(cluster);
        await voters(cluster, 5, 300_000);
        await cluster.converged();
        for (let i = 0; i < 20; i++) expect(await put(cluster, "eu2", `late-${i}`)).toBe(204);
        await agreed(cluster, "ap", { kind: "drain", member: "eu2", by: "tester", reason: null, ifVersion: null });
        await cluster.until(() => !cluster.isAlive("eu2"), 60_000, "it has stopped by itself");
        expect(cluster.member("eu2").failure).toBeNull();
        for (const name of ["eu", "us", "ap", "us2"]) {
          await cluster.until(() => stateOf(cluster, name, "eu2") === null, 20_000, `${name} knows that it left`);
          for (let i = 0; i < 20; i++) expect(await get(cluster, name, `late-${i}`)).toBe(200);
        }
        await voters(cluster, 3, 120_000);
        cluster.start("eu2");
        await cluster.until(() => cluster.member("eu2").running !== null, 20_000, "it is up");
        await cluster.kernel.sleep(20_000);
        expect(await get(cluster, "eu2", "late-1")).toBe(503);
        expect(await put(cluster, "eu2", "late-1")).toBe(503);
      },
      { nodes: FIVE, config: FOUNDER_ALONE },
    ));

  it("a dead voter is replaced by another member, and one that was emptied for good by a newcomer of its id", () =>
    inCluster(
      10,
      async (cluster) => {
        await founderAndFour(cluster);
        await voters(cluster, 5, 300_000);
        await agreed(cluster, "eu", {
          kind: "set-autopilot",
          settings: { on: true, deadAfterMs: 10_000, stabiliseMs: 5_000, votersMax: 3 },
          by: "tester",
          reason: null,
          ifVersion: null,
        });
        const three = await voters(cluster, 3, 120_000);
        const dead = present(
          three.find((name) => name !== "eu" && name !== planeOf(cluster, "eu").status().leader),
          "two others",
        );
        cluster.crash(dead);
        const hasGone = (): boolean => !planes(cluster).some((plane) => plane.status().voters.includes(dead));
        await cluster.until(hasGone, 120_000, "another one votes in its place");
        expect((await voters(cluster, 3)).includes(dead)).toBe(false);
        cluster.wipe(dead);
        await cluster.kernel.sleep(70_000);
        await join(cluster, dead, dead);
        await cluster.until(() => stateOf(cluster, "eu", dead) === "active", 120_000, "it is active again");
        await cluster.converged();
        await cluster.until(() => stateOf(cluster, dead, dead) === "active", 20_000, "it knows that itself");
        expect(await get(cluster, dead, "before-3")).toBe(200);
      },
      { nodes: FIVE, config: FOUNDER_ALONE },
    ));
});
