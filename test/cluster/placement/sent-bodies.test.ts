import { expect, it } from "vitest";
import { bufferResponse, decodeResponse, sendResponse } from "../../../src/api/http/forward/tunnel.ts";
import { present } from "../../../src/kernel/assert.ts";
import { UNREAD_BYTES_MAX } from "../../../src/runtime/transport/channels.ts";
import { makeNode, slugOf } from "../../api/http/harness.ts";
import { ChannelPair } from "./channel-pair.ts";

it("a body that breaks off on its way to a holder is its sender's failure, and nothing is written", async () => {
  const node = makeNode(0, { shards: 2 });
  let parts = 0;
  const body = new ReadableStream<Uint8Array>({
    pull: (controller) => (parts++ < 3 ? controller.enqueue(new Uint8Array(8)) : controller.error(new Error("reset"))),
  });
  expect(await slugOf(await node.call("PUT", "/v1/kv/b/k", { body, duplex: "half" }))).toBe("body-incomplete");
  expect([node.replica.log, node.logged]).toEqual([[], []]);
});

it("a holder's response that is too long for one message arrives whole", async () => {
  const pair = new ChannelPair();
  const asking = pair.asking.open("shard");
  asking.send({ isLast: true });
  await pair.pass();
  const body = Buffer.alloc(UNREAD_BYTES_MAX + 2 ** 20 + 1, "history");
  const sending = sendResponse(present(pair.taken[0], "the holder's channel"), { status: 200, headers: {}, body });
  const receiving = asking.next().then((first) => bufferResponse(decodeResponse(asking, first)));
  while (!asking.isEnded) await pair.pass();
  const [response] = await Promise.all([receiving, sending]);
  expect([response.status, body.equals(response.body as Uint8Array)]).toEqual([200, true]);
});
