import { randomBytes } from "node:crypto";
import type { DocHandle } from "@automerge/automerge-repo";
import { afterEach, expect, test } from "vitest";
import { Unavailable } from "../../src/replica/api.ts";
import { ADMIN, Served } from "./editor-clients.ts";
import { tries } from "./tried-clients.ts";

// What a node can't take is told to the editor who wrote it, once, and to nobody else; all the rest is saved.

const { works, lacks } = tries("y-websocket", "Hocuspocus provider", "automerge-repo");

const PATIENT = { timeout: 30_000 };

let served: Served | null = null;
afterEach(async () => {
  await served?.stop();
  served = null;
});

const start = async (...args: Parameters<typeof Served.start>): Promise<Served> => {
  served = await Served.start(...args);
  return served;
};

test("after a failed write only who wrote connects again, and all that was typed is saved", async () => {
  const node = await start();
  const [ann] = node.hocuspocus("today");
  const [ben, other] = node.hocuspocus("today", "other");
  const cid = node.yWebsocket("today");
  if (!ann || !ben || !other) throw new Error("unreachable");
  ann.text.insert(0, "one ");
  await expect.poll(() => [ben, cid].map(({ text }) => String(text)), PATIENT).toEqual(["one ", "one "]);

  // A reason may name a key. A closing frame has room for 123 bytes of it, and not for as many characters.
  node.node.replica.refusal = new Unavailable("overloaded", `too many writes wait for: ${"ü".repeat(100)}`);
  ann.text.insert(0, "two ");
  await expect.poll(() => ann.line.closed, PATIENT).toEqual([`1013 too many writes wait for: ${"ü".repeat(47)}`]);
  node.node.replica.refusal = null;
  ben.text.insert(0, "ben ");
  cid.text.insert(0, "cid ");
  other.text.insert(0, "other");
  await expect
    .poll(
      async () => [...new Set(String(((await node.stored("today")) as { text: string }).text).split(" "))].sort(),
      PATIENT,
    )
    .toEqual(["", "ben", "cid", "one", "two"]);
  await expect.poll(() => node.stored("other"), PATIENT).toEqual({ text: "other" });
  for (const { provider } of [ann, ben, other])
    await expect.poll(() => provider.hasUnsyncedChanges, PATIENT).toBe(false);
  await expect.poll(() => new Set([ann, ben, cid].map(({ text }) => String(text))).size, PATIENT).toBe(1);
  expect([ben, cid].map(({ line }) => line.closed)).toEqual([[], []]);
  expect(ann.line.closed).toHaveLength(1);
  works("sends edits again that a busy node refused", "Hocuspocus provider");
});

test("when a node closes one of several documents, Hocuspocus opens it again and saves what is typed", async () => {
  const node = await start();
  const [today, other] = node.hocuspocus("today", "other");
  if (!today || !other) throw new Error("unreachable");
  today.text.insert(0, "one");
  await expect.poll(() => node.stored("today"), PATIENT).toEqual({ text: "one" });
  await expect.poll(() => other.provider.isSynced, PATIENT).toBe(true);
  const key = { bucket: "notes", key: "today" };
  await node.node.deps.documents.use(key, "yjs", async (room) => room.close("part of it was deleted"));
  await expect.poll(() => today.line.closed, PATIENT).toEqual(["1013 part of it was deleted"]);
  today.text.insert(3, " two");
  await expect.poll(() => node.stored("today"), PATIENT).toEqual({ text: "one two" });
  await expect.poll(() => today.provider.hasUnsyncedChanges, PATIENT).toBe(false);
});

test("an awareness state above the limit is left out, and its editor stays connected", async () => {
  const node = await start();
  const [ann] = node.hocuspocus("today");
  const ben = node.yWebsocket("today");
  const cid = node.yWebsocket("today");
  if (!ann) throw new Error("unreachable");
  const names = (): unknown[] =>
    [...cid.provider.awareness.getStates().values()].map(({ user }) => user?.name ?? "").sort();
  await expect.poll(() => ann.provider.isSynced && ben.provider.synced && cid.provider.synced, PATIENT).toBe(true);
  const name = (ending: string, more: object = {}): void => {
    ann.provider.setAwarenessField("user", { name: `Ann${ending}`, ...more });
    ben.provider.awareness.setLocalStateField("user", { name: `Ben${ending}`, ...more });
  };
  name("");
  await expect.poll(names, PATIENT).toEqual(["", "Ann", "Ben"]);
  name(" with a picture", { avatar: `data:image/png;base64,${"A".repeat(20_000)}` });
  ann.text.insert(0, "ann");
  ben.text.insert(0, "ben");
  await expect.poll(() => [...String(cid.text)].sort().join(""), PATIENT).toBe("abennn");
  expect(names()).toEqual(["", "Ann", "Ben"]);
  name(" again");
  await expect.poll(names, PATIENT).toEqual(["", "Ann again", "Ben again"]);
  expect([ann, ben].map(({ line }) => line.closed)).toEqual([[], []]);
  works("shows who else is editing (awareness)", "y-websocket", "Hocuspocus provider");
});

test.each([
  ["edit by edit", [10_000, 10_000, 10_000, 10_000, 10_000, 10_000]],
  ["in one edit", [60_000]],
])("a document that grows above its limit %s is refused once, and no other", async (_, sizes) => {
  const documentBytes = 50_000;
  const node = await start({ documentBytes });
  const ann = node.yWebsocket("large");
  const [ben, other] = node.hocuspocus("larger", "other");
  if (!ben || !other) throw new Error("unreachable");
  const told: unknown[] = [];
  ann.provider.on("closed", ({ code }) => told.push(code));
  ben.provider.on("authenticationFailed", ({ reason }: { reason: string }) => told.push(reason));
  await expect.poll(() => ann.provider.synced && ben.provider.isSynced && other.provider.isSynced, PATIENT).toBe(true);
  for (const { text } of [ann, ben]) for (const size of sizes) text.insert(0, "z".repeat(size));
  await expect
    .poll(() => told.map((one) => (typeof one === "string" ? one.replace(/\d{5}/g, "…") : one)).sort(), PATIENT)
    .toEqual([4413, "with this edit the document has … bytes; the limit is … (limits.document_bytes)"]);
  ben.text.insert(0, "more");
  other.text.insert(0, "other");
  await expect.poll(() => node.stored("other"), PATIENT).toEqual({ text: "other" });
  expect(ann.provider.shouldConnect, "it comes again").toBe(false);
  expect(told).toHaveLength(2);
  expect([ann.line.closed.length, ben.line.closed.length]).toEqual([1, 0]);
  for (const { line } of [ann, ben]) expect(line.sentBytes).toBeLessThan(2 * documentBytes);
  lacks("documents above the limit", "y-websocket", "Hocuspocus provider");
});

test("y-websocket gives up, too, when a message is larger than the node reads", async () => {
  const node = await start({ documentBytes: 50_000 });
  const ann = node.yWebsocket("huge");
  const told: unknown[] = [];
  ann.provider.on("closed", ({ code }) => told.push(code));
  await expect.poll(() => ann.provider.synced, PATIENT).toBe(true);
  ann.text.insert(0, "z".repeat(250_000));
  await expect.poll(() => told, PATIENT).toEqual([4413]);
  expect(ann.provider.shouldConnect, "it comes again").toBe(false);
});

test("who opens a document of another library is told so, and gives up", async () => {
  const node = await start();
  const made = node.automergeRepo().repo.create({ n: 1 });
  await expect.poll(() => node.stored(keyOf(made)), PATIENT).toEqual({ n: 1 });
  const told: unknown[] = [];
  node.yWebsocket(encodeURIComponent(keyOf(made))).provider.on("closed", ({ code }) => told.push(code));
  const [ben] = node.hocuspocus(keyOf(made));
  ben?.provider.on("authenticationFailed", ({ reason }: { reason: string }) => told.push(reason));
  await expect.poll(() => told.sort(), PATIENT).toEqual([4409, "this document is one of automerge, not of yjs"]);
  expect(ben?.line.closed).toEqual([]);
  lacks("documents of automerge-repo", "y-websocket", "Hocuspocus provider");
});

test("Hocuspocus has no unsynced changes after forceSync() once all is on disk", async () => {
  const node = await start();
  const [ann] = node.hocuspocus("today");
  if (!ann) throw new Error("unreachable");
  ann.text.insert(0, "one");
  await expect.poll(() => ann.provider.hasUnsyncedChanges, PATIENT).toBe(false);
  ann.provider.forceSync();
  expect(ann.provider.hasUnsyncedChanges).toBe(true);
  await expect.poll(() => ann.provider.hasUnsyncedChanges, PATIENT).toBe(false);
  works("`forceSync()`", "Hocuspocus provider");
});

interface Note {
  text: string;
  mine?: string;
}

const keyOf = ({ documentId }: DocHandle<unknown>): string => `automerge/${documentId}`;

test("one client of automerge-repo may have more documents than a node opens, and locks nobody out", async () => {
  const node = await start({ openDocuments: 5 });
  const ann = node.automergeRepo();
  const ben = node.automergeRepo();
  const made = Array.from({ length: 60 }, (_, n) => ann.repo.create<{ n: number; by?: string }>({ n }));
  for (const [n, handle] of made.entries()) await expect.poll(() => node.stored(keyOf(handle)), PATIENT).toEqual({ n });
  const put = await node.node.call("PUT", "/v1/documents/notes/today", {
    headers: { "content-type": "text/plain" },
    body: "somebody else's",
  });
  expect(put.status).toBe(204);

  // The first one was closed long ago, and is still followed.
  const [first] = made;
  if (!first) throw new Error("unreachable");
  const seen = await ben.repo.find<{ n: number; by?: string }>(first.url);
  seen.change((doc) => {
    doc.by = "ben";
  });
  await expect.poll(() => first.doc().by, PATIENT).toBe("ben");
  first.change((doc) => {
    doc.by = "ann";
  });
  await expect.poll(() => seen.doc().by, PATIENT).toBe("ann");
  expect([ann.lost(), ben.lost()]).toEqual([0, 0]);
  works("more documents than a node keeps open", "automerge-repo");
});

test("a document of automerge-repo that has no place is refused alone, and served once there is one", async () => {
  const node = await start({ openDocuments: 1 });
  const { documents } = node.node.deps;
  const ann = node.automergeRepo();
  const first = ann.repo.create({ n: 1 });
  await expect.poll(() => node.stored(keyOf(first)), PATIENT).toEqual({ n: 1 });
  let goOn = (): void => {};
  const slow = documents.use({ bucket: "notes", key: "slow" }, "yjs", (room) =>
    room.change(
      () =>
        new Promise((resolve) => {
          goOn = () => resolve(null);
        }),
      { author: "ben" },
      0,
    ),
  );
  const refused: string[] = [];
  ann.adapter.on("message", ({ type, documentId }) => {
    if (type === "doc-unavailable" && documentId) refused.push(documentId);
  });
  const second = ann.repo.create({ n: 2 });
  await expect.poll(() => refused, PATIENT).toEqual([second.documentId]);
  goOn();
  await slow;
  const third = ann.repo.create({ n: 3 });
  await expect.poll(() => node.stored(keyOf(third)), PATIENT).toEqual({ n: 3 });
  await expect.poll(() => node.stored(keyOf(second)), PATIENT).toEqual({ n: 2 });
  expect(ann.lost()).toBe(0);
});

test("a node closes documents that nobody uses, and their editors still hear of what others write", async () => {
  const node = await start();
  const { documents } = node.node.deps;
  const ann = node.automergeRepo();
  const made = ann.repo.create<{ by: string }>({ by: "ann" });
  const ben = node.yWebsocket("today");
  ben.text.insert(0, "ben");
  await expect.poll(() => node.stored(keyOf(made)), PATIENT).toEqual({ by: "ann" });
  await expect.poll(() => node.stored("today"), PATIENT).toEqual({ text: "ben" });
  const isOpen = (): boolean[] => [
    documents.peek({ bucket: "notes", key: keyOf(made) }, "automerge") !== null,
    documents.peek({ bucket: "notes", key: "today" }, "yjs") !== null,
  ];
  expect(isOpen()).toEqual([true, true]);
  node.node.advance(10 * 60_000);
  await expect.poll(isOpen, PATIENT).toEqual([false, false]);

  const cid = node.automergeRepo();
  const found = await cid.repo.find<{ by: string }>(made.url);
  found.change((doc) => {
    doc.by = "cid";
  });
  node.yWebsocket("today").text.insert(0, "dan ");
  await expect.poll(() => made.doc().by, PATIENT).toBe("cid");
  await expect.poll(() => [...String(ben.text)].sort().join(""), PATIENT).toBe(" abdenn");
  expect([ann.lost(), ben.line.closed.length]).toEqual([0, 0]);
  works("receives edits after a long pause", "y-websocket", "automerge-repo");
});

test("a client of automerge-repo whose edit is refused keeps its connection, and goes on reading", async () => {
  const documentBytes = 50_000;
  const node = await start({ documentBytes }, { config: { clients: "tokens" }, deps: ADMIN });
  const writer = node.automergeRepo(`?access_token=${await node.token("read", "write")}`);
  const reader = node.automergeRepo(`?access_token=${await node.token("read")}`);
  const made = writer.repo.create<Note>({ text: "one" });
  const other = writer.repo.create<Note>({ text: "other" });
  for (const handle of [made, other]) await expect.poll(() => node.stored(keyOf(handle)), PATIENT).not.toBeNull();
  const read = await reader.repo.find<Note>(made.url);
  const readOther = await reader.repo.find<Note>(other.url);
  const refused: unknown[] = [];
  for (const { adapter } of [reader, writer])
    adapter.on("message", ({ type, documentId }) => {
      if (type === "doc-unavailable") refused.push(documentId);
    });

  read.change((doc) => {
    doc.mine = "the reader's";
  });
  await expect.poll(() => refused, PATIENT).toEqual([made.documentId]);
  const write = (handle: DocHandle<Note>, text: string): void =>
    handle.change((doc) => {
      doc.text = text;
    });
  write(made, "two");
  write(other, "other two");
  await expect.poll(() => [read.doc().text, readOther.doc().text], PATIENT).toEqual(["two", "other two"]);
  expect(made.doc().mine).toBeUndefined();

  made.change((doc) => {
    doc.mine = randomBytes(documentBytes).toString("base64");
  });
  await expect.poll(() => refused, PATIENT).toEqual([made.documentId, made.documentId]);
  write(made, "three");
  write(other, "other three");
  await expect.poll(() => readOther.doc().text, PATIENT).toBe("other three");
  expect(await node.stored(keyOf(made))).toEqual({ text: "two" });
  expect(refused).toHaveLength(2);
  expect([writer.lost(), reader.lost()]).toEqual([0, 0]);
  expect(writer.sentBytes(), "it sends the same again").toBeLessThan(3 * documentBytes);
  works("tokens in the address", "automerge-repo");
  lacks("documents above the limit", "automerge-repo");
  lacks("edits with a token that may only read", "automerge-repo");
});
