import { expect } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import type { RepairProgress } from "../../src/replica/api.ts";
import type { Replica } from "../../src/replica/replica.ts";
import type { StoreImage } from "../../src/storage/memory/store.ts";
import { type ReplicaCluster, valuesOf } from "./cluster.ts";

/** Runs a test in which no node may fail. */
export async function run(cluster: ReplicaCluster, body: () => Promise<void>): Promise<void> {
  await cluster.kernel.run(body);
  expect(cluster.failures).toEqual([]);
}

/** Ends a node, changes its disk, and starts it again. */
export async function restartWith(
  cluster: ReplicaCluster,
  name: string,
  change: (image: StoreImage) => StoreImage,
  how: "stop" | "crash" = "stop",
): Promise<void> {
  const { node, replica } = present(cluster.members.get(name), "it was started");
  if (how === "stop") await replica.stop();
  node.crash();
  node.disk.restore("/data", change(present(node.disk.snapshot("/data"), "it has data")));
  await cluster.start(name);
}

export async function registersAt(cluster: ReplicaCluster, name: string, key: string): Promise<string[]> {
  return valuesOf((await cluster.at(name).read({ bucket: "test", key })).row).registers;
}

/** Runs a repair to its end, once the node's links are up. */
export async function repaired(cluster: ReplicaCluster, replica: Replica): Promise<RepairProgress | null> {
  await cluster.kernel.sleep(2_000);
  replica.repair();
  await cluster.until(() => replica.repairProgress()?.state !== "running", "repaired");
  return replica.repairProgress();
}
