import { Encoder } from "cbor-x";
import { createEncoder, toUint8Array, writeVarString, writeVarUint } from "lib0/encoding";
import { expect, it } from "vitest";
import { decodeCbor, encodeCbor } from "../../../src/api/editors/cbor.ts";
import { type HocuspocusOptions, serveHocuspocus } from "../../../src/api/editors/hocuspocus.ts";
import { inOrder } from "../../../src/api/editors/queue.ts";
import type { Hub } from "../../../src/db/api.ts";
import type { Engine, OpenDocument } from "../../../src/replica/documents/engine.ts";
import { LARGE_BYTES, withOffload } from "../../../src/replica/documents/offload.ts";
import { yjs } from "../../../src/replica/documents/yjs.ts";
import type { MessageSocket } from "../../../src/runtime/env/env.ts";
import { sha256 } from "../../../src/runtime/env/real/env.ts";
import { socketMemory } from "./socket-memory.ts";

// The limits on editors' messages that one message of test/e2e/costliest-input doesn't reach.

class FakeSocket implements MessageSocket {
  readonly queuedBytes = 0;
  readonly sent: string[] = [];
  closed: string | null = null;
  receive: (message: Uint8Array) => void = () => {};

  open({ onMessage }: Parameters<MessageSocket["open"]>[0]): void {
    this.receive = onMessage;
  }

  send(message: Uint8Array): void {
    this.sent.push(Buffer.from(message).toString());
  }

  close(_: number, reason: string): void {
    this.closed = reason;
  }
}

it("empty messages count towards what may wait", () => {
  const socket = new FakeSocket();
  inOrder(socket, socketMemory(), { take: () => new Promise(() => {}), failed() {}, end() {} });
  for (let count = 0; count < 140_000 && !socket.closed; count++) socket.receive(new Uint8Array(0));
  expect(socket.closed).toBe("wait for answers");
});

it("Hocuspocus denies a document to a session with a very long id", async () => {
  const [socket, out] = [new FakeSocket(), createEncoder()];
  const options = { keyOf: (key: string) => ({ bucket: "b", key }) } as HocuspocusOptions;
  serveHocuspocus({ mayOpenAfter() {} } as unknown as Hub, options, socket, socketMemory());
  writeVarString(out, `name\0${"s".repeat(1_025)}`);
  for (const number of [2, 0]) writeVarUint(out, number);
  socket.receive(toUint8Array(out));
  await expect.poll(() => socket.sent.length).toBe(1);
  expect(socket.sent).toEqual([expect.stringContaining("the id of a session has at most 1024 characters")]);
});

it("CBOR may have all that automerge-repo's encoder writes, but no references to values", () => {
  const value = { at: new Date(5), map: new Map([[1, -1.5]]), set: new Set(["é"]), count: 2 ** 40, list: [null, true] };
  expect(decodeCbor(encodeCbor(value))).toEqual(value);
  // The bytes of a string are no values, even if they look like tags.
  expect(decodeCbor(encodeCbor(new Uint8Array(100_000).fill(0xc2)))).toHaveLength(100_000);
  const twice = new Encoder({ structuredClone: true, useRecords: false }).encode([value.list, value.list]);
  expect(() => decodeCbor(twice)).toThrow("CBOR tag 28");
});

it.each<[string, (doc: OpenDocument, length: number) => Promise<unknown>]>([
  ["a reader's update", (doc, length) => doc.has(new Uint8Array(length))],
  ["a text", (doc, length) => doc.rewrite("t".repeat(length), { sha256: (bytes) => bytes })],
])("%s that is large goes to the worker thread, even if the document is small", async (_, send) => {
  const engine = (name: string): Engine => {
    const doc = {
      has: async () => name,
      rewrite: async () => name,
      encode: async () => null,
      heapBytes: () => 0,
      close() {},
    };
    return { open: async () => doc } as unknown as Engine;
  };
  const doc = await withOffload(engine("main"), engine("worker"), {
    bytes: 0,
    bytesMax: Number.POSITIVE_INFINITY,
  }).open([]);
  expect([await send(doc, LARGE_BYTES), await send(doc, LARGE_BYTES + 1)]).toEqual(["main", "worker"]);
});

it("documents give their heap back when they are closed, or move because the heap is full", async () => {
  const heap = { bytes: 0, bytesMax: 20_000 };
  const engine = withOffload(yjs, yjs, heap);
  const [closed, moved] = [await engine.open([]), await engine.open([])];
  await closed.rewrite("text", { sha256 }).then((update) => update && closed.apply(update));
  expect(heap.bytes).toBeGreaterThan(0);
  closed.close();
  for (const text of ["a".repeat(10_000), "b"]) {
    expect(heap.bytes > heap.bytesMax).toBe(text === "b");
    await moved.rewrite(text, { sha256 }).then((update) => update && moved.apply(update));
  }
  expect([heap.bytes, await moved.text()]).toEqual([0, "b"]);
});
