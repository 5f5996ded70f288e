import { expect, it } from "vitest";
import type { Cell, Op } from "../../crdt/index.ts";
import { closeRow, dotKey, encodeElement } from "../../crdt/index.ts";
import { present } from "../../src/kernel/assert.ts";
import { rowId } from "../../src/replica/rows/row-ids.ts";
import type { Pipeline } from "../../src/replica/write/pipeline.ts";
import { withPipeline } from "./with-pipeline.ts";

const KEY = { bucket: "b", key: "large" };

const add = (from: number, count: number): Op => {
  const elements = Array.from({ length: count }, (_, i) => encodeElement(from + i));
  return { path: [], slot: { op: "add", elements } };
};

async function write(pipeline: Pipeline, op: Op): Promise<void> {
  const [result] = await pipeline.write([{ ...KEY, ops: [op], seen: "blind", author: "a" }]);
  if (result instanceof Error) throw result;
}

/** Adds elements to a set of this size, one by one. Returns for each write how often the code looked at a value that was there. */
async function looksOf(size: number): Promise<number[]> {
  const looks: number[] = [];
  await withPipeline(async (pipeline) => {
    await write(pipeline, add(0, size));
    const cached = present(pipeline.rows.cached(rowId(KEY)), "it was just written");
    let looked = 0;
    const counting = (cell: Cell): Cell => ({
      ...cell,
      get content() {
        looked += 1;
        return cell.content;
      },
    });
    const cells = [...cached.row.cells.values()].map(counting);
    const row = closeRow({ cells: new Map(cells.map((cell) => [dotKey(cell.dot), cell])), stubs: new Map() });
    pipeline.rows.cache.put(rowId(KEY), { ...cached, row });
    for (let n = 0; n < 5; n++) {
      looked = 0;
      await write(pipeline, add(size + n, 1));
      looks.push(looked);
    }
  });
  return looks;
}

it("an element more costs as many looks at a set's values in a large set as in one that is twenty times smaller", async () => {
  // The first write looks at all values once.
  const [, ...small] = await looksOf(3_000);
  const [, ...large] = await looksOf(60_000);
  expect(Math.max(...small)).toBeGreaterThan(0);
  expect(Math.max(...large)).toBeLessThan(2 * Math.max(...small));
});

it("an element more costs looks at few values of a set of 500", async () => {
  const [, ...looks] = await looksOf(500);
  // Each of about ten summaries reads the one block that has changed.
  expect(Math.max(...looks)).toBeLessThan(1_000);
});

it("stores only the changes of a set of more than 64 elements", async () => {
  await withPipeline(async (pipeline, _, { image }) => {
    const buckets = (): string[] => [...image().rows.values()].map(({ bucket }) => bucket);
    await write(pipeline, add(0, 64));
    await write(pipeline, add(64, 1));
    expect(buckets()).toEqual(["b"]);
    await write(pipeline, add(65, 1));
    expect(buckets()).toEqual(["b", "$changes"]);
  });
});
