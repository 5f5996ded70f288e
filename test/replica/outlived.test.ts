import { expect, test } from "vitest";
import type { Op } from "../../crdt/index.ts";
import type { ClientWrite } from "../../src/replica/api.ts";
import { del, ReplicaCluster, write } from "./cluster.ts";

// eu and us accept one request during a network partition. Then a writer that has seen only the duplicate of us deletes
// the record, or gives it a TTL. old-formats/expiries.test.ts has the TTLs that levels below 6 have stored.

const NODES = ["eu", "us", "ap"] as const;
const KEY = { bucket: "test", key: "k" };
const MARK = { id: new Uint8Array(16), body: new Uint8Array(8) };

const count = (by: number, field = "n"): Op => ({ path: [field], slot: { op: "increment", by: BigInt(by) } });
const RESET: Op = { path: ["n"], slot: { op: "reset" } };
const STOCK: Op = { path: ["n"], slot: { op: "bound", value: 30n, min: 0n, max: null } };
const WITH_TTL = write("k", [count(1, "other")], { life: { ttlMs: 60_000 } });

const REQUESTS: Readonly<Record<string, readonly [first: Op, ...repeated: Op[]]>> = {
  increment: [count(10), count(3)],
  reset: [count(10), RESET],
  "reset and increment": [count(10), RESET, count(3)],
  take: [STOCK, count(-1)],
  "give back": [STOCK, count(2)],
};

type Removal = (cluster: ReplicaCluster, heal: () => Promise<void>) => Promise<unknown>;

function afterHeal(
  seenOf: (read: Awaited<ReturnType<typeof readAt>>) => ClientWrite["seen"],
  request: ClientWrite = del("k"),
): Removal {
  return async (cluster, heal) => {
    const seen = seenOf(await readAt(cluster, "us"));
    await heal();
    await cluster.at("us").write({ ...request, seen });
  };
}

const REMOVALS: Readonly<Record<string, Removal>> = {
  "a delete in the cut": (cluster) => cluster.at("us").write(del("k")),
  "a later delete with a context": afterHeal(({ row }) => ({ dots: [...row.cells.values()].map(({ dot }) => dot) })),
  "a later delete with a vector": afterHeal(({ contextVector }) => ({ vector: contextVector.copy() })),
  "a TTL": (cluster) => cluster.at("us").write(WITH_TTL),
  "a later TTL with a context": afterHeal(
    ({ row }) => ({ dots: [...row.cells.values()].map(({ dot }) => dot) }),
    WITH_TTL,
  ),
  "a later TTL with a vector": afterHeal(({ contextVector }) => ({ vector: contextVector.copy() }), WITH_TTL),
};

const readAt = (cluster: ReplicaCluster, name: string) => cluster.at(name).read(KEY);

/** Returns the fields that are left at each node.
 *  @param news what eu writes in the cut before the request */
async function fieldsLeft(request: string, removal: string, news?: Op): Promise<string[][]> {
  const [first, ...repeated] = REQUESTS[request] ?? [];
  const cluster = new ReplicaCluster(8, NODES);
  cluster.tuning = { layout: { partitionBits: 1, leafBits: 2 } };
  const heal = async (): Promise<void> => {
    cluster.kernel.heal();
    await cluster.converged();
  };
  const left = await cluster.kernel.run(async () => {
    await cluster.startAll();
    await cluster.at("eu").write(write("k", [first as Op]));
    await cluster.kernel.sleep(10_000);
    for (const other of ["us", "ap"]) cluster.kernel.cut("eu", other);
    if (news) await cluster.at("eu").write(write("k", [news]));
    for (const name of ["eu", "us"]) await cluster.at(name).write(write("k", repeated, { idempotencyKey: MARK }));
    await REMOVALS[removal]?.(cluster, heal);
    await heal();
    await cluster.kernel.sleep(90_000);
    const reads = await Promise.all(NODES.map((name) => readAt(cluster, name)));
    return reads.map(({ row }) => [...new Set([...row.cells.values()].map(({ path }) => path.join()))].sort());
  });
  expect(cluster.failures).toEqual([]);
  return left;
}

const CASES = Object.keys(REQUESTS).flatMap((request) =>
  Object.keys(REMOVALS).map((removal) => [request, removal] as const),
);

test.each(CASES)("a repeated %s doesn't outlive %s", async (request, removal) => {
  expect(await fieldsLeft(request, removal)).toEqual([[], [], []]);
});

const DELETES = Object.keys(REMOVALS).filter((removal) => removal.includes("delete"));

test.each(DELETES)("an unseen count before a repeated increment outlives %s", async (removal) => {
  expect(await fieldsLeft("increment", removal, count(-2))).toEqual([["n"], ["n"], ["n"]]);
});

// A TTL applies to concurrent operations, and a delete removes a bounded counter as a whole.
test.each(
  CASES.filter(([request, removal]) =>
    request === "increment" ? !DELETES.includes(removal) : !request.startsWith("reset"),
  ),
)("an unseen count before a repeated %s doesn't outlive %s", async (request, removal) => {
  expect(await fieldsLeft(request, removal, count(-2))).toEqual([[], [], []]);
});

test.each(Object.keys(REMOVALS))("an unseen field outlives a delete, but no TTL: %s", async (removal) => {
  const left = DELETES.includes(removal) ? ["news"] : [];
  expect(await fieldsLeft("increment", removal, count(1, "news"))).toEqual([left, left, left]);
});
