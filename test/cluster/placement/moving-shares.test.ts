import { expect, it } from "vitest";
import { boundedIn } from "../../../crdt/index.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, nodesIn, runningAt, sendJson, setHome, settled } from "../../sim/homes.ts";
import { beginMove, moved, movesEnded, setApart, storedIn } from "../../sim/moves.ts";
import { SHARDS_DIR } from "../../sim/observed.ts";
import { get, ops, put } from "../../sim/scenarios/kit.ts";
import { inCluster, startOne } from "../control-plane/clusters.ts";

// Shares of counters with bounds that go to another replica: those that could be sold still can, and no others.

const NODES = { nodes: nodesIn({ eu: 2, us: 1 }) };
const take = async (c: SimCluster, node: string, by: number, query = ""): Promise<number> =>
  (await ops(c, node, "stock", [{ op: "take", by }], query)).status;

/** Takes one after the other until that is refused. */
async function sellOut(c: SimCluster, node: string): Promise<number> {
  let sold = 0;
  while ((await take(c, node, 1)) === 200) sold++;
  return sold;
}

/** Each of the three nodes has a share of 30. Returns what us1 has. */
async function stocked(c: SimCluster): Promise<number> {
  await founded(c);
  await setHome(c, "eu", { buckets: [], regions: { eu: 2 }, shards: 2 });
  await ops(c, "eu1", "stock", [{ op: "bound", value: 30, min: 0 }], "?w=all");
  await c.kernel.sleep(5_000);
  const { row } = await c.replica("us1").read({ bucket: "b", key: "stock" });
  const share = Number(boundedIn(row)[0]?.held.find(({ node }) => node === "us1")?.down);
  expect(share).toBeGreaterThan(1);
  return share;
}

/** Takes the disk of us1 back to before a write that the others have. */
async function rewind(c: SimCluster): Promise<void> {
  const image = c.wholeImage("us1");
  await put(c, "us1", "later", 1, "?w=2");
  c.crash("us1");
  c.restoreWhole("us1", image);
  await startOne(c, "us1");
}

async function removeByForce(c: SimCluster): Promise<void> {
  c.crash("us1");
  await c.kernel.sleep(30_000);
  const response = await sendJson(c, "eu1", "POST", "/cluster/nodes/us1/remove", { cluster: "test" });
  expect(response.status, await response.text()).toBe(200);
}

it.each([
  ["whose disk went back", rewind],
  ["that was removed by force", removeByForce],
])("the share of a node %s stays unsold through three moves, and all others are sold", (_, lose) =>
  inCluster(
    1,
    async (c) => {
      const lost = await stocked(c);
      await lose(c);
      for (const home of ["eu", "everywhere", "eu"]) {
        await moved(c, "eu1", home);
        expect([await take(c, "eu1", 30 - lost + 1), await take(c, "eu2", 1)]).toEqual([409, 200]);
        await ops(c, "eu2", "stock", [{ op: "giveBack" }]);
      }
      await c.kernel.sleep(2_000);
      expect([await sellOut(c, "eu1"), await get(c, "eu1", "stock")]).toEqual([30 - lost, lost]);
      expect(await (await ops(c, "eu1", "stock", [{ op: "take" }])).text()).toContain("may have been sold already");
    },
    NODES,
  ),
);

it("a share stays unsold if its node is removed after the share was copied", () =>
  inCluster(
    2,
    async (c) => {
      const lost = await stocked(c);
      setApart(c, "us1");
      expect(await take(c, "us1", lost)).toBe(200);
      await beginMove(c, "eu1", "eu");
      await removeByForce(c);
      await movesEnded(c);
      expect(await sellOut(c, "eu1")).toBe(30 - lost);
    },
    NODES,
  ));

it("the shares of nodes that only started again are sold after a move", () =>
  inCluster(
    3,
    async (c) => {
      await stocked(c);
      for (const node of c.names) c.crash(node);
      await c.startAll();
      await settled(c);
      await moved(c, "eu1", "eu");
      expect(await sellOut(c, "eu1")).toBe(30);
    },
    NODES,
  ));

it("a share that ended in a shard stays unsold when its bucket leaves the home", () =>
  inCluster(
    4,
    async (c) => {
      await founded(c);
      await setHome(c, "eu", { buckets: ["b"], regions: { eu: 2 }, shards: 1 });
      await ops(c, "eu1", "stock", [{ op: "bound", value: 30, min: 0 }], "?w=all");
      await c.kernel.sleep(5_000);
      const image = present(c.image("eu2", `${SHARDS_DIR}/eu.0`), "it holds the shard");
      await put(c, "eu2", "later", 1, "?w=all");
      c.crash("eu2");
      c.restoreImage("eu2", image, `${SHARDS_DIR}/eu.0`);
      await c.startAll();
      await settled(c);
      await moved(c, "eu1", "everywhere");
      expect(await sellOut(c, "eu1")).toBe(15);
    },
    NODES,
  ));

it.each([
  ["are sold if their node is back", false],
  ["stay unsold if their node is removed by force", true],
])("the shares of a stray counter %s", (_, isRemoved) =>
  inCluster(
    5,
    async (c) => {
      await founded(c);
      setApart(c, "us1");
      await c.kernel.sleep(10_000);
      const regions = [{ region: "eu", copies: 2 }];
      const settings = { buckets: ["b"], regions, shards: 1, outside: "send-on" as const, together: null };
      const said = { by: "tester", reason: null, ifVersion: null };
      await runningAt(c, "eu1").plane.propose(
        { kind: "set-home", home: "eu", settings, holders: [["eu1", "eu2"]], ...said },
        20_000,
      );
      await ops(c, "us1", "stock", [{ op: "bound", value: 30, min: 0 }]);
      await put(c, "us1", "plain", 1);
      c.heal();
      const hasArrived = (): boolean => c.replica("eu1").status().digest === c.replica("us1").status().digest;
      await c.until(hasArrived, 30_000, "the strays are at eu1");
      if (isRemoved) {
        c.crash("us1");
        await c.kernel.sleep(25_000);
        expect([await get(c, "eu1", "plain"), await get(c, "eu1", "stock")]).toEqual([1, 404]);
        await removeByForce(c);
      }
      await c.kernel.sleep(25_000);
      expect([await storedIn(c), await get(c, "eu1", "stock")]).toEqual([["eu1:eu", "eu2:eu"], 30]);
      expect(await sellOut(c, "eu1")).toBe(isRemoved ? 0 : 30);
    },
    NODES,
  ),
);
