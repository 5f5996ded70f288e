import { createEncoder, toUint8Array, writeVarString, writeVarUint } from "lib0/encoding";
import { expect, it } from "vitest";
import * as Y from "yjs";
import { serveHocuspocus } from "../../../src/api/editors/hocuspocus.ts";
import { inOrder } from "../../../src/api/editors/queue.ts";
import { Documents } from "../../../src/replica/documents/documents.ts";
import { Hub } from "../../../src/replica/documents/hub.ts";
import { yjs } from "../../../src/replica/documents/yjs.ts";
import type { MessageSocket } from "../../../src/runtime/env/env.ts";
import { MemoryAccount } from "../../../src/runtime/env/memory-account.ts";
import { makeNode } from "../http/harness.ts";
import { makeTestEnv } from "../http/test-env.ts";
import { socketMemory } from "./socket-memory.ts";

const KIB = 2 ** 10;
const ANN = { author: "ann" };

/** A client that reads nothing until `read` is called. */
class Socket implements MessageSocket {
  unread: Uint8Array[] = [];
  closed: string | null = null;
  receive: (message: Uint8Array) => void = () => {};
  leave: () => void = () => {};

  get queuedBytes(): number {
    return this.unread.reduce((sum, { length }) => sum + length, 0);
  }

  open({ onMessage, onClose }: Parameters<MessageSocket["open"]>[0]): void {
    [this.receive, this.leave] = [onMessage, onClose];
  }

  send(message: Uint8Array): void {
    this.unread.push(message);
  }

  close(code: number, reason: string): void {
    this.closed = `${code} ${reason}`;
  }
}

/** A node whose documents and editors may take 2 MiB. */
function smallNode() {
  const { replica, config } = makeNode(0, { limits: { valueBytes: 2 ** 20, rowBytes: 2 ** 22 } });
  const time = makeTestEnv();
  const account = new MemoryAccount({ accountBytes: 3_072 * KIB, reserveBytes: 0 });
  const { timers, clock } = time.env;
  const documents = new Documents({ replica, timers, account, limits: config.limits });
  const used = (): number => account.usage().reduce((sum, { bytes }) => sum + bytes, 0);
  const hub = new Hub({ documents, replica, clock });
  return { documents, hub, account, time, used, sockets: socketMemory({ account, timers }) };
}

function updateOf(text: string): Uint8Array {
  const doc = new Y.Doc();
  doc.getText("t").insert(0, text);
  return Y.encodeStateAsUpdate(doc);
}

it("idle documents are unloaded when memory is short, and keep their content and their editors", async () => {
  const { documents, used } = smallNode();
  const rooms = [];
  const closed: string[] = [];
  for (let count = 0; count < 30; count++) {
    const room = await documents.open({ bucket: "notes", key: `${count}` }, "yjs");
    room.join({ onUpdate() {}, onClosed: (reason) => void closed.push(reason) });
    await room.edit(updateOf(`${count % 10}`.repeat(100 * KIB)), ANN);
    rooms.push(room);
  }
  expect(rooms.filter(({ isLoaded }) => isLoaded).length).toBeLessThanOrEqual(10);
  expect([await rooms[3]?.inspect((doc) => doc.text()), closed]).toEqual(["3".repeat(100 * KIB), []]);
  documents.stop();
  await expect.poll(used).toBe(0);
});

it("an edit that doesn't fit beside other work is refused, and succeeds later", async () => {
  const { documents, account } = smallNode();
  const room = await documents.open({ bucket: "notes", key: "a" }, "yjs");
  const other = account.claim("requests");
  other.resize(2_900 * KIB);
  const update = updateOf("a".repeat(100 * KIB));
  await expect(room.edit(update, ANN)).rejects.toMatchObject({ slug: "overloaded" });
  other.release();
  expect(await room.edit(update, ANN)).not.toBeNull();
});

it("a document of many small objects counts for much more than its bytes, and a text doesn't", async () => {
  const doc = new Y.Doc();
  doc.getArray("a").push(Array.from({ length: 10_000 }, () => ({})));
  const updates = [Y.encodeStateAsUpdate(doc), updateOf("a".repeat(20_000))];
  const [objects = 0, text = 0] = await Promise.all(
    updates.map(async (update) => (await yjs.open([update])).heapBytes() / update.length),
  );
  expect([objects > 25, text < 3]).toEqual([true, true]);
});

it("an edit goes to a hundred editors as one message, although a hundred copies wouldn't fit", async () => {
  const { documents, hub, sockets, used } = smallNode();
  const options = {
    keyOf: (key: string) => ({ bucket: "notes", key }),
    authorize: () => ({ editor: ANN, mayWrite: true }),
  };
  const auth = createEncoder();
  writeVarString(auth, "a");
  for (const number of [2, 0]) writeVarUint(auth, number);
  const editors = Array.from({ length: 100 }, () => new Socket());
  for (const editor of editors) {
    serveHocuspocus(hub, options, sockets.counting(editor), sockets);
    editor.receive(toUint8Array(auth));
  }
  await expect.poll(() => editors.every(({ unread }) => unread.length > 0)).toBe(true);
  await documents.use(options.keyOf("a"), "yjs", (room) => room.edit(updateOf("a".repeat(100 * KIB)), ANN));
  const messages = new Set(editors.map(({ unread }) => unread.at(-1)));
  expect([...messages].map((message) => Math.floor((message?.length ?? 0) / KIB))).toEqual([100]);
  expect(editors.flatMap(({ closed }) => closed ?? [])).toEqual([]);
  for (const editor of editors) editor.leave();
  documents.stop();
  await expect.poll(used).toBe(0);
});

it("editors that don't read are disconnected when one that keeps up needs their memory", () => {
  const { sockets, time } = smallNode();
  const [reader, ...stalled] = Array.from({ length: 5 }, () => new Socket()) as [Socket, ...Socket[]];
  for (const socket of stalled) sockets.counting(socket).send(new Uint8Array(500 * KIB));
  time.advance(5_000);
  expect(stalled.flatMap(({ closed }) => closed ?? [])).toEqual([]);
  const toReader = sockets.counting(reader);
  for (let count = 0; count < 20; count++) {
    toReader.send(new Uint8Array(500 * KIB));
    expect([reader.unread.splice(0).length, reader.closed]).toEqual([1, null]);
  }
  expect(stalled.flatMap(({ closed }) => closed ?? [])).toEqual(["1013 this client reads too slowly"]);
});

it("the waiting messages of all editors are limited together", () => {
  const { sockets } = smallNode();
  const editors = Array.from({ length: 10 }, () => new Socket());
  for (const editor of editors) {
    inOrder(editor, sockets, { take: () => new Promise(() => {}), failed() {}, end() {} });
    editor.receive(new Uint8Array(500 * KIB));
  }
  expect(editors.filter(({ closed }) => closed === null)).toHaveLength(4);
});
