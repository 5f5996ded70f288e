import { describe, expect, it } from "vitest";
import { type Entry, encodeElement, type Row, withoutDuplicates } from "../../crdt/index.ts";
import { present } from "../../src/kernel/assert.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { isReceipt } from "../../src/replica/idempotency/receipts.ts";
import type { BulkSource } from "../../src/replica/sync/host.ts";
import type { RowsResponse } from "../../src/replica/sync/messages.ts";
import type { Link } from "../../src/runtime/transport/link.ts";
import { damageRow, type StoreImage } from "../../src/storage/memory/store.ts";
import { ReplicaCluster, valuesOf, write } from "./cluster.ts";
import { restartWith, run } from "./damaging.ts";
import { withPipeline } from "./with-pipeline.ts";

// Several nodes accept one request. A disk loses the first duplicate, and the second arrives before the leaf has healed.
// The missing duplicate then looks removed, which hides the value. Healing must correct that (I5, I14).

const KEY = { bucket: "test", key: "members" };
const REQUEST = { id: new Uint8Array(16), body: new Uint8Array(8) };
const ANN = encodeElement("ann");

function duplicateAt(node: string): Entry {
  return {
    ...KEY,
    actor: makeActorId(parseNodeId(node), 1, 1),
    first: 1,
    adds: [{ path: [], content: { kind: "element", element: ANN } }],
    removes: [],
    stamp: { hlc: { ms: 1, counter: 0 }, author: "a", suspect: false },
    request: REQUEST,
  };
}

function removalOf({ actor, first, stamp }: Entry): Entry {
  return { ...KEY, actor, first: first + 1, adds: [], removes: [{ actor, seq: first }], stamp };
}

const [FIRST, SECOND, THIRD] = [duplicateAt("us"), duplicateAt("ap"), duplicateAt("sa")];

const elementsOf = (row: Row): unknown[] => valuesOf(withoutDuplicates(row)).elements;

/** The disk of a node that has applied these entries, and its response to a request for the record's leaf. */
async function nodeWith(entries: readonly Entry[]): Promise<{ image: StoreImage; response: RowsResponse }> {
  let node: { image: StoreImage; response: RowsResponse } | undefined;
  await withPipeline(async (pipeline, _, { repair, image }) => {
    await pipeline.receive(entries);
    const { partition, leaf } = pipeline.place(KEY);
    node = { response: await repair.answerRows({ partition, leaves: [leaf] }), image: image() };
  });
  return present(node, "the node ran");
}

/** A node loses the row with FIRST, applies the `later` entries, and heals from a peer's response.
 *  @param how with "remove", the node notices the damage only after it has applied the entries */
async function healedElements(
  how: "flip" | "remove",
  later: readonly Entry[],
  response: RowsResponse,
): Promise<unknown[]> {
  const link = { request: async () => response } as unknown as Link;
  const peer: BulkSource = { node: parseNodeId("us"), bulk: async () => link };
  const damaged = damageRow((await nodeWith([FIRST])).image, KEY.bucket, KEY.key, how);
  let row: Row | null = null;
  await withPipeline(async (pipeline, failures, { repair }) => {
    const { partition, leaf } = pipeline.place(KEY);
    if (how === "flip") expect(await repair.scrub(partition)).toEqual([leaf]);
    await pipeline.receive(later);
    expect(await repair.compareLeaves(peer, partition, [leaf])).toBe(1);
    row = await pipeline.rows.read(KEY);
    expect(failures).toEqual([]);
  }, damaged);
  return elementsOf(present<Row>(row, "the row has healed"));
}

describe("a duplicate that arrives while another is lost", () => {
  it.each(["flip", "remove"] as const)("is visible after a repair from a peer that has both (%s)", async (how) => {
    expect(await healedElements(how, [SECOND], (await nodeWith([FIRST, SECOND])).response)).toEqual(["ann"]);
  });

  it("is visible after a repair from a peer that has only the lost duplicate", async () => {
    expect(await healedElements("flip", [SECOND], (await nodeWith([FIRST])).response)).toEqual(["ann"]);
  });

  it("is visible after a repair from a peer whose receipts have expired", async () => {
    const { response } = await nodeWith([FIRST, SECOND]);
    const rows = response.rows.filter((row) => !isReceipt(row));
    expect(await healedElements("flip", [SECOND], { ...response, rows })).toEqual(["ann"]);
  });

  const later = [SECOND, THIRD, removalOf(THIRD)];
  it.each([0, 1, 2, 3])("stays hidden if a third was removed, and the peer has %i later entries", async (count) => {
    const { response } = await nodeWith([FIRST, ...later.slice(0, count)]);
    expect(await healedElements("flip", later, response)).toEqual([]);
  });
});

it("a duplicate that arrived after the loss of another is visible once a snapshot has healed its leaf", async () => {
  const cluster = new ReplicaCluster(1, ["eu", "us", "ap"], { historyMs: 2_000 });
  cluster.tuning = { layout: { partitionBits: 0, leafBits: 0 } };
  const add = write(KEY.key, [{ path: [], slot: { op: "add", elements: [ANN] } }], { idempotencyKey: REQUEST });
  const nodeOf = (name: string) => present(cluster.members.get(name), "it was started").node;
  const logOf = (name: string) => present(nodeOf(name).disk.snapshot("/data"), "it has data").log;
  const hasEntryOf = (name: string) => () => logOf("ap").some(({ actor }) => actor.startsWith(`${name}@`));
  await run(cluster, async () => {
    await cluster.startAll();
    await cluster.converged();
    for (const other of ["eu", "ap"]) cluster.kernel.cut("us", other);
    for (const name of ["eu", "us"]) await cluster.at(name).write(add);
    await cluster.until(hasEntryOf("eu"), "the first duplicate at ap");
    await restartWith(cluster, "ap", (image) => damageRow(image, KEY.bucket, KEY.key, "remove"));
    cluster.kernel.heal();
    cluster.kernel.cut("eu", "ap");
    await cluster.until(hasEntryOf("us"), "the second duplicate at ap");
    expect(elementsOf((await cluster.at("ap").read(KEY)).row)).toEqual([]);
    nodeOf("ap").crash();
    cluster.kernel.heal();
    await cluster.at("eu").write({ ...add, key: "another" });
    await cluster.converged();
    await cluster.until(() => logOf("eu").length + logOf("us").length === 0, "truncated logs");
    await cluster.start("ap");
    await cluster.converged();
    expect(elementsOf((await cluster.at("ap").read(KEY)).row)).toEqual(["ann"]);
  });
});
