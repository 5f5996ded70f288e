import { expect, it } from "vitest";
import { rebalance } from "../../../../src/api/http/placement/schemas.ts";
import { present } from "../../../../src/kernel/assert.ts";
import type { Env } from "../../../../src/runtime/env/env.ts";
import type { SimCluster } from "../../../sim/cluster.ts";
import { foldersAt, newestState, nodesIn, setHome, settled } from "../../../sim/homes.ts";
import { get, put } from "../../../sim/scenarios/kit.ts";
import { inCluster, startOne } from "../../control-plane/clusters.ts";
import {
  atRest,
  comingNodes,
  countReceived,
  found,
  GIVE_UP_MS,
  join,
  leaderOf,
  optionsWith,
  post,
  shardsAt,
  table,
  Writers,
} from "./scene.ts";

// Nodes come and go while clients write. HOMES_WRITES=1000 gives the full load.

const PER_SECOND = Number(process.env.HOMES_WRITES ?? 10);
const STATUS = "/cluster/rebalance/status";

async function withHome(c: SimCluster, shards: number, later: readonly string[] = []): Promise<void> {
  await found(c, later);
  await setHome(c, "eu", { buckets: ["b"], regions: { eu: 3 }, shards });
}

const isGone = (c: SimCluster, node: string) => (): boolean => !newestState(c).members.has(node);

it("a fifth node receives at most 1.2 times its share, no request fails, and no write is lost", () => {
  let [received, isFifth] = [0, false];
  const extras = (env: Env) => {
    if (isFifth) countReceived(env, (bytes) => (received += bytes));
    return {};
  };
  const run = async (c: SimCluster): Promise<void> => {
    await withHome(c, 16, ["eu5"]);
    const [writers, old] = [new Writers(c, 4_000), c.names.slice(0, 4)];
    await writers.fill(old, 600);
    writers.start(old, PER_SECOND);
    isFifth = true;
    await join(c, "eu5");
    let mostComing = 0;
    await c.until(
      () => {
        mostComing = Math.max(mostComing, comingNodes(c).length);
        return shardsAt(c, "eu5") >= 9;
      },
      120_000,
      "the fifth node has its share",
    );
    await atRest(c);
    await writers.stop();
    const times = received / ((3 / 5) * writers.bytes);
    if (process.env.HOMES_WRITES) console.log({ writes: writers.acknowledged.length, times });
    expect([writers.failures, await writers.lost("eu5"), mostComing]).toEqual([[], [], 2]);
    expect(times).toBeLessThanOrEqual(1.2);
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 5 }), ...optionsWith(["eu5"]), extras });
});

it("the leader drains under load: its operation shows its shards, no request fails, and it leaves without a folder", () =>
  inCluster(
    2,
    async (c) => {
      await withHome(c, 8);
      const leaving = present(leaderOf(c), "there is a leader");
      const [writers, others] = [new Writers(c, 100), c.names.filter((name) => name !== leaving)];
      const asked = present(others[0], "there are five");
      await writers.fill(others, 40);
      writers.start(others, PER_SECOND);
      const held = shardsAt(c, leaving);
      const { progress } = await post(c, asked, `/cluster/nodes/${leaving}/drain`, {}, 202);
      expect([progress.shardsLeft, progress.transfers.length]).toEqual([held, held]);
      expect(progress.transfers[0]).toMatchObject({ from: leaving, why: `${leaving} drains` });
      await c.until(isGone(c, leaving), 120_000, "it has left");
      await writers.stop();
      await c.until(() => c.member(leaving).running === null, 60_000, "it has ended");
      expect([writers.failures, await writers.lost(asked), foldersAt(c, leaving)]).toEqual([[], [], []]);
      expect(table(c).map(({ length }) => length)).toEqual(Array(8).fill(3));
    },
    { nodes: nodesIn({ eu: 5 }), ...optionsWith([]) },
  ));

it("a draining node and a node that copies from it are killed: the others make the copies, and no write is lost", () =>
  inCluster(
    3,
    async (c) => {
      await withHome(c, 8);
      // Only a named write goes to the next holder if its first one dies before the answer.
      const writers = new Writers(c, 100, "?w=quorum", true);
      await writers.fill(c.names, 40);
      await post(c, "eu2", "/cluster/nodes/eu1/drain", {}, 202);
      await c.kernel.until(() => comingNodes(c).length > 0, 20_000);
      const killed = ["eu1", present(comingNodes(c)[0], "one comes")];
      const others = c.names.filter((name) => !killed.includes(name));
      writers.start(others, PER_SECOND);
      await c.kernel.sleep(10);
      for (const node of killed) c.crash(node);
      // The third holder of a shard that both held may lack confirmed writes, so that shard waits until one of them is back.
      const waits = (holds: string[]): boolean => holds.length === 3 && killed.every((node) => holds.includes(node));
      const isMadeGood = (): boolean => table(c).every((holds) => waits(holds) || String(holds) === String(others));
      await c.until(isMadeGood, 4 * GIVE_UP_MS, "the killed nodes hold no other shard");
      await startOne(c, killed[1] ?? "");
      await c.until(() => shardsAt(c, "eu1") === 0, 4 * GIVE_UP_MS, "the draining node is given up");
      await atRest(c);
      await writers.stop();
      const asked = present(others[0], "three are left");
      // While both are away, a shard that both held has no quorum.
      expect(writers.failures.filter((failure) => !failure.includes("level-not-met"))).toEqual([]);
      expect([await writers.lost(asked), table(c).map(({ length }) => length)]).toEqual([[], Array(8).fill(3)]);
      await startOne(c, "eu1");
      await c.until(isGone(c, "eu1"), 120_000, "the drain ends");
      await atRest(c);
      expect([foldersAt(c, "eu1"), shardsAt(c, killed[1] ?? "")]).toEqual([[], 6]);
    },
    { nodes: nodesIn({ eu: 5 }), ...optionsWith([]) },
  ));

it("a cancel half-way leaves the table as it was and no folder, and nothing begins again, also under a new leader", () =>
  inCluster(
    4,
    async (c) => {
      await withHome(c, 4, ["eu4"]);
      const [writers, old, before] = [new Writers(c, 100), c.names.slice(0, 3), table(c)];
      await writers.fill(old, 30);
      await post(c, "eu1", "/cluster/rebalance/pause");
      await join(c, "eu4");
      const leader = present(leaderOf(c), "there is a leader");
      const [leaving = "", staying = ""] = old.filter((node) => node !== leader);
      await post(c, "eu4", `/cluster/nodes/${leaving}/drain`, {}, 202);
      await c.kernel.sleep(6_000);
      const paused = rebalance.parse(await c.getJson(staying, STATUS));
      expect([paused.state, paused.transfers.length, comingNodes(c)]).toEqual(["paused", 4, []]);
      // A new holder needs more than half of the holders, so these copies can't end.
      for (const node of [leaving, staying]) c.kernel.cut("eu4", node);
      await post(c, staying, "/cluster/rebalance/resume");
      writers.start(old, PER_SECOND);
      await c.until(() => foldersAt(c, "eu4").length === 2, 60_000, "two copies begin");
      await c.kernel.sleep(11_000);
      const { transfers } = rebalance.parse(await c.getJson(leader, STATUS));
      const copying = ["copying", "copying from more than half of the holders"];
      const planned = ["planned", "eu4 copies 2 other shards"];
      expect(transfers.map(({ state, waits }) => [state, waits])).toEqual([copying, copying, planned, planned]);
      expect(await post(c, staying, "/cluster/rebalance/cancel")).toMatchObject({ state: "cancelled" });
      c.heal();
      await writers.stop();
      await settled(c);
      c.crash(leader);
      await c.until(() => leaderOf(c) !== undefined, 60_000, "a new leader");
      await startOne(c, leader);
      await c.kernel.sleep(15_000);
      expect([table(c), comingNodes(c), foldersAt(c, "eu4")]).toEqual([before, [], []]);
      expect([writers.failures, await writers.lost("eu4")]).toEqual([[], []]);
      await post(c, "eu4", "/cluster/rebalance/resume");
      await c.until(isGone(c, leaving), 120_000, "the drain ends");
    },
    { nodes: nodesIn({ eu: 4 }), ...optionsWith(["eu4"]) },
  ));

it("a removal by force names the shards whose last copy is lost, and these begin anew", () =>
  inCluster(
    5,
    async (c) => {
      await found(c);
      await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 2 });
      c.crash("eu2");
      await c.kernel.sleep(20_000);
      for (const query of ["?dryRun", ""]) {
        const { mayBeLost } = await post(c, "us1", `/cluster/nodes/eu2/remove${query}`, { cluster: "test" });
        expect(mayBeLost).toMatchObject({ shards: ["eu.1"], sentence: expect.stringContaining("last copy of eu.1") });
      }
      await atRest(c);
      await settled(c);
      expect(table(c)).toEqual([["eu1"], ["eu1"]]);
      for (let i = 0; i < 8; i++)
        expect([(await put(c, "us1", `k${i}`, i)).status, await get(c, "us2", `k${i}`)]).toEqual([204, i]);
      const { obstacles } = await post(c, "us1", "/cluster/nodes/eu1/drain?dryRun");
      expect(JSON.stringify(obstacles)).toContain("region eu would have 0 of the 1 nodes");
    },
    { nodes: nodesIn({ eu: 2, us: 2 }), ...optionsWith([]) },
  ));

it("a rebalance makes the transfers of its dry run, which changes nothing", () =>
  inCluster(
    6,
    async (c) => {
      await withHome(c, 4, ["eu4"]);
      await post(c, "eu1", "/cluster/rebalance/pause");
      await join(c, "eu4");
      for (const order of ["cancel", "resume"]) await post(c, "eu1", `/cluster/rebalance/${order}`);
      await c.kernel.sleep(12_000);
      const dry = rebalance.parse(await post(c, "eu2", "/cluster/rebalance", { dryRun: true }));
      await c.kernel.sleep(6_000);
      expect([dry.transfers.length, shardsAt(c, "eu4")]).toEqual([3, 0]);
      await post(c, "eu2", "/cluster/rebalance");
      await atRest(c);
      await settled(c);
      expect(foldersAt(c, "eu4")).toEqual(dry.transfers.map(({ shard }) => shard).sort());
      expect(await c.getJson("eu3", STATUS)).toMatchObject({ state: "idle", transfers: [], bytesLeft: 0 });
    },
    { nodes: nodesIn({ eu: 4 }), ...optionsWith(["eu4"]) },
  ));

it("two of three holders die: r=quorum fails instead of lacking a write, until an operator accepts the loss", () =>
  inCluster(
    5,
    async (c) => {
      await withHome(c, 1);
      const voters = [...newestState(c).members.values()].filter(({ role }) => role === "voter").map(({ id }) => id);
      const [stays = "", ...dead] = (table(c)[0] ?? []).toSorted(
        (a, b) => Number(voters.includes(b)) - Number(voters.includes(a)),
      );
      for (const node of dead) c.kernel.cut(stays, node);
      expect((await put(c, dead[0] ?? "", "k", 1, "?w=quorum")).status).toBe(204);
      for (const node of dead) c.crash(node);
      await c.kernel.sleep(3 * GIVE_UP_MS);
      const read = async (): Promise<number> =>
        (await c.request(stays, { method: "GET", path: "/v1/kv/b/k?r=quorum" })).status;
      expect(await read()).toBeGreaterThan(500);
      const { notes } = (await c.getJson(stays, STATUS)) as { notes: string[] };
      for (const node of dead) {
        expect(notes).toContainEqual(
          expect.stringContaining(`accept that loss with \`starling cluster remove ${node}\``),
        );
        const { mayBeLost } = await post(c, stays, `/cluster/nodes/${node}/remove`, {
          cluster: newestState(c).cluster.name,
        });
        expect(mayBeLost.sentence).toMatch(
          /eu\.0 may be missing writes that were confirmed at w=quorum: the removal accepts/,
        );
      }
      await atRest(c);
      expect([table(c)[0]?.length, await read()]).toEqual([3, 404]);
    },
    { nodes: nodesIn({ eu: 5 }), ...optionsWith([]) },
  ));
