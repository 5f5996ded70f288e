import { expect, it } from "vitest";
import { seededRng } from "../../src/kernel/rng.ts";
import { LAYOUT } from "../../src/replica/replica.ts";
import { Violations } from "./checkers/history.ts";
import { SimCluster } from "./cluster.ts";
import { DiskTrouble } from "./disk-faults.ts";
import { Replicas } from "./replicas.ts";
import { allReady, ops } from "./scenarios/kit.ts";

// The simulator causes only damage that a node can heal without an operator.

it.each([true, false])("a damaged image is put back only if another node has its writes (%s)", async (isKept) => {
  const replicas = new Replicas(() => cluster, new Violations(), { layout: LAYOUT, home: null });
  const cluster = new SimCluster({ seed: 1, observer: replicas.everywhere.ledger, tuning: () => ({ layout: LAYOUT }) });
  const disks = new DiskTrouble(cluster, replicas, seededRng(1));
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    for (const name of ["eu", "us"]) disks.takeImages(name);
    await ops(cluster, "ap", "visits", [{ op: "increment" }], "?w=all");
    expect(disks.damage("ap")).toBe(true);
    disks.takeImages("ap");
    await allReady(cluster);
    await cluster.replica("ap").read({ bucket: "b", key: "visits" }); // heals the row
    await cluster.converged();
    if (!isKept) for (const name of ["eu", "us"]) expect(disks.rollBack(name)).toBe(true);
    expect(disks.rollBack("ap")).toBe(isKept);
  });
});
