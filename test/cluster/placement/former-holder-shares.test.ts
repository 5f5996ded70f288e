import { expect, it } from "vitest";
import { boundedIn, type Held, type Op } from "../../../crdt/index.ts";
import { allShards } from "../../../src/cluster/placement/shard-map.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, heldAt, holdersNow, newestState, nodesIn, setHome, settled, takeSteps } from "../../sim/homes.ts";
import { ops, said } from "../../sim/scenarios/kit.ts";
import { inCluster, startOne } from "../control-plane/clusters.ts";

// A holder that was replaced may have given rights to a share of another holder, which learns of that only when the
// former holder returns. If the receiving share had been merged by then, no node could collect these rights.

const STOCK = { bucket: "b", key: "stock" };

async function sellAfterReplacement(c: SimCluster): Promise<void> {
  await founded(c);
  await setHome(c, "eu", { buckets: ["b"], regions: { eu: 2 }, shards: 1 });
  const shard = present(allShards(newestState(c))[0], "the home has a shard");
  const [seller = "", replaced = ""] = holdersNow(c, shard).holds;
  const replicaAt = (node: string) => present(heldAt(c, node, shard), "it holds the shard").replica;
  const sharesOf = async (node: string, at = node): Promise<Held[]> =>
    boundedIn((await replicaAt(at).read(STOCK)).row).flatMap(({ held }) => held.filter((one) => one.node === node));
  const take = async (by: number): Promise<string> => said(await ops(c, seller, "stock", [{ op: "take", by }]));
  await ops(c, seller, "stock", [{ op: "bound", value: 100, min: 0 }]);
  await c.kernel.sleep(5_000);

  // The seller restarts while the other holder is down, and so begins a second share.
  c.crash(replaced);
  c.crash(seller);
  await startOne(c, seller);
  await c.kernel.sleep(2_000);
  expect(await take(1)).toMatch(/^(409|503)/);
  const second = present((await sharesOf(seller))[1], "it has two shares");

  // The other holder accepts a request for rights just before a network partition, in which it is replaced.
  await startOne(c, replaced);
  await c.until(() => replicaAt(seller).bucketTransfer.selling() !== null, 60_000, "the holders are in contact");
  await c.until(() => heldAt(c, replaced, shard)?.replica.bucketTransfer.selling() != null, 60_000, "it may sell");
  await replicaAt(seller).syncNow();
  await replicaAt(replaced).syncNow();
  for (const other of c.names) if (other !== replaced) c.kernel.cut(replaced, other);
  const give: Op = { path: [], slot: { op: "give", to: second.name, side: "down", least: 10n, wished: 0n } };
  const { dots } = await replicaAt(replaced).write({ ...STOCK, ops: [give], seen: "blind", author: "starling" });
  expect(dots).toHaveLength(1);
  await takeSteps(c, { step: "give-up", shard: shard.number, node: replaced });
  await c.kernel.sleep(30_000);

  c.heal();
  await settled(c, 120_000);
  await c.kernel.sleep(30_000);
  expect(await sharesOf(seller)).toHaveLength(1);
  await c.request(seller, { method: "POST", path: "/cluster/stock/reclaim" });
  expect(await take(100)).toMatch(/^200/);
}

it("shares merge only after a former holder has handed over its writes, so that the whole stock can be sold", () =>
  inCluster(1, sellAfterReplacement, { nodes: nodesIn({ eu: 3 }) }));
