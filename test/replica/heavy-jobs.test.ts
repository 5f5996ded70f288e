import { expect, it, vi } from "vitest";
import { decodeEntry, type Entry, encodeElement } from "../../crdt/index.ts";
import { requestWeightMax } from "../../src/db/request-limits.ts";
import { AMPLE_MEMORY_BYTES, memorySizes } from "../../src/kernel/memory-sizes.ts";
import type { ClientWrite } from "../../src/replica/types/records.ts";
import type { Pipeline } from "../../src/replica/write/pipeline.ts";
import { withPipeline } from "./with-pipeline.ts";

const CELLS = 100;
/** Has room for three of the sets. */
const HEAP_BYTES = (3.5 * CELLS * 380) / 0.18;
const KEYS = Array.from({ length: 10 }, (_, n) => `s${n}`);

function add(key: string, from: number, count = 1): ClientWrite {
  const elements = Array.from({ length: count }, (_, n) => encodeElement(from + n));
  return { bucket: "b", key, ops: [{ path: [], slot: { op: "add", elements } }], seen: "blind", author: "a" };
}

/** Records what is committed from now on. */
function watch(pipeline: Pipeline): { readonly rowCounts: number[]; readonly entries: Entry[] } {
  const seen = { rowCounts: [] as number[], entries: [] as Entry[] };
  const commit = pipeline.commit.bind(pipeline);
  vi.spyOn(pipeline, "commit").mockImplementation((batch, more) => {
    seen.rowCounts.push(batch.rows.size);
    seen.entries.push(...batch.log.map(({ body }) => decodeEntry(body)));
    return commit(batch, more);
  });
  return seen;
}

it("a node and its peer keep the rows of each transaction within their memory", async () => {
  let log: Entry[] = [];
  const write = async (pipeline: Pipeline): Promise<void> => {
    const { rowCounts, entries } = watch(pipeline);
    for (const key of KEYS) await pipeline.write([add(key, 0, CELLS)]);
    const plain = await pipeline.write(KEYS.map((key) => add(key, 1_000)));
    expect(plain.map((result) => result instanceof Error || result.row.cells.size)).toEqual(KEYS.map(() => CELLS + 1));
    await Promise.all(KEYS.map((key) => pipeline.write([add(key, 1_001)])));
    const atomic = (keys: string[], element: number) =>
      pipeline.write(
        keys.map((key) => add(key, element)),
        true,
      );
    expect((await atomic(KEYS.slice(0, 4), 2_000))[0]).toMatchObject({ slug: "body-too-large" });
    await Promise.all(
      [KEYS.slice(0, 3), KEYS.slice(3, 6), KEYS.slice(6, 9), KEYS.slice(9)].map((keys) => atomic(keys, 1_002)),
    );
    expect(Math.max(...rowCounts)).toBe(3);
    log = entries;
  };
  await withPipeline(write, undefined, HEAP_BYTES);
  const receive = async (pipeline: Pipeline, failures: string[]): Promise<void> => {
    await pipeline.receive(log.slice(0, KEYS.length));
    const { rowCounts } = watch(pipeline);
    await pipeline.receive(log.slice(KEYS.length));
    expect(Math.max(...rowCounts)).toBe(3);
    for (const key of KEYS) expect((await pipeline.rows.read({ bucket: "b", key }))?.cells.size).toBe(CELLS + 3);
    expect(failures).toEqual([]);
  };
  await withPipeline(receive, undefined, HEAP_BYTES);
});

it("the limit of one request grows with the heap", () => {
  const limits = { bodyBytes: 16 * 2 ** 20 };
  expect(requestWeightMax(limits, memorySizes(AMPLE_MEMORY_BYTES, 352 * 2 ** 20))).toBe(128 * 2 ** 20);
  expect(requestWeightMax(limits, memorySizes(AMPLE_MEMORY_BYTES, 4 * 2 ** 30))).toBeGreaterThan(2 ** 30);
});
