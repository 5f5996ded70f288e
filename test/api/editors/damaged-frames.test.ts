import { setImmediate } from "node:timers/promises";
import * as Automerge from "@automerge/automerge";
import { encode } from "cbor-x";
import { createEncoder, toUint8Array, writeUint8Array, writeVarString, writeVarUint } from "lib0/encoding";
import { expect, test } from "vitest";
import * as Y from "yjs";
import type { Rng } from "../../../src/kernel/rng.ts";
import type { MessageSocket } from "../../../src/runtime/env/env.ts";
import { mutateBytes } from "../../fuzz/mutate.ts";
import { rngFor, SEED } from "../../seed.ts";
import { makeNode, type Node } from "../http/harness.ts";

// What editors may send when they or their connections are broken: it ends their own connection at most.

/** STARLING_FRAMES=1000000 tries a million of each protocol. */
const FRAMES = Number(process.env.STARLING_FRAMES ?? 1_000);
/** Frames that one node hears. Some are edits, which all begin at one place: Yjs looks at each of them for the next one, also once
 *  they are deleted. */
const NODE_FRAMES = 10_000;
/** On a busy machine. */
const PATIENT = { timeout: 30_000 };

const parts = (...all: (number | string | Uint8Array)[]): Uint8Array => {
  const out = createEncoder();
  for (const part of all)
    if (typeof part === "number") writeVarUint(out, part);
    else if (typeof part === "string") writeVarString(out, part);
    else writeUint8Array(out, part);
  return toUint8Array(out);
};
const counted = (bytes: Uint8Array): Uint8Array => parts(bytes.length, bytes);

function edit(text: string): Uint8Array {
  const doc = new Y.Doc();
  doc.getText("text").insert(0, text);
  return Y.encodeStateAsUpdate(doc);
}

const EDITS = [edit("all"), edit("more")];
const SYNC = [
  parts(0, 0, counted(Y.encodeStateVector(new Y.Doc()))),
  ...EDITS.map((update, i) => parts(0, 1 + i, counted(update))),
  parts(1, counted(parts(1, 7, 1, '{"user":{"name":"Ada"}}'))),
  parts(3),
];
const DOCUMENT = "3ZjqSqWVnBNZ6sLxYQ9XH9fSDKVq";
const SYNCED = syncedAutomerge();
const cbor = (message: object): Uint8Array => encode({ senderId: "me", targetId: "node", ...message });

/** What two sides say until the one has the document of the other. */
function syncedAutomerge(): Uint8Array[] {
  const said: Uint8Array[] = [];
  let [from, to] = [Automerge.from({ text: "hello" }), Automerge.init<{ text: string }>()];
  let [fromState, toState] = [Automerge.initSyncState(), Automerge.initSyncState()];
  for (let isOver = false; !isOver;) {
    const [nextState, message] = Automerge.generateSyncMessage(from, fromState);
    if (message) {
      said.push(message);
      [to, toState] = Automerge.receiveSyncMessage(to, toState, message);
    }
    isOver = message === null;
    [from, fromState, to, toState] = [to, toState, from, nextState];
  }
  return said;
}

/** `inner`: what a whole frame carries, and how. */
const PROTOCOLS = [
  {
    name: "y-websocket",
    path: "/v1/yjs/notes/today",
    key: "today",
    first: [],
    good: SYNC,
    inner: EDITS,
    whole: (update: Uint8Array): Uint8Array => parts(0, 2, counted(update)),
  },
  {
    name: "Hocuspocus",
    path: "/v1/hocuspocus/notes",
    key: "today",
    first: [parts("today", 2, 0, "token")],
    good: [...SYNC.map((message) => parts("today", message)), parts("today", 7, "bye"), parts("other", 2, 0, "token")],
    inner: EDITS,
    whole: (update: Uint8Array): Uint8Array => parts("today", 0, 2, counted(update)),
  },
  {
    name: "automerge-repo",
    path: "/v1/automerge/notes",
    key: `automerge%2F${DOCUMENT}`,
    first: [cbor({ type: "join", peerMetadata: {}, supportedProtocolVersions: ["1"] })],
    good: [
      cbor({ type: "request", documentId: DOCUMENT, data: SYNCED[0] }),
      ...SYNCED.map((data) => cbor({ type: "sync", documentId: DOCUMENT, data })),
      cbor({ type: "ephemeral", documentId: DOCUMENT, count: 1, sessionId: "s", data: Uint8Array.of(1) }),
    ],
    inner: SYNCED,
    whole: (data: Uint8Array): Uint8Array => cbor({ type: "sync", documentId: DOCUMENT, data }),
  },
];

type Protocol = (typeof PROTOCOLS)[number];

interface Client {
  say(message: Uint8Array): void;
  readonly heard: Uint8Array[];
  readonly closed: { readonly code: number; readonly reason: string }[];
  leave(): void;
}

async function connect(node: Node, path: string): Promise<Client> {
  const headers = new Headers({ host: "localhost" });
  const judged = await node.app.sockets({ method: "GET", target: path, headers, body: new Uint8Array() });
  if (typeof judged !== "function") throw new Error(`refused: ${judged.status} ${judged.body}`);
  let handlers: Parameters<MessageSocket["open"]>[0] | undefined;
  const client: Client = {
    heard: [],
    closed: [],
    say: (message) => void (client.closed.length === 0 && handlers?.onMessage(message)),
    leave: () => handlers?.onClose(),
  };
  judged({
    open: (given) => {
      handlers = given;
    },
    send: (message) => void client.heard.push(message),
    queuedBytes: 0,
    close: (code, reason) => void client.closed.push({ code, reason }),
  });
  return client;
}

/** Says damaged frames until one node has heard them. Returns how many connections it ended. */
async function pester({ path, key, first, good, inner, whole }: Protocol, frames: number, rng: Rng): Promise<number> {
  const node = makeNode();
  const witness = await connect(node, "/v1/yjs/notes/witness");
  await expect.poll(() => witness.heard.length, PATIENT).toBeGreaterThan(0);
  let refused = 0;
  for (let n = 0, isDeleted = false; n < frames;) {
    // What comes after it may bring the document back.
    if (n > frames / 2 && !isDeleted) {
      expect((await node.call("DELETE", `/v1/kv/notes/${key}`, { method: "DELETE" })).status).toBe(204);
      isDeleted = true;
    }
    const client = await connect(node, path);
    for (const message of first) client.say(message);
    for (let i = 0; i < 20 && n < frames && client.closed.length === 0; i++, n++) {
      client.say(rng.below(2) === 0 ? mutateBytes(rng, good) : whole(mutateBytes(rng, inner)));
      // Long enough for the frame to be looked at.
      await setImmediate();
    }
    client.leave();
    refused += client.closed.length;
    for (const { code, reason } of client.closed)
      if (code < 1_000 || code >= 5_000 || reason === "") throw new Error(`closed with ${code} "${reason}"`);
  }
  const before = witness.heard.length;
  const put = { headers: { "content-type": "text/plain" }, body: "still here" };
  expect((await node.call("PUT", "/v1/documents/notes/witness?field=text", { method: "PUT", ...put })).status).toBe(
    204,
  );
  await expect.poll(() => witness.heard.length, PATIENT).toBeGreaterThan(before);
  expect(witness.closed).toEqual([]);
  return refused;
}

test.each(PROTOCOLS)(
  `of $name ends its own connection at most, with a reason (seed ${SEED})`,
  async (protocol) => {
    const rng = rngFor("damaged frames");
    let refused = 0;
    for (let left = FRAMES; left > 0; left -= NODE_FRAMES)
      refused += await pester(protocol, Math.min(left, NODE_FRAMES), rng);
    expect(refused).toBeGreaterThan(0);
  },
  Math.max(60_000, 10 * FRAMES),
);
