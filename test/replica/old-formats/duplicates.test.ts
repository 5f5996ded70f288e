import { describe, expect, it } from "vitest";
import { encodeElement, type Op, OutOfBounds } from "../../../crdt/index.ts";
import { project } from "../../../src/core/conflicts/projection.ts";
import { del, type ReplicaCluster, write } from "../cluster.ts";
import { afterUpgrade, expire, heal, NODES } from "./upgraded.ts";

// A cluster is upgraded from feature level 2 while its nodes have entries that the others are missing. Those entries
// have no `alike`, and their receipts have the old format (src/replica/old-formats/).
//
// The disks have a record `REQUEST/HISTORY` for each request and history below. All nodes have its first value.
// Then the network was partitioned, and nodes accepted the request with the same idempotency key:
//
//   ap-has-us      eu and us accepted it, and ap has received the entry of us
//   ap-has-none    eu and us accepted it, and ap has neither entry
//   only-eu        only eu has it
//   only-us        only us has it
//
// Also, eu and us each created `oversold` with a stock of 100 for one request, and each sold 60 of it.

const HISTORIES = ["ap-has-us", "ap-has-none", "only-eu", "only-us"] as const;
const idempotencyKey = { id: new Uint8Array(16).fill(1), body: new Uint8Array(8).fill(1) };

const by = (n: number): Op[] => [{ path: [], slot: { op: "increment", by: BigInt(n) } }];

/** Each request, and the value of its record if the request is applied once. */
const REQUESTS: Readonly<Record<string, readonly [ops: Op[], once: unknown]>> = {
  // A counter of 10.
  increment: [by(5), 15],
  // A counter of 10 with a TTL.
  expiring: [by(5), 15],
  // Bounded counters of 100.
  sale: [by(-3), 97],
  delivery: [by(50), 150],
  // No record.
  element: [[{ path: [], slot: { op: "add", elements: [encodeElement("ada")] } }], ["ada"]],
};

const RECORDS = Object.entries(REQUESTS).flatMap(([request, [ops, once]]) =>
  HISTORIES.map((history) => ({ key: `${request}/${history}`, ops, once })),
);

async function valuesAt(cluster: ReplicaCluster, key: string): Promise<unknown[]> {
  const reads = await Promise.all(NODES.map((name) => cluster.at(name).read({ bucket: "test", key })));
  return reads.map(({ row }) => {
    const shown = project(row);
    if (shown?.type === "set") return shown.elements;
    return shown?.type === "counter" ? Number(shown.value) : shown;
  });
}

/** The records in which some node doesn't count the request once, each with its values. */
async function miscounted(cluster: ReplicaCluster): Promise<string[]> {
  const wrong: string[] = [];
  for (const { key, once } of RECORDS) {
    const values = JSON.stringify(await valuesAt(cluster, key));
    if (values !== JSON.stringify([once, once, once])) wrong.push(`${key}: ${values}`);
  }
  return wrong;
}

/** False if the sale is refused. */
async function sellOne(cluster: ReplicaCluster, name: string, key: string): Promise<boolean> {
  try {
    await cluster.at(name).write(write(key, by(-1)));
    return true;
  } catch (error) {
    if (error instanceof OutOfBounds) return false;
    throw error;
  }
}

const MEETINGS = [
  ["eu", "us"],
  ["eu", "ap"],
  ["us", "ap"],
] as const;

describe("a request that was accepted at feature level 2", () => {
  it.each(MEETINGS)("is applied once after the upgrade, if %s and %s meet first", (...first) =>
    afterUpgrade(2, async (cluster) => {
      await heal(cluster, first);
      expect(await miscounted(cluster)).toEqual([]);
    }),
  );

  it.each(MEETINGS)("is applied once if a client retries it at each node before %s and %s meet", (...first) =>
    afterUpgrade(2, async (cluster) => {
      await cluster.kernel.sleep(15_000);
      // A node that is cut off may have too small a share for the sale.
      const retried = RECORDS.filter(({ key }) => !key.startsWith("sale/"));
      for (const name of NODES)
        for (const { key, ops } of retried) await cluster.at(name).write(write(key, ops, { idempotencyKey }));
      await heal(cluster, first);
      expect(await miscounted(cluster)).toEqual([]);
    }),
  );

  it("is recognized by its old receipt, and by its old entry at the other nodes", () =>
    afterUpgrade(2, async (cluster) => {
      await heal(cluster);
      for (const name of NODES)
        for (const { key, ops } of RECORDS) {
          const { isRepeated } = await cluster.at(name).write(write(key, ops, { idempotencyKey }));
          expect([name, key, isRepeated]).toEqual([name, key, true]);
        }
    }));

  it("expires with its record, also if a node has undone its duplicate", () =>
    afterUpgrade(2, async (cluster) => {
      await heal(cluster);
      await expire(cluster);
      for (const history of HISTORIES)
        expect([history, await valuesAt(cluster, `expiring/${history}`)]).toEqual([history, [null, null, null]]);
    }));

  it("leaves exactly the stock that one sale or delivery leaves", () =>
    afterUpgrade(2, async (cluster) => {
      await heal(cluster);
      for (const { key, once } of RECORDS.filter(({ key }) => /^(sale|delivery)\//.test(key))) {
        let sold = 0;
        for (const name of NODES) while (await sellOne(cluster, name, key)) sold += 1;
        expect([key, sold]).toEqual([key, once]);
      }
    }));

  it("lets no node sell more of a stock that it has created twice, and that is oversold", () =>
    afterUpgrade(2, async (cluster) => {
      await heal(cluster);
      // Nodes of level 2 show the same.
      expect(await valuesAt(cluster, "oversold")).toEqual([0, 0, 0]);
      for (const name of NODES) expect(await sellOne(cluster, name, "oversold")).toBe(false);
    }));
});

it("a delete removes a bounded counter of feature level 2, although a sale is concurrent", () =>
  afterUpgrade(2, async (cluster) => {
    const key = "sale/only-eu";
    await heal(cluster);
    for (const other of ["eu", "ap"]) cluster.kernel.cut("us", other);
    expect(await sellOne(cluster, "us", key)).toBe(true);
    await cluster.at("eu").write(del(key));
    await heal(cluster);
    expect(await valuesAt(cluster, key)).toEqual([null, null, null]);
  }));
