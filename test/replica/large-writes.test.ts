import { expect, it } from "vitest";
import type { Entry, Op } from "../../crdt/index.ts";
import { encodeElement, MAX_ADDS, MAX_DEPTH } from "../../crdt/index.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { MIB } from "./cluster.ts";
import { withPipeline } from "./with-pipeline.ts";

// What is acknowledged must fit what peers take: they would refuse it for ever, and all that comes after it.

const KEY = { bucket: "b", key: "large" };
const elements = (count: number) => Array.from({ length: count }, (_, i) => encodeElement(i));
const increment = (path: readonly string[]): Op => ({ path, slot: { op: "increment", by: 1n } });

async function written(ops: readonly Op[]): Promise<unknown> {
  let outcome: unknown;
  await withPipeline(async (pipeline) => {
    [outcome] = await pipeline.write([{ ...KEY, ops, seen: "blind", author: "a" }]);
  });
  return outcome;
}

it("a write adds as many dots as an entry may, over all its operations", async () => {
  const add = (count: number): Op => ({ path: ["tags"], slot: { op: "add", elements: elements(count) } });
  expect(await written([add(MAX_ADDS - 1), increment(["n"])])).toMatchObject({ entry: { adds: { length: MAX_ADDS } } });
  expect(await written([add(MAX_ADDS), increment(["n"])])).toMatchObject({ slug: "too-many-ops" });
});

it("a short request that names a long path many times is as large as what it becomes", async () => {
  const path = Array.from({ length: MAX_DEPTH - 1 }, () => "x".repeat(1_024));
  const ops = Array.from({ length: 1_000 }, (_, i) => increment([...path, `${i}`]));
  expect(await written(ops)).toMatchObject({ slug: "row-too-large" });
});

it("a record that siblings made large is replaced by no more than a frame takes", async () => {
  const bytes = new Uint8Array(MIB);
  const content = { kind: "register", contentType: "text/plain", bytes } as const;
  const stamp = { hlc: { ms: 1, counter: 0 }, author: "a", suspect: false };
  const actor = makeActorId(parseNodeId("us"), 1, 1);
  const entry = (n: number): Entry => ({
    actor,
    first: n + 1,
    ...KEY,
    removes: [],
    stamp,
    adds: [{ path: [`${n}`], content }],
  });
  const replace = (count: number): Op[] => [
    { path: [], removeAll: true },
    ...Array.from({ length: count }, (_, n): Op => ({ path: [`${n}`], slot: { op: "assign", ...content } })),
  ];
  await withPipeline(async (pipeline) => {
    for (let n = 0; n < 18; n++) await pipeline.receive([entry(n)]);
    const write = async (count: number) =>
      (await pipeline.write([{ ...KEY, ops: replace(count), seen: "blind", author: "a" }]))[0];
    expect(await write(16)).toMatchObject({ slug: "write-too-large" });
    expect(await write(14)).toMatchObject({ entry: { adds: { length: 14 } } });
  });
});
