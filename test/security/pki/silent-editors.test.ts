import { expect, test } from "vitest";
import type { MessageSocket } from "../../../src/runtime/env/env.ts";
import { makeNode } from "../../api/http/harness.ts";

test("an editor's connection ends soon that never says whose it is", async () => {
  const node = makeNode(0, { config: { clients: "tokens" } });
  const headers = new Headers({ host: "127.0.0.1:7001" });
  const answer = await node.app.sockets({
    method: "GET",
    target: "/v1/hocuspocus/notes",
    headers,
    body: new Uint8Array(),
  });
  const closed: string[] = [];
  const socket: MessageSocket = {
    open: () => {},
    send: () => {},
    queuedBytes: 0,
    close: (_, reason) => void closed.push(reason),
  };
  if (typeof answer === "function") answer(socket);
  node.advance(5_000);
  expect(closed).toEqual([]);
  node.advance(5_000);
  expect(closed).toEqual(["no token came in time: connect again"]);
});
