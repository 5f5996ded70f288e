import { expect, it, vi } from "vitest";
import { readIntactJournal } from "../../src/replica/rows/intact-journal.ts";
import type { Env } from "../../src/runtime/env/env.ts";
import type { Store } from "../../src/storage/store.ts";

it("skips and logs damaged records, and fills the page with older ones", async () => {
  const damaged = [7, 6, 5, 3];
  const all = [7, 6, 5, 4, 3, 2, 1].map((seq) => {
    return { seq, bucket: "b", key: "k", atMs: seq, body: damaged.includes(seq) ? null : Uint8Array.of(seq) };
  });
  const readJournal: Store["readJournal"] = async ({ beforeSeq = 8, limit }) =>
    all.filter(({ seq }) => seq < beforeSeq).slice(0, limit);
  const warn = vi.fn();
  const seqsOf = async (filter: Parameters<Store["readJournal"]>[0]): Promise<number[]> =>
    Array.fromAsync(readIntactJournal({ readJournal }, { warn } as unknown as Env["log"], filter), ({ seq }) => seq);
  expect(await seqsOf({ limit: 2 })).toEqual([4, 2]);
  expect(warn.mock.calls).toEqual(damaged.map((seq) => ["journal.damaged", { seq, bucket: "b" }]));
  expect(await seqsOf({ limit: 2, beforeSeq: 2 })).toEqual([1]);
});
