import * as Automerge from "@automerge/automerge";
import { describe, expect, test } from "vitest";
import * as Y from "yjs";
// Loaded before the first request: nodes load it when they first need it.
import "../../../src/replica/documents/automerge.ts";
import "../../../src/replica/documents/yjs.ts";
import { exchange, exported, importText, type Json, makeNode, type Node, slugOf } from "./harness.ts";

const UPDATE = "application/vnd.yjs.update";
const AUTOMERGE = "application/vnd.automerge";
const AT = "/v1/documents/notes/today";

const post = (node: Node, update: Uint8Array, path = AT): Promise<Response> =>
  node.call("POST", path, { headers: { "content-type": UPDATE }, body: Buffer.from(update) });
const put = (node: Node, text: string, headers: Record<string, string> = {}, path = AT): Promise<Response> =>
  node.call("PUT", path, { headers: { "content-type": "text/plain", ...headers }, body: text });
const text = async (node: Node, path = AT): Promise<string> =>
  (await node.call("GET", path, { headers: { accept: "text/plain" } })).text();

async function fetched(node: Node, query = ""): Promise<Y.Doc> {
  const response = await node.call("GET", `${AT}${query}`, { headers: { accept: UPDATE } });
  const doc = new Y.Doc();
  Y.applyUpdate(doc, new Uint8Array(await response.arrayBuffer()));
  return doc;
}

/** Edits of somebody at this node, as an editor of theirs sends them. */
async function editAs(node: Node, author: string, write: (doc: Y.Doc) => void): Promise<void> {
  await node.deps.documents.use({ bucket: "notes", key: "today" }, "yjs", async (room) => {
    const doc = new Y.Doc();
    const now = await room.since();
    if (now) Y.applyUpdate(doc, now);
    const before = Y.encodeStateVector(doc);
    write(doc);
    await room.edit(Y.encodeStateAsUpdate(doc, before), { author });
  });
}

describe("a document over HTTP", () => {
  test("comes as JSON, as text, or as the update that a state vector lacks", async () => {
    const node = makeNode();
    const doc = new Y.Doc();
    doc.getText("body").insert(0, "hello");
    doc.getMap("meta").set("tags", ["a", new Uint8Array([0])]);
    const written = await post(node, Y.encodeStateAsUpdate(doc));
    expect([written.status, written.headers.get("starling-durable")]).toEqual([204, "eu=1, us=0"]);
    expect(await node.json("GET", AT)).toEqual({ body: "hello", meta: { tags: ["a", { $b64: "AA==" }] } });
    const as = async (accept: string, query = ""): Promise<[number, string | null]> => {
      const response = await node.call("GET", AT + query, { headers: { accept } });
      return [response.status, response.status === 200 ? await response.text() : await slugOf(response)];
    };
    expect(await as("text/plain, */*;q=0.1", "?field=body")).toEqual([200, "hello"]);
    expect(await as("text/plain")).toEqual([400, "no-such-field"]);
    expect(await as("image/png")).toEqual([406, "not-acceptable"]);
    expect(await as("application/vnd.automerge")).toEqual([409, "wrong-engine"]);
    expect(await as("application/json", "?field=body")).toEqual([400, "bad-parameter"]);
    const has = Y.encodeStateVector(doc);
    doc.getText("body").insert(5, " you");
    await post(node, Y.encodeStateAsUpdate(doc, has));
    const lacking = await node.call("GET", `${AT}?since=${Buffer.from(has).toString("base64url")}`, {
      headers: { accept: UPDATE },
    });
    const old = new Y.Doc();
    expect(() => Y.applyUpdate(old, new Uint8Array())).toThrow();
    expect((await lacking.arrayBuffer()).byteLength).toBeLessThan(Y.encodeStateAsUpdate(doc).length / 2);
    expect((await fetched(node)).getText("body").toString()).toBe("hello you");
  });

  test("is answered 304 while nobody edited it, in each form", async () => {
    const node = makeNode();
    await put(node, "hello");
    for (const accept of ["application/json", "text/plain", UPDATE]) {
      const first = await node.call("GET", AT, { headers: { accept } });
      const tag = first.headers.get("etag") ?? "";
      const again = async (): Promise<number> =>
        (await node.call("GET", AT, { headers: { accept, "if-none-match": tag } })).status;
      expect(await again()).toBe(304);
      await put(node, `hello ${accept}`);
      expect(await again()).toBe(200);
    }
  });

  test("refuses updates by name, and says what the client must send", async () => {
    const node = makeNode(0, { limits: { documentBytes: 2_000 } });
    const doc = new Y.Doc();
    doc.getText("t").insert(0, "a");
    const first = Y.encodeStateVector(doc);
    doc.getText("t").insert(1, "b");
    const early = await post(node, Y.encodeStateAsUpdate(doc, first));
    const problem: Json = await early.json();
    expect([early.status, problem.type]).toEqual([409, "no-base"]);
    const lacking = Y.encodeStateAsUpdate(doc, Buffer.from(problem.stateVector, "base64url"));
    expect((await post(node, lacking)).status).toBe(204);
    expect(await text(node)).toBe("ab");
    expect(await slugOf(await post(node, Uint8Array.of(1, 2, 3)))).toBe("bad-update");
    doc.getText("t").insert(0, "x".repeat(1_999));
    const large = await post(node, Y.encodeStateAsUpdate(doc));
    expect([large.status, await slugOf(large)]).toEqual([413, "document-too-large"]);
    await node.call("PUT", "/v1/kv/notes/plain", { body: "x" });
    for (const wrong of [
      post(node, lacking, "/v1/documents/notes/plain"),
      node.call("GET", "/v1/documents/notes/plain"),
    ])
      expect(await slugOf(await wrong)).toBe("wrong-type");
    const automerge = { headers: { "content-type": "application/vnd.automerge" }, body: "x" };
    expect(await slugOf(await node.call("POST", AT, automerge))).toBe("wrong-engine");
    expect(await text(node)).toBe("ab");
  });

  test("a text that two nodes put into a new document, cut off from each other, is there once", async () => {
    const [one, two] = [makeNode(), makeNode(1)];
    await Promise.all([put(one, "agenda"), put(two, "agenda")]);
    exchange(one, two);
    expect([await text(one), await text(two)]).toEqual(["agenda", "agenda"]);
  });

  test("a text put with the context of a read leaves what others wrote since", async () => {
    const node = makeNode();
    await put(node, "one\ntwo\n");
    const context = (await node.call("GET", AT)).headers.get("starling-context") ?? "";
    await put(node, "one\ntwo\nthree\n");
    const merged = await put(node, "one\n2\n", { "starling-context": context });
    expect([merged.status, merged.headers.get("starling-context-omitted")]).toEqual([204, "merged"]);
    expect(await text(node)).toBe("one\n2\nthree\n");
    await put(node, "all new");
    expect(await text(node)).toBe("all new");
  });

  test("deleted, it stays away from editors that were left open, and comes back when somebody puts a text", async () => {
    const node = makeNode();
    await put(node, "old");
    const left = Y.encodeStateAsUpdate(await fetched(node));
    expect((await node.call("DELETE", AT)).status).toBe(204);
    for (const response of [await node.call("GET", AT), await post(node, left)])
      expect([response.status, await slugOf(response)]).toEqual([404, "deleted"]);
    expect((await put(node, "old")).status).toBe(204);
    expect(await text(node)).toBe("old");
  });

  test("a key may end like a part of the document, with its slash escaped", async () => {
    const node = makeNode();
    await put(node, "mine", {}, "/v1/documents/notes/my%2Fhistory");
    expect(await text(node, "/v1/documents/notes/my%2Fhistory")).toBe("mine");
    expect((await node.json("GET", "/v1/documents/notes/my%2Fhistory/history")).edits).toHaveLength(1);
    expect(await slugOf(await put(node, "x", {}, "/v1/documents/notes/my/history"))).toBe("method-not-allowed");
    await put(node, "x", {}, "/v1/documents/notes/history");
    expect(await text(node, "/v1/documents/notes?key64=aGlzdG9yeQ")).toBe("x");
  });
});

describe("what was", () => {
  const HOUR = 3_600_000;
  const at = (node: Node): string => new Date(node.nowMs).toISOString();

  test("history tells who edited when, the newest first, in pages and one by one", async () => {
    const node = makeNode();
    for (const [author, word, pauseMs] of [
      ["ann", "a", 1_000],
      ["ann", "b", HOUR],
      ["ben", "c", 1_000],
      ["ann", "d", 1_000],
    ] as const) {
      await editAs(node, author, (doc) => doc.getText("t").insert(0, word));
      node.advance(pauseMs);
    }
    const { edits } = await node.json("GET", `${AT}/history`);
    expect(edits.map(({ author, region, edits: count }: Json) => [author, region, count])).toEqual([
      ["ann", "eu", 1],
      ["ben", "eu", 1],
      ["ann", "eu", 2],
    ]);
    expect(Date.parse(edits[2].to) - Date.parse(edits[2].from)).toBe(1_000);
    const first = await node.json("GET", `${AT}/history?author=ann&each&limit=2`);
    const next = await node.json("GET", `${AT}/history?author=ann&each&limit=2&cursor=${first.cursor}`);
    expect([first.edits.length, next.edits.length, next.cursor]).toEqual([2, 1, undefined]);
    const since = await node.json("GET", `${AT}/history?from=${edits[1].from}`);
    expect(since.edits).toHaveLength(2);
    expect(await node.json("GET", `${AT}/history?region=us`)).toMatchObject({ edits: [] });
  });

  test("at a time a document is as it was, also when it was deleted since", async () => {
    const node = makeNode();
    await put(node, "one");
    const then = at(node);
    node.advance(HOUR);
    await put(node, "two");
    expect(await text(node, `${AT}?at=${then}`)).toBe("one");
    node.advance(HOUR);
    await node.call("DELETE", AT);
    expect(await text(node, `${AT}?at=${then}`)).toBe("one");
    expect(await node.json("GET", `${AT}/history`)).toMatchObject({ deleted: { by: "anonymous" } });
    for (const time of [at(node), "2001-01-01T00:00:00Z"])
      expect(await slugOf(await node.call("GET", `${AT}?at=${time}`))).toBe("unknown");
  });

  test("undo takes back one author's span, tries it first when asked, and does nothing twice", async () => {
    const node = makeNode();
    await editAs(node, "ben", (doc) => doc.getText("t").insert(0, "Ben was here. "));
    const from = at(node);
    await editAs(node, "ann", (doc) => doc.getText("t").insert(14, "Ann, too. "));
    await editAs(node, "ann", (doc) => doc.getText("t").delete(0, 4));
    node.advance(HOUR);
    const undo = async (body: Json, query = ""): Promise<Json> =>
      node.json("POST", `${AT}/undo${query}`, { author: "ann", from, ...body });
    const shown = { t: "Ben was here. " };
    expect(await undo({}, "?dryRun")).toMatchObject({ dryRun: true, edits: 2, shown });
    expect(await text(node)).toBe("was here. Ann, too. ");
    expect(await undo({ reason: "by mistake" })).toMatchObject({ edits: 2, shown });
    expect(await text(node)).toBe("Ben was here. ");
    expect(await undo({ from: "2001-01-01T00:00:00Z" })).toMatchObject({ edits: 0, shown });
    const { edits } = await node.json("GET", `${AT}/history`);
    expect(edits.map(({ author, undone }: Json) => [author, undone])).toEqual([
      ["anonymous", undefined],
      ["ann", true],
      ["ben", undefined],
    ]);
    expect(edits[0].reason).toMatch(/^undo of ann from .*: by mistake$/);
    // An undo is an edit, which can be undone.
    expect(await undo({ author: "anonymous" })).toMatchObject({ edits: 1, shown: { t: "was here. Ann, too. " } });
    expect(await undo({ author: "nobody" })).toMatchObject({ edits: 0 });
    expect(await undo({ from: "2001-01-01T00:00:00Z", to: "2001-01-02T00:00:00Z" })).toMatchObject({
      type: "too-long-ago",
    });
  });

  test("events tell edits as they are on disk, and the deletion", async () => {
    const node = makeNode();
    const { body } = await node.call("GET", `${AT}/events`);
    const reader = (body as ReadableStream<Uint8Array>).getReader();
    const next = async (): Promise<string> => new TextDecoder().decode((await reader.read()).value);
    expect(await next()).toMatch(/^event: open/);
    await editAs(node, "ann", (doc) => doc.getText("t").insert(0, "a"));
    await put(node, "x", {}, "/v1/documents/notes/other");
    expect(await next()).toMatch(
      /^event: edit\ndata: {"author":"ann","node":"eu-1","region":"eu","time":"[^"]*","edits":1,/,
    );
    await node.call("DELETE", AT);
    expect(await next()).toMatch(/^event: deleted/);
    await reader.cancel();
    expect(node.replica.listeners).toBe(0);
  });
});

describe("a document is a record like others", () => {
  const shown = { text: "hello" };

  test("a read, a listing with values, a batch and explain show what is in it", async () => {
    const node = makeNode();
    await put(node, "hello");
    const read = await node.call("GET", "/v1/kv/notes/today");
    expect([await read.json(), read.headers.get("starling-type")]).toEqual([shown, "document"]);
    const record = await node.json("GET", "/v1/kv/notes/today?view=record");
    expect(record).toMatchObject({ type: "document", shown, siblings: [{ type: "document", value: shown }] });
    expect((await node.json("GET", "/v1/kv/notes?values")).items).toMatchObject([{ type: "document", value: shown }]);
    expect((await node.json("GET", "/v1/kv/notes")).items).toEqual([{ key: "today", type: "document" }]);
    const items = [{ action: "get", bucket: "notes", key: "today" }];
    expect((await node.json("POST", "/v1/batch", { items })).results).toMatchObject([
      { type: "document", value: shown },
    ]);
    const explained = await node.json("GET", "/v1/explain/notes/today");
    expect(explained).toMatchObject({ type: "document", shown, dots: [{ author: "anonymous", engine: "yjs" }] });
  });

  test("a listing with many documents comes in several pages", async () => {
    const node = makeNode();
    for (const key of ["a", "b", "c"]) await put(node, key.repeat(600_000), {}, `/v1/documents/notes/${key}`);
    const first = await node.json("GET", "/v1/kv/notes?values");
    const second = await node.json("GET", `/v1/kv/notes?values&cursor=${first.cursor}`);
    expect([first, second].map(({ items }) => items.map(({ key }: Json) => key))).toEqual([["a", "b"], ["c"]]);
    expect(second.cursor).toBeUndefined();
  });

  test("one that nests deeper than JSON goes is shown as that, and hides no other", async () => {
    const node = makeNode();
    const doc = new Y.Doc();
    let map = doc.getMap<unknown>("m");
    for (let i = 0; i < 100; i++) {
      const inner = new Y.Map<unknown>();
      map.set("in", inner);
      map = inner;
    }
    await post(node, Y.encodeStateAsUpdate(doc));
    await put(node, "hello", {}, "/v1/documents/notes/zz");
    const response = await node.call("GET", "/v1/kv/notes/today");
    expect([response.status, await slugOf(response)]).toEqual([406, "too-deep"]);
    const { items } = await node.json("GET", "/v1/kv/notes?values");
    expect(items.map(({ value }: Json) => value)).toMatchObject([{ problem: "too-deep" }, shown]);
    const lines = await exported(node, "?bucket=notes");
    expect(await importText(makeNode(1), lines.join("\n"))).toMatchObject({ written: 2, refused: 0 });
  });

  test("beside a register that was written elsewhere it is a conflict, in which both can be seen and chosen", async () => {
    const [one, two] = [makeNode(), makeNode(1)];
    await put(one, "hello");
    two.advance(1_000);
    await two.call("PUT", "/v1/kv/notes/today", { headers: { "content-type": "text/plain" }, body: "register" });
    exchange(one, two);
    const { conflicts } = await one.json("GET", "/v1/conflicts");
    const values = conflicts[0].places[0].siblings.map(({ value }: Json) => value);
    expect(values).toHaveLength(2);
    expect(values).toEqual(expect.arrayContaining([shown, "register"]));
    const { dots } = conflicts[0].places[0].siblings.find(({ type }: Json) => type === "document");
    const choose = { choose: dots[0].dot };
    for (const query of ["?dryRun", ""])
      expect(await one.json("POST", `/v1/conflicts/${conflicts[0].id}/resolve${query}`, choose)).toMatchObject({
        settled: true,
        shown,
      });
    expect(await text(one)).toBe("hello");
  });

  test("begun with two libraries at once it is a conflict: both are edited on until one is chosen", async () => {
    const [one, two] = [makeNode(), makeNode(1)];
    const theirs = Automerge.from({ text: "theirs" });
    const change = (doc: Automerge.Doc<{ text: string }>): Promise<Response> =>
      two.call("POST", AT, { headers: { "content-type": AUTOMERGE }, body: Buffer.from(Automerge.save(doc)) });
    await put(one, "ours");
    two.advance(1_000);
    expect((await change(theirs)).status).toBe(204);
    exchange(one, two);
    // Whoever edits either of them leaves the other.
    const longer = Automerge.change(theirs, (doc) => {
      doc.text = "theirs, too";
    });
    expect((await change(longer)).status).toBe(204);
    const closed: string[] = [];
    await one.deps.documents.use({ bucket: "notes", key: "today" }, "yjs", async (room) => {
      room.join({ onUpdate: () => {}, onClosed: (reason) => void closed.push(reason) });
    });
    await editAs(one, "Ada", (doc) => doc.getText("text").insert(4, ", too"));
    exchange(one, two);
    const { conflicts } = await one.json("GET", "/v1/conflicts");
    const siblings: Json[] = conflicts[0].places[0].siblings;
    const values = siblings.map(({ engine, value }) => [engine, value.text]).sort();
    expect(values).toEqual([
      ["automerge", "theirs, too"],
      ["yjs", "ours, too"],
    ]);
    expect((await one.json("GET", "/v1/explain/notes/today")).dots.map(({ why }: Json) => why).sort()).toEqual([
      "only",
      "other-type",
    ]);
    expect((await fetched(one)).getText("text").toString()).toBe("ours, too");
    const chosen = siblings.find(({ engine }) => engine === "automerge").dots[0].dot;
    const settled = await one.json("POST", `/v1/conflicts/${conflicts[0].id}/resolve`, { choose: chosen });
    expect(settled).toMatchObject({ settled: true, shown: { text: "theirs, too" } });
    await expect.poll(() => closed).toEqual(["this document is one of automerge, not of yjs"]);
    expect(await slugOf(await post(one, Y.encodeStateAsUpdate(new Y.Doc())))).toBe("wrong-engine");
    await one.json("POST", `/v1/conflicts/${conflicts[0].id}/undo`, {});
    expect((await fetched(one)).getText("text").toString()).toBe("ours, too");
  });

  test("more of them are imported than may be open at once", async () => {
    const [node, other] = [makeNode(), makeNode(1, { limits: { openDocuments: 5 } })];
    for (let i = 0; i < 20; i++) await put(node, `${i}`, {}, `/v1/documents/notes/${i}`);
    const lines = await exported(node, "?bucket=notes");
    expect(await importText(other, lines.join("\n"))).toMatchObject({ written: 20, refused: 0 });
    expect(await exported(other, "?bucket=notes")).toEqual(lines);
  });

  test("exported it is imported whole: elsewhere, over a deletion, and into a document that went on", async () => {
    const [node, other] = [makeNode(), makeNode(1)];
    await put(node, "one\ntwo\n");
    const [line = ""] = await exported(node, "?bucket=notes");
    expect(JSON.parse(line)).toMatchObject({ type: "document", engine: "yjs", value: { text: "one\ntwo\n" } });
    expect(await importText(other, line)).toMatchObject({ written: 1, refused: 0 });
    expect(await exported(other, "?bucket=notes")).toEqual([line]);
    await node.call("DELETE", AT);
    await importText(node, line);
    expect(await text(node)).toBe("one\ntwo\n");
    await put(other, "one\ntwo\nthree\n");
    await importText(other, line);
    expect(await text(other)).toBe("one\ntwo\nthree\n");
    const { errors } = await importText(
      other,
      [line.replace("yjs", "word"), line.replace(/"state":"../, '"state":"')].join("\n"),
    );
    expect(errors).toMatchObject([{ line: 1, slug: "bad-record" }, { line: 2 }]);
  });
});
