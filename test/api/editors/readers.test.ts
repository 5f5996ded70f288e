import * as A from "@automerge/automerge";
import { decode, encode } from "cbor-x";
import { expect, test } from "vitest";
import { serveAutomergeRepo } from "../../../src/api/editors/automerge-repo.ts";
import type { MessageSocket } from "../../../src/runtime/env/env.ts";
import { makeNode, type Node } from "../http/harness.ts";
import { socketMemory } from "./socket-memory.ts";

type Doc = A.Doc<{ text: string }>;

const ID = "3ZjqSqWVnBNZ6sLxYQ9XH9fSDKVq";
const KEY = { bucket: "notes", key: `automerge/${ID}` };

/** A client of automerge-repo, as far as one document goes. */
class Client {
  doc: Doc = A.init();
  closed: string | null = null;
  refusals = 0;
  #state = A.initSyncState();
  #say: (message: Uint8Array) => void = () => {};
  #isFirst = true;

  constructor({ deps }: Node, mayWrite: boolean) {
    const socket: MessageSocket = {
      open: ({ onMessage }) => {
        this.#say = (message) => void (this.closed === null && onMessage(message));
      },
      send: (message) => this.#hear(decode(message)),
      queuedBytes: 0,
      close: (_, reason) => {
        this.closed = reason;
      },
    };
    const caller = { editor: { author: "ann" }, mayWrite };
    serveAutomergeRepo(
      deps.hub,
      { peerId: "node", storageId: "disk", keyOf: () => KEY, caller },
      socket,
      socketMemory(),
    );
    this.#say(encode({ type: "join", senderId: "me", supportedProtocolVersions: ["1"] }));
    this.sync();
  }

  sync(): void {
    const [state, data] = A.generateSyncMessage(this.doc, this.#state);
    this.#state = state;
    if (data) this.#say(encode({ type: this.#isFirst ? "request" : "sync", senderId: "me", documentId: ID, data }));
    this.#isFirst = false;
  }

  #hear({ type, data }: { type: string; data: Uint8Array }): void {
    if (type === "doc-unavailable") this.refusals += 1;
    if (type !== "sync") return;
    [this.doc, this.#state] = A.receiveSyncMessage(this.doc, this.#state, data);
    this.sync();
  }

  write(text: string): void {
    this.doc = A.change(this.doc, (draft) => {
      draft.text = text;
    });
    this.sync();
  }
}

test("who may only read a document of automerge-repo follows it, and writes nothing by any message", async () => {
  const node = makeNode();
  const writer = new Client(node, true);
  writer.write("one");
  const reader = new Client(node, false);
  await expect.poll(() => reader.doc.text).toBe("one");
  writer.write("two");
  await expect.poll(() => reader.doc.text).toBe("two");
  expect(reader.refusals).toBe(1); // it asked before there was one
  reader.write("mine");
  await expect.poll(() => reader.refusals).toBe(2);

  // A first message may carry edits as well.
  const hasty = new Client(node, false);
  hasty.doc = A.clone(writer.doc);
  hasty.write("mine, too");
  await expect.poll(() => hasty.refusals).toBe(1);
  writer.write("three");
  await expect
    .poll(async () => (await node.json("GET", `/v1/kv/notes/${encodeURIComponent(KEY.key)}`)).text)
    .toBe("three");
  expect([reader.closed, hasty.closed]).toEqual([null, null]);
});
