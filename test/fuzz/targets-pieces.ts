import { createHash } from "node:crypto";
import { MAX_DEPTH, type Row, writeDots } from "../../crdt/index.ts";
import { linesOf } from "../../src/api/http/request/lines.ts";
import { targetOf } from "../../src/api/http/request/target.ts";
import type { HttpRequest } from "../../src/api/listener/request.ts";
import { LWW, Policies } from "../../src/core/conflicts/policy.ts";
import { checkKey } from "../../src/db/keys.ts";
import { mergePatchOps } from "../../src/db/records/merge-patch.ts";
import type { ContextSummaries } from "../../src/db/tokens/context-summary.ts";
import { parseTags } from "../../src/db/tokens/etag.ts";
import { Tokens } from "../../src/db/tokens/tokens.ts";
import { parseJson } from "../../src/db/values/json.ts";
import { recordFrom } from "../../src/db/values/record-line.ts";
import { InputError } from "../../src/kernel/assert.ts";
import { concatBytes, isWellFormed, toBase64Url, utf8, Writer } from "../../src/kernel/bytes.ts";
import { Mac } from "../../src/kernel/mac.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import { TextTranscoder } from "../../src/kernel/text-encoding.ts";
import { mutateBytes, pick } from "./mutate.ts";
import { claim, MILLION_DOTS_MS, type Target, unlessRefused } from "./target.ts";
import { SAMPLED_ROWS, VECTORS } from "./targets-crdt.ts";
import { mutated, toJsonText, treeOf } from "./tree.ts";

const sha256 = (bytes: Uint8Array): Uint8Array => new Uint8Array(createHash("sha256").update(bytes).digest());
const SALT = new Uint8Array(16).fill(7);
/** Those of a replica whose vectors match no summary. It issues none either. */
const summaries: ContextSummaries = {
  ofPartition: () => {
    throw new Error("these tokens have no summaries");
  },
  inPartition: () => "differs",
};
const tokens = new Tokens({ sha256, salt: SALT, clusterId: "c-1", summaries });
const KEY = { bucket: "b", key: "k" };
const PURPOSES = ["context", "session", "cursor"] as const;
const SCOPES = { context: "b\0k", session: "", cursor: "kv b" };
const latin1 = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");

function tokenSeeds(): string[] {
  const vectors = VECTORS.slice(0, 20);
  return [
    ...SAMPLED_ROWS.slice(0, 30).flatMap((one) => tokens.contexts.ofRow(KEY, one) ?? []),
    ...vectors.flatMap((one, i) => tokens.sessions.issue([{ partition: i, vector: one }]) ?? []),
    tokens.cursors.issue("kv b", []),
    tokens.cursors.issue("kv b", ["b", "some/key"]),
  ];
}

/** What somebody who knows the salt could send: the MAC is right, the body is noise. */
function resealed(rng: Rng): Uint8Array {
  const purpose = pick(rng, PURPOSES);
  const signed = mutateBytes(rng, bodies());
  const mac = new Mac(sha256, sha256(new Writer().raw(SALT).raw(utf8("tokens")).finish()));
  const covered = mac.begin().text(purpose).text("c-1").text(SCOPES[purpose]);
  const start = covered.length;
  return utf8(toBase64Url(mac.end(covered.raw(signed)).finish().subarray(start)));
}

let signedBodies: Uint8Array[] | undefined;
function bodies(): Uint8Array[] {
  signedBodies ??= tokenSeeds().map((token) => {
    const bytes = Buffer.from(token, "base64url");
    return new Uint8Array(bytes.subarray(0, bytes.length - 16));
  });
  return signedBodies;
}

function parseToken(input: Uint8Array): boolean {
  const text = latin1(input);
  const context = unlessRefused(() => tokens.contexts.open(KEY, text));
  const session = unlessRefused(() => tokens.sessions.open(text));
  const cursor = unlessRefused(() => tokens.cursors.open("kv b", text));
  const opened = [context, session, cursor].filter((one) => one !== undefined);
  claim(opened.length <= 1, "is good for more than one purpose");
  if (context && "dots" in context) {
    const out = new Writer();
    writeDots(out, context.dots);
    claim(latin1(Buffer.from(text, "base64url")).includes(latin1(out.finish())), "names other dots than it says");
  }
  if (cursor) claim(tokens.cursors.issue("kv b", cursor) === text, "is another cursor than its parts make");
  return opened.length === 1;
}

const RECORDS: readonly unknown[] = [
  { bucket: "b", key: "k", value: { a: [1, "x", null] } },
  { bucket: "b", key: "k", type: "register", value: "text", contentType: "text/plain" },
  { bucket: "b", key: "k", value: { $b64: "AAECAw==" }, contentType: "image/png" },
  { bucket: "b", key: "k", type: "counter", value: "90071992547409930", conflict: "c1" },
  { bucket: "b", key: "k", type: "flag", value: true },
  { bucket: "b", key: "k", type: "set", value: ["a", 1, true, { $b64: "AA==" }] },
  {
    bucket: "b",
    key: "k",
    type: "map",
    value: { a: 1, in: { type: "map", value: { c: { type: "counter", value: -3 }, s: { type: "set", value: [] } } } },
    siblings: [{ path: ["a"], value: 2 }],
  },
];
const RECORD_TREES = RECORDS.map(treeOf);

function parseRecord(input: Uint8Array): boolean {
  const record = unlessRefused(() => recordFrom(parseJson(input), new Policies(() => null)));
  if (!record) return false;
  claim(/^[a-z0-9._-]{1,64}$/.test(record.bucket), "has a bucket that has no name");
  for (const { path } of [...record.ops, ...record.siblings.flat()]) claim(path.length <= MAX_DEPTH, "is too deep");
  return true;
}

const PATCHES: readonly unknown[] = [
  { a: 1, b: null, c: { d: "x", e: null } },
  { title: "Hello!", author: { familyName: null }, tags: ["example"] },
  [],
];
const PATCH_TREES = PATCHES.map(treeOf);

const STAMP = { hlc: { ms: 1, counter: 0 }, author: "a", suspect: false };
function rowOf(cells: { path: string[]; json: string }[]): Row {
  const made = cells.map(({ path, json }, i) => {
    const dot = { actor: "a@1.00000000" as never, seq: i + 1 };
    const content = { kind: "register" as const, contentType: "application/json", bytes: utf8(json) };
    return [`${dot.actor}:${dot.seq}` as never, { dot, path, content, stamp: STAMP }] as const;
  });
  return { cells: new Map(made), stubs: new Map() };
}
const ROWS: readonly Row[] = [
  rowOf([]),
  rowOf([{ path: [], json: '{"a":{"b":[1]},"__proto__":1}' }]),
  rowOf([
    { path: ["a"], json: "1" },
    { path: ["c", "d"], json: '{"x":{"y":1}}' },
  ]),
];

function parsePatch(input: Uint8Array): boolean {
  const patch = unlessRefused(() => ({ value: parseJson(input) }));
  if (!patch) return false;
  let accepted = false;
  for (const one of ROWS) {
    const ops = unlessRefused(() => mergePatchOps(one, patch.value, LWW, 1_000).ops);
    for (const { path } of ops ?? []) claim(path.length <= MAX_DEPTH, "makes paths that are too deep");
    accepted ||= ops !== undefined;
  }
  claim(Object.getOwnPropertyNames(Object.prototype).length === PROTOTYPE_NAMES, "changes all objects");
  return accepted;
}
const PROTOTYPE_NAMES = Object.getOwnPropertyNames(Object.prototype).length;

const MAX_LINE = 40;

/** The lines as one reads them with all bytes at hand, a letter for each byte. Undefined for what is no text. */
function plainLines(input: Uint8Array): (string | null)[] | undefined {
  const saved = new TextTranscoder();
  const text = unlessRefused(() => concatBytes([saved.take(input), saved.end()]));
  return (
    text &&
    latin1(text)
      .split("\n")
      .map((line) => (line.length > MAX_LINE ? null : line.replace(/^\xef\xbb\xbf/, "").replace(/[ \t\r]+$/, "")))
      .filter((line) => line !== "")
  );
}

async function parseLines(input: Uint8Array): Promise<boolean> {
  const step = 1 + ((input[0] ?? 0) % 50);
  let from = 0;
  const body = new ReadableStream<Uint8Array>({
    pull(controller) {
      if (from >= input.length) controller.close();
      else controller.enqueue(input.subarray(from, from + step));
      from += step;
    },
  });
  const wanted = plainLines(input);
  const found: (string | null)[] = [];
  try {
    for await (const lines of linesOf(body, MAX_LINE)) found.push(...lines.map(({ bytes }) => bytes && latin1(bytes)));
  } catch (error) {
    if (error instanceof InputError && !wanted) return false;
    throw error;
  }
  claim(JSON.stringify(found) === JSON.stringify(wanted), "is cut into other lines");
  return found.length > 0 && !found.includes(null);
}

const URLS = [
  "/b/k?view=record&limit=5",
  "/b/a%2Fb/c%20d?key=",
  "/b?key64=YWJj",
  "/b/%F0%9F%90%A6?prefix=a+b&x=%00",
  "/",
];

function parseUrl(input: Uint8Array): boolean {
  const [path = "", search = ""] = latin1(input).split("?", 2);
  const call = { path: `/v1/kv${path}`, search } as HttpRequest;
  const target = unlessRefused(() => {
    const found = targetOf(call, "/v1/kv");
    if (found.key !== null) checkKey(found.key, 1024);
    return found;
  });
  if (!target) return false;
  claim(target.key === null || (isWellFormed(target.key) && utf8(target.key).length <= 1024), "has a bad key");
  return true;
}

const TAGS = ['"abc"', 'W/"abc", "def-record"', "*", '"",""'];
const NDJSON = ['\ufeff{"a":1}\n \t\r\n{"b":2}\r\n\n', "x".repeat(41), "\n\r\n", `${"y".repeat(40)}\n{"last":true}`];

export const PIECE_TARGETS: readonly Target[] = [
  {
    name: "http-token",
    seeds: () => tokenSeeds().map(utf8),
    structured: resealed,
    parse: parseToken,
    inputMs: MILLION_DOTS_MS,
  },
  {
    name: "http-record-line",
    seeds: () => RECORDS.map((one) => utf8(JSON.stringify(one))),
    structured: (rng) => utf8(toJsonText(mutated(rng, RECORD_TREES))),
    parse: parseRecord,
  },
  {
    name: "http-merge-patch",
    seeds: () => PATCHES.map((one) => utf8(JSON.stringify(one))),
    structured: (rng) => utf8(toJsonText(mutated(rng, PATCH_TREES))),
    parse: parsePatch,
  },
  { name: "http-lines", seeds: () => NDJSON.map(utf8), parse: parseLines, isAsync: true },
  { name: "http-url", seeds: () => URLS.map(utf8), parse: parseUrl },
  {
    name: "http-etag",
    seeds: () => TAGS.map(utf8),
    parse: (input) => unlessRefused(() => ({ tags: parseTags(latin1(input)) })) !== undefined,
  },
];
