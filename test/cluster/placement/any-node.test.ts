import { describe, expect, it } from "vitest";
import * as Y from "yjs";
import "../../../src/replica/documents/yjs.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { settled } from "../../sim/homes.ts";
import { type Ask, clientAt, numbered, OUTSIDE, pagesOf, puts, type Reply, withHome } from "./records-kit.ts";

// One script of requests goes to a bucket without a home, and to a bucket in a home of four shards at a node that holds none of them.

/** The members in which the answers may differ: tokens and ids, which depend on the bucket's name or the replica; times; and owners. */
const NAMED_EXCEPTIONS =
  /"(cursor|context|etag|conflict|instance|id|expires|started|finished|durable|heldFrom|at|node)":"(?:[^"\\]|\\.)*"/g;
const HEADERS = [
  "content-type",
  "preference-applied",
  "idempotent-replayed",
  "starling-type",
  "starling-bounds",
  "allow",
];

interface Stage {
  readonly c: SimCluster;
  readonly ask: Ask;
  readonly bucket: string;
}

async function answersTo(c: SimCluster, bucket: string, script: (stage: Stage) => Promise<void>): Promise<string[]> {
  const answers: string[] = [];
  const client = clientAt(c, OUTSIDE);
  const lineOf = (request: string, { status, headers, text }: Reply): string =>
    [request.replace(/(cursor=|delete-)[\w-]+/, "$1"), status, ...HEADERS.map((name) => headers.get(name))]
      .concat(String(headers.has("starling-session")), text.replaceAll(NAMED_EXCEPTIONS, '"$1"'))
      .join(" ")
      .replace(/ at \S+ through node \w+/, "")
      .replaceAll(bucket, "BUCKET");
  const ask: Ask = async (request, body, headers) => {
    const reply = await client(request, body, headers);
    answers.push(...lineOf(request, reply).split(/(?<=\}),(?=\{)|\n/));
    return reply;
  };
  await script({ c, ask, bucket });
  return answers;
}

function expectAlike(seed: number, settings: object, script: (stage: Stage) => Promise<void>): Promise<void> {
  return withHome(seed, settings, async (c) => {
    const plain = await answersTo(c, "loose", script);
    await settled(c);
    expect(await answersTo(c, "homed", script)).toEqual(plain);
    expect(plain.filter((line) => / 20\d /.test(line)).length).toBeGreaterThan(5);
  });
}

const ODD_KEYS = ["a", "a/", "a/b", "a/b/c", "a//", "a0", "é", "\uffff", "😀", "b/\u{10ffff}", "b/\u{10ffff}x", "z z"];
const FILES = ["docs", "pics", "src"].flatMap((folder) => numbered(12, `${folder}/`));

async function listings({ ask, bucket }: Stage): Promise<void> {
  const list = `/v1/kv/${bucket}`;
  await ask(`GET ${list}`);
  await ask("POST /v1/batch", { items: puts(bucket, [...ODD_KEYS, ...FILES, ...numbered(60)]) });
  await ask(`PUT ${list}/digits`, '{"n": 123456789012345678901234567890, "f": 1.10}');
  await ask(`PUT ${list}/text`, 'a "line"\nand more', { "content-type": "text/plain" });
  await ask(`POST /v1/ops/${bucket}/large`, { ops: [{ op: "increment", by: "9007199254740993" }] });
  await ask(`PUT ${list}/later?ttl=1h`, 1);
  await ask(`DELETE ${list}/k0007`);
  for (const query of ["", "limit=1000&values", "limit=17", "limit=5&prefix=docs/&values", "prefix=none", "r=quorum"])
    await pagesOf([ask], `${list}?${query}`);
  for (const query of ["limit=1000", "limit=7", "prefix=a/", "prefix=b/", "prefix=pics&limit=2"])
    await pagesOf([ask], `${list}?delimiter=/&${query}`);
  for (const query of ["limit=0", "cursor=x", "valuse", "values=1", "r=most", "r=session", "partial&limit=3"])
    await ask(`GET ${list}?${query}`);
  await ask(`GET ${list}`, undefined, { "starling-session": "nonsense" });
  await ask(`PUT ${list}`, 1);
}

async function batches({ ask, bucket }: Stage): Promise<void> {
  const item = (action: string, key: string, more = {}): object => ({ action, bucket, key, ...more });
  const count = (key: string, by: unknown = 1): object => item("ops", key, { ops: [{ op: "increment", by }] });
  const keys = numbered(12);
  const mixed = [
    ...keys.map((key) => count(key)),
    count("k0001", "9007199254740993"),
    item("put", "k0002", { value: 1 }),
    item("get", "k0001"),
    item("put", "v", { value: { a: [1e20, null] }, ttl: "1h" }),
    item("get", "v"),
    item("get", "absent"),
    item("delete", "k0003"),
    item("put", "", { value: 1 }),
    { action: "get", bucket: "No Name", key: "k" },
    item("put", "v", { value: 2, ifNoneMatch: "*" }),
    item("put", "w", { value: 2, context: "99~nonsense" }),
  ];
  await ask("POST /v1/batch", { items: mixed });
  const named = { "idempotency-key": `once ${bucket}` };
  const twice = { items: [...keys, ...keys].map((key) => count(`n${key}`)) };
  for (const query of ["", "?w=all"]) await ask(`POST /v1/batch${query}`, twice, named);
  await ask("POST /v1/batch", { items: keys.map((key) => count(`n${key}`, 2)) }, named);
  await ask("POST /v1/batch?r=quorum", { items: keys.map((key) => item("get", `n${key}`)) });
  await ask("POST /v1/batch", { items: keys.map((key) => count(key)) }, { prefer: "return=minimal" });
  await ask("POST /v1/batch?atomic", { items: [count("o/head"), count("o/line"), item("get", "o/head")] });
  await ask("POST /v1/batch?atomic", { items: [count("o/head"), item("put", "o/line", { value: 1 })] });
  await ask("POST /v1/batch?atomic", { items: [count("o/head"), count("")] });
  await ask(`GET /v1/kv/${bucket}/o/head`);
  for (const query of ["w=most", "r=most", "atomic=1", "wait", "timeoutMs=x"])
    await ask(`POST /v1/batch?${query}`, { items: keys.map((key) => count(key)) });
  for (const body of ["[", { items: [] }, { items: [item("fly", "k")] }, { items: puts(bucket, numbered(1_001)) }])
    await ask("POST /v1/batch", body);
  await ask("POST /v1/batch", { items: puts(bucket, keys) }, { "idempotency-key": "x".repeat(129) });
  await pagesOf([ask], `/v1/kv/${bucket}?values`);
}

const linesOf = (...lines: unknown[]): string =>
  lines.map((line) => (typeof line === "string" ? line : JSON.stringify(line))).join("\n");

async function importsAndExports({ ask, bucket }: Stage): Promise<void> {
  const line = (key: string, more: object): object => ({ bucket, key, ...more });
  const file = linesOf(
    ...[...ODD_KEYS, ...numbered(700)].map((key) => line(key, { value: { key } })),
    "",
    "not JSON",
    "17",
    { key: "k" },
    line("", { value: 1 }),
    line("\ud800", { value: 1 }),
    line("x", { size: 1 }),
    line("counter", { type: "counter", value: "9007199254740993" }),
    line("seats", { type: "counter", value: 5, min: 0 }),
    line("map", { type: "map", value: { a: 1, tags: { type: "set", value: ["x"] } } }),
    line("two", { value: 1, siblings: [{ value: 2 }] }),
    line("none", { type: "set", value: [] }),
    line("over", { value: 1, expires: "2001-01-01T00:00:00Z" }),
    line("later", { value: 1, ttl: "1h" }),
    line("k0001", { value: "again" }),
    line("k0002", { type: "flag", value: true }),
    `{"bucket":"${bucket}","key":"lossy","value":123456789012345678901}`,
  );
  await ask("POST /v1/import?firstLine=1000", file);
  const counters = numbered(8, "n").map((key) => line(key, { type: "counter", value: 1 }));
  const named = { "idempotency-key": `job ${bucket}` };
  await ask("POST /v1/import", linesOf(...counters), named);
  await ask(`POST /v1/ops/${bucket}/n0006`, { ops: [{ op: "increment", by: 10 }] });
  await ask("POST /v1/import?firstLine=4", linesOf(...counters.slice(3)), named);
  await ask("POST /v1/import", linesOf(...numbered(150).map((key) => line(key, { type: "none" }))));
  for (const body of ["", "[1]", "{\n}"]) await ask("POST /v1/import", body);
  await ask("POST /v1/import?firstLine=0", file);
  await ask("POST /v1/import", file, { "content-type": "text/csv" });
  for (const query of ["", "&prefix=a", "&prefix=none", "&limit=1"])
    await ask(`GET /v1/export?bucket=${bucket}${query}`);
  await ask(`GET /v1/export?bucket=${bucket}!`);
}

async function deletions({ c, ask, bucket }: Stage): Promise<void> {
  const list = `/v1/kv/${bucket}`;
  await ask("POST /v1/batch", { items: puts(bucket, [...FILES, ...numbered(30)]) });
  for (const query of ["", "all&prefix=a", "prefix=k&wait", "all&dryRun", "prefix=docs/&dryRun"])
    await ask(`DELETE ${list}?${query}`);
  await ask(`DELETE ${list}?all`, undefined, { "idempotency-key": "k" });
  for (const query of ["prefix=docs/", "prefix=none", "all"]) {
    const operation = (await ask(`DELETE ${list}?${query}`)).headers.get("location");
    await c.kernel.sleep(2_000);
    for (const request of [`GET ${operation}`, `GET ${operation}?x`, `DELETE ${operation}`, `GET ${list}`])
      await ask(request);
  }
  for (const method of ["GET", "DELETE"]) await ask(`${method} /v1/operations/delete-0`);
}

async function singleRecords({ c, ask, bucket }: Stage): Promise<void> {
  const at = (key: string): string => `/v1/kv/${bucket}/${key}`;
  const { headers } = await ask(`PUT ${at("k")}`, { a: 1 });
  await ask(`GET ${at("k")}`, undefined, { "if-none-match": headers.get("etag") ?? "" });
  await ask(`PATCH ${at("k")}`, { b: 2 }, { "content-type": "application/merge-patch+json" });
  await ask(`PUT ${at("k")}`, 2, { "if-match": headers.get("etag") ?? "" });
  await ask(`PUT ${at("short")}?ttl=1s`, 1);
  await ask(`POST /v1/ops/${bucket}/show/seats`, { ops: [{ op: "bound", value: 3, min: 0 }] });
  const counter = { bucket, key: "show/seats" };
  for (const by of [2, 0]) await ask(`POST /v1/holds/${bucket}/show/mine?ttl=1s`, { op: "take", counter, by });
  await ask(`POST /v1/holds/${bucket}/show/mine`, { op: "giveBack" });
  // A DELETE leaves a trace until the expired row is reaped, and each shard reaps at its own times.
  await c.kernel.sleep(20_000);
  for (const method of ["GET", "DELETE", "GET"])
    for (const key of ["k", "short", "show/seats"]) await ask(`${method} ${at(key)}`);
}

async function documents({ ask, bucket }: Stage): Promise<void> {
  const doc = new Y.Doc();
  doc.clientID = 1;
  doc.getText("body").insert(0, "Hello");
  const state = Buffer.from(Y.encodeStateAsUpdate(doc)).toString("base64");
  const lines = numbered(5).map((key) => ({ bucket, key, type: "document", engine: "yjs", state }));
  await ask("POST /v1/import", linesOf(...lines, { ...lines[0], state: "AAAAA" }));
  const at = `/v1/documents/${bucket}/k0001`;
  const text = { accept: "text/plain", "content-type": "text/plain" };
  await ask(`GET /v1/export?bucket=${bucket}`);
  await ask(`PUT ${at}?field=body`, "Hello, world", text);
  await ask(`GET ${at}?field=body`, undefined, text);
  for (const request of [`GET ${at}`, `GET /v1/kv/${bucket}`, `DELETE ${at}`, `GET /v1/kv/${bucket}?values`])
    await ask(request);
}

describe("a node that holds no shard of a home answers as for a bucket without a home", () => {
  it("to listings", () => expectAlike(1, {}, listings));
  it("to batches", () => expectAlike(2, { together: "/" }, batches));
  it("to imports and exports", () => expectAlike(3, {}, importsAndExports));
  it("to calls about documents", () => expectAlike(6, {}, documents));
  it("to deletions", () => expectAlike(4, {}, deletions));
  it("to calls about single records, their ends and their holds", () =>
    expectAlike(5, { together: "/" }, singleRecords));
});
