import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../../src/kernel/bytes.ts";
import type { MessageSocket } from "../../../src/runtime/env/env.ts";
import { type Json, makeNode, type Node, until } from "./harness.ts";
import { body } from "./life.ts";
import { realNode } from "./real-node.ts";
import { makeTestEnv } from "./test-env.ts";

const DISK = "disk.0123456789abcdef0123456789abcdef";
const as = (token: string): Record<string, string> => ({ authorization: `Bearer ${token}` });
const NDJSON = { accept: "application/x-ndjson" };

interface Heard {
  readonly status: number;
  readonly text: string;
  readonly isEnded: boolean;
}

interface Page {
  say(message: Json): void;
  /** Of the stream with this number. */
  heard(id: number): Heard;
  readonly closed: (readonly [code: number, reason: string])[];
  leave(): void;
  /** The bytes that wait in the socket. */
  readonly queue: { bytes: number };
}

type Asked = Pick<Node, "app" | "call" | "advance">;

async function comeTo(node: Asked, headers: Record<string, string> = {}): Promise<Page> {
  const judged = await node.app.sockets({
    method: "GET",
    target: "/v1/streams",
    headers: new Headers({ host: "127.0.0.1:7001", ...headers }),
    body: new Uint8Array(),
  });
  if (typeof judged !== "function") throw new Error(`${judged.status} ${judged.body}`);
  const heard = new Map<number, Heard>();
  const closed: Page["closed"] = [];
  let handlers: Parameters<MessageSocket["open"]>[0] | undefined;
  const nothing: Heard = { status: 0, text: "", isEnded: false };
  const queue = { bytes: 0 };
  judged({
    open: (given) => {
      handlers = given;
    },
    send: (message) => {
      const text = fromUtf8(message);
      const { id, status, end } = JSON.parse(text.slice(0, text.indexOf("\n"))) as Json;
      const before = heard.get(id) ?? nothing;
      const piece = text.slice(text.indexOf("\n") + 1);
      heard.set(id, { status: status ?? before.status, text: before.text + piece, isEnded: end ?? before.isEnded });
    },
    get queuedBytes() {
      return queue.bytes;
    },
    close: (code, reason) => void closed.push([code, reason]),
  });
  return {
    say: (message) => handlers?.onMessage(utf8(typeof message === "string" ? message : JSON.stringify(message))),
    heard: (id) => heard.get(id) ?? nothing,
    closed,
    queue,
    leave: () => handlers?.onClose(),
  };
}

const changesOf = (id: number, query: string, headers = {}): Json => ({
  id,
  method: "GET",
  path: `/v1/changes?${query}`,
  headers: { ...NDJSON, ...headers },
});
const put = (node: Asked, path: string, value: string): Promise<Response> =>
  node.call("PUT", `/v1/kv/${path}`, { headers: as(DISK), body: value });
/** Pages of a stream wait for the loop's next turn. */
const comes = (node: Asked, condition: () => boolean): Promise<void> =>
  until(() => {
    node.advance(0);
    return condition();
  });

test("one socket carries several streams, and each goes on from its token", async () => {
  const node = await realNode();
  await put(node, "a/x", "1");
  const page = await comeTo(node);
  page.say(changesOf(1, "bucket=a"));
  page.say(changesOf(2, "bucket=b"));
  await comes(node, () => [1, 2].every((id) => page.heard(id).text.includes('"token"')));
  expect(page.heard(1).text).toContain('"key":"x"');
  await put(node, "b/y", "2");
  await comes(node, () => page.heard(2).text.includes('"key":"y"'));
  expect(page.heard(1).text).not.toContain('"key":"y"');
  const [, token = ""] = /"token":"([^"]+)"/.exec(page.heard(1).text) ?? [];
  page.say({ id: 1, end: true });
  await comes(node, () => page.heard(1).isEnded);
  await put(node, "a/z", "3");
  page.say(changesOf(3, `bucket=a&since=${token}`));
  await comes(node, () => page.heard(3).text.includes('"key":"z"'));
  expect(page.heard(3).text).not.toContain('"key":"x"');
  expect(page.heard(2)).toMatchObject({ status: 200, isEnded: false });
});

test("each stream has its own token's rights, for as long as that has them", async () => {
  const diskTokenHash = () => makeTestEnv().env.sha256(utf8(DISK));
  const node = makeNode(0, { config: { clients: "tokens" }, deps: { diskTokenHash } });
  const made = async (path: string, method: string, data: Json): Promise<Json> =>
    (
      await node.call(method, path, { ...body(data), headers: { ...as(DISK), "content-type": "application/json" } })
    ).json();
  await made("/v1/roles/shop", "PUT", { grants: [{ verb: "read", bucketPrefix: "shop" }] });
  const { token, secret } = await made("/v1/tokens", "POST", { roles: ["shop"], label: "till" });
  await made("/v1/limits/till", "PUT", { streams: 1 });
  const page = await comeTo(node);
  page.say(changesOf(1, "bucket=shop"));
  page.say(changesOf(2, "bucket=notes", as(secret)));
  page.say(changesOf(3, "bucket=shop", as(secret)));
  await comes(node, () => page.heard(3).text.includes('"token"'));
  expect([1, 2, 3].map((id) => page.heard(id).status)).toEqual([401, 403, 200]);
  page.say(changesOf(4, "bucket=shop", as(secret)));
  await comes(node, () => page.heard(4).isEnded);
  expect(page.heard(4)).toMatchObject({ status: 429 });
  await node.call("DELETE", `/v1/tokens/${token}`, { headers: as(DISK) });
  node.advance(5_000);
  await comes(node, () => page.heard(3).isEnded);
});

test("a stream waits for its reader, and others go on meanwhile", async () => {
  const node = makeNode();
  for (let i = 0; i < 40; i++) await put(node, `large/${i}`, "x".repeat(20_000));
  const page = await comeTo(node);
  page.say(changesOf(1, "bucket=large"));
  await comes(node, () => page.heard(1).text.length > 250_000);
  page.say(changesOf(2, "bucket=small"));
  await comes(node, () => page.heard(2).text.includes('"token"'));
  const { text } = page.heard(1);
  expect(text.length).toBeLessThan(300_000);
  page.say({ id: 1, read: 100_000 });
  await comes(node, () => page.heard(1).text.length >= text.length + 90_000);
  expect(page.heard(1).text.length).toBeLessThan(400_000);
  await comes(node, () => {
    page.say({ id: 1, read: 100_000 });
    return page.heard(1).text.includes('"token"');
  });
  page.leave();
  await comes(node, () => page.heard(2).isEnded && page.heard(1).isEnded);
  expect(node.replica.listeners).toBe(0);
});

test("what is no stream, and one too many, is refused as by itself", async () => {
  const node = makeNode();
  const page = await comeTo(node);
  page.say({ id: 1, method: "PUT", path: "/v1/kv/b/k", body: "x" });
  page.say({ id: 2, method: "GET", path: "/v1/changes?bucket=b&prefx=a" });
  await comes(node, () => page.heard(1).isEnded && page.heard(2).isEnded);
  expect([1, 2].map((id) => [page.heard(id).status, JSON.parse(page.heard(id).text).type])).toEqual([
    [404, "not-found"],
    [400, "unknown-parameter"],
  ]);
  expect((await node.call("GET", "/v1/kv/b/k")).status).toBe(404);
  for (let id = 100; id < 201; id++) page.say(changesOf(id, "bucket=b"));
  await comes(node, () => page.heard(200).isEnded && page.heard(199).text !== "");
  expect(JSON.parse(page.heard(200).text)).toMatchObject({ type: "too-many-streams", status: 503 });
  expect(page.heard(199)).toMatchObject({ status: 200, isEnded: false });
});

test.each([
  ["no JSON", "x", /not JSON/],
  ["no number", { path: "/v1/changes?bucket=b" }, /^id: /],
  ["nothing to do", { id: 1 }, /has a path, or read, or end/],
  ["a number twice", changesOf(7, "bucket=b"), /7 is the number of a stream that is open/],
  ["an unknown member", { id: 1, end: true, more: 1 }, /more/],
])("%s ends the socket, and says why", async (_, message, reason) => {
  const node = makeNode();
  const page = await comeTo(node);
  page.say(changesOf(7, "bucket=b"));
  page.say(message);
  expect(page.closed).toEqual([[1002, expect.stringMatching(reason)]]);
});

test("a foreign page gets no socket, also where nobody has listed any, and a quiet socket ends", async () => {
  const bind = { host: "10.0.0.1", port: 7001 };
  const client = { bind, advertise: bind, names: [], allowedOrigins: [] };
  const node = makeNode(0, { config: { client, dev: false } });
  await expect(comeTo(node, { origin: "https://evil.example" })).rejects.toThrow(/403 .*foreign-origin/);
  const page = await comeTo(node, { origin: "http://127.0.0.1:7001" });
  node.advance(60_000);
  expect(page.closed).toEqual([]);
  node.advance(10_000);
  expect(page.closed).toEqual([[1000, "nothing was asked"]]);
});

test("what waits in a socket is counted, and its streams wait until it is sent", async () => {
  const node = makeNode();
  const { account } = node.env;
  const used = (): number => account.bytesMaxOf("streams") - account.freeBytes("streams");
  const page = await comeTo(node);
  page.queue.bytes = 2 ** 20;
  page.say(changesOf(1, "bucket=b"));
  await until(() => page.heard(1).status === 200);
  await put(node, "b/k", "v");
  expect([page.heard(1).text, used() > 2 ** 20]).toEqual(["", true]);
  page.queue.bytes = 0;
  node.advance(100);
  await until(() => page.heard(1).text.includes('"key":"k"'));
  page.leave();
  await until(() => used() === 0);
});
