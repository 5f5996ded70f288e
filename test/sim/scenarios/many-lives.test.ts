import { expect, it } from "vitest";
import { inCluster, startOne } from "../../cluster/control-plane/clusters.ts";
import { type SimCluster, THREE_REGIONS } from "../cluster.ts";
import { withRealLayout } from "../real-layout.ts";
import { allReady, get, ops } from "./kit.ts";

withRealLayout();

// A record expires and is created anew again and again, while its node doesn't hear every member.

const add = (c: SimCluster, node: string, element: string, ttl: string) =>
  ops(c, node, "cart", [{ op: "add", elements: [element] }], `?ttl=${ttl}`);

/** The statuses of the writes that begin so many lives at eu. */
async function lives(c: SimCluster, count: number): Promise<number[]> {
  const statuses: number[] = [];
  for (let i = 0; i < count; i++) {
    statuses.push((await add(c, "eu", `short ${i}`, "1s")).status);
    await c.kernel.sleep(1_050);
  }
  return statuses;
}

/** us receives one more life, is cut off, and extends that life. */
async function extendBehindCut(c: SimCluster): Promise<void> {
  expect((await add(c, "eu", "received", "2s")).status).toBe(200);
  await c.kernel.sleep(1_000);
  expect(await get(c, "us", "cart")).toEqual(["received"]);
  c.cutRegion("us");
  await add(c, "us", "extended", "1h");
  await c.kernel.sleep(1_100);
}

it("keeps the life that a member has extended, also after many lives in which another member was down", () =>
  inCluster(9, async (c) => {
    await allReady(c);
    c.crash("ap");
    expect(new Set(await lives(c, 70))).toEqual(new Set([200]));
    await extendBehindCut(c);
    expect(new Set(await lives(c, 3))).toEqual(new Set([200]));
    c.heal();
    await startOne(c, "ap");
    await c.converged();
    expect(await get(c, "eu", "cart")).toEqual(["extended", "received"]);
  }));

/** The statuses of eight lives at eu, which reaches us only through ap. */
async function largeLivesRoundCut(c: SimCluster): Promise<number[]> {
  c.kernel.cut("eu", "us");
  // Few of these fill the room.
  const large = Array.from({ length: 100 }, (_, i) => `${i} ${"x".repeat(900)}`);
  await c.kernel.sleep(11_000);
  const statuses: number[] = [];
  for (let i = 0; i < 8; i++) {
    statuses.push((await ops(c, "eu", "cart", [{ op: "add", elements: large }], "?ttl=1s")).status);
    await c.kernel.sleep(1_050);
  }
  return statuses;
}

it("needs no room for lives while the watermarks of a member come through others", () =>
  inCluster(9, async (c) => {
    await allReady(c);
    expect(new Set(await largeLivesRoundCut(c))).toEqual(new Set([200]));
  }));

it("while a member is down and another one is reached only through others, refuses one more lifetime until a third node has made room", () =>
  inCluster(
    9,
    async (c) => {
      await allReady(c);
      c.crash("sa");
      expect(await largeLivesRoundCut(c)).toEqual([200, 200, 200, 200, 200, 200, 503, 503]);
      expect((await add(c, "ap", "room", "1s")).status).toBe(200);
      await c.kernel.sleep(2_000);
      expect((await add(c, "eu", "again", "1s")).status).toBe(200);
    },
    { nodes: [...THREE_REGIONS, { name: "sa", region: "sa" }] },
  ));
