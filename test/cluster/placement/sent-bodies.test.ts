import { expect, it } from "vitest";
import { makeNode, slugOf } from "../../api/http/harness.ts";

it("a body that breaks off on its way to a holder is its sender's failure, and nothing is written", async () => {
  const node = makeNode(0, { shards: 2 });
  let parts = 0;
  const body = new ReadableStream<Uint8Array>({
    pull: (controller) => (parts++ < 3 ? controller.enqueue(new Uint8Array(8)) : controller.error(new Error("reset"))),
  });
  expect(await slugOf(await node.call("PUT", "/v1/kv/b/k", { body, duplex: "half" }))).toBe("body-incomplete");
  expect([node.replica.log, node.logged]).toEqual([[], []]);
});
