import { createEncoder, toUint8Array, writeVarString, writeVarUint } from "lib0/encoding";
import { expect, test } from "vitest";
import { serveHocuspocus } from "../../../src/api/editors/hocuspocus.ts";
import { Hub } from "../../../src/replica/documents/hub.ts";
import type { MessageSocket } from "../../../src/runtime/env/env.ts";
import { makeNode } from "../http/harness.ts";
import { socketMemory } from "./socket-memory.ts";

test("one connection may open so many documents, and the next is denied alone", async () => {
  const { deps, replica, env } = makeNode();
  const hub = new Hub({ documents: deps.documents, replica, clock: env.clock, documentsMax: 2 });
  let say: (message: Uint8Array) => void = () => {};
  const heard: string[] = [];
  const closed: string[] = [];
  const socket: MessageSocket = {
    open: ({ onMessage }) => {
      say = onMessage;
    },
    send: (message) => void heard.push(Buffer.from(message).toString("latin1")),
    queuedBytes: 0,
    close: (_, reason) => void closed.push(reason),
  };
  const options = {
    keyOf: (key: string) => ({ bucket: "notes", key }),
    authorize: () => ({ editor: { author: "ann" }, mayWrite: true }),
  };
  serveHocuspocus(hub, options, socket, socketMemory());
  for (const name of ["a", "b", "c"]) {
    const out = createEncoder();
    writeVarString(out, name);
    for (const part of [2, 0]) writeVarUint(out, part);
    writeVarString(out, "no token");
    say(toUint8Array(out));
  }
  await expect.poll(() => heard.filter((one) => /at most 2 documents/.test(one)).map((one) => one[1])).toEqual(["c"]);
  expect(heard.filter((one) => /read-write/.test(one)).map((one) => one[1])).toEqual(["a", "b"]);
  expect(closed).toEqual([]);
});

test("a node lets clients have a hundred documents open for each that may be in memory", async () => {
  const { documents } = makeNode(0, { limits: { openDocuments: 1 } }).deps;
  const open = async (n: number): Promise<() => void> => {
    const room = await documents.open({ bucket: "notes", key: `${n}` }, "yjs");
    return room.join({ onUpdate: () => {}, onClosed: () => {} });
  };
  const leaves = await Promise.all(Array.from({ length: 100 }, (_, n) => open(n)));
  await expect(open(100)).rejects.toMatchObject({ slug: "overloaded" });
  leaves[0]?.();
  await open(100);
});
