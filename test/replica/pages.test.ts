import { expect, it } from "vitest";
import type { Page } from "../../src/replica/api.ts";
import type { RowKey } from "../../src/storage/store.ts";
import { put, ReplicaCluster } from "./cluster.ts";

const KEYS = 12;
const VALUE = "v".repeat(100_000);
const RANGE = { limit: 100, maxBytes: 350_000 };

/** How many rows each page has, from the first to the last. */
async function pageSizes(read: (after: RowKey | null) => Promise<Page>): Promise<number[]> {
  const sizes: number[] = [];
  let after: RowKey | null = null;
  do {
    const page: Page = await read(after);
    sizes.push(page.rows.length);
    after = page.next;
  } while (after !== null);
  return sizes;
}

it("pages of rows, and of conflicts, end with the row that fills them, and the last says that it is", async () => {
  const cluster = new ReplicaCluster(1, ["eu"]);
  await cluster.kernel.run(async () => {
    const { replica } = await cluster.start("eu");
    for (let i = 0; i < KEYS; i++) await replica.write(put(`k${i}`, VALUE));
    const scan = (after: RowKey | null) =>
      replica.scan({ ...RANGE, bucket: "test", prefix: "", ...(after && { after: after.key }) });
    expect(await pageSizes(scan)).toEqual([4, 4, 4]);
    for (let i = 0; i < KEYS; i++) await replica.write(put(`k${i}`, `${VALUE}2`, { seen: { dots: [] } }));
    const conflicts = (after: RowKey | null) =>
      replica.conflicts({ ...RANGE, order: "key", tags: [], ...(after && { after: { openedMs: 0, ...after } }) });
    expect(await pageSizes(conflicts)).toEqual([2, 2, 2, 2, 2, 2]);
  });
});
