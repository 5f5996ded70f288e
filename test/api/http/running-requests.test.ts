import { expect, onTestFinished, test, vi } from "vitest";
import { PageReads } from "../../../src/db/page-reads.ts";
import { GRANTED_REQUESTS, RUNNING_BYTES } from "../../../src/db/request-budget.ts";
import { realNode } from "./real-node.ts";

test("requests that wait are counted, and further ones are refused, except those of operators", async () => {
  const node = await realNode();
  const { account } = node.around.env;
  const statusOf = async (path: string): Promise<number> => (await node.call("GET", path)).status;
  const { promise: isStoreFree, resolve: freeStore } = Promise.withResolvers<void>();
  const slowRead = vi.spyOn(PageReads.prototype, "forRequest").mockImplementation(async (bytes, read) => {
    await isStoreFree;
    return read(bytes);
  });
  onTestFinished(() => slowRead.mockRestore());
  account.claim("overhead").resize(account.freeBytes("requests") - 100 * RUNNING_BYTES);

  const listings = Array.from({ length: GRANTED_REQUESTS + 100 }, () => statusOf("/v1/kv/b"));
  await vi.waitUntil(() => account.freeBytes("requests") === 0);
  const paths = ["/v1/kv/b", "/v1/kv/b/k", "/v1/export?bucket=b", "/metrics"];
  expect(await Promise.all(paths.map(statusOf))).toEqual([503, 503, 503, 200]);

  freeStore();
  expect(new Set(await Promise.all(listings))).toEqual(new Set([200]));
  expect([account.bytesOf("requests"), await statusOf("/v1/kv/b/k")]).toEqual([0, 404]);
});
