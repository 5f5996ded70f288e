import { expect, test } from "vitest";
import { utf8 } from "../../../src/kernel/bytes.ts";
import type { MessageSocket } from "../../../src/runtime/env/env.ts";
import { connectionFrom, type Json, makeNode, type Node } from "./harness.ts";
import { body } from "./life.ts";
import { makeTestEnv } from "./test-env.ts";

const DISK = "disk.0123456789abcdef0123456789abcdef";
const diskTokenHash = () => makeTestEnv().env.sha256(utf8(DISK));

const as = (token: string, init: Json = {}): RequestInit => ({
  ...init,
  headers: { ...init.headers, authorization: `Bearer ${token}` },
});

async function nodeWith(
  limits: Json,
  roles = ["writer"],
  home: { shards?: number; holds?: boolean } = {},
): Promise<{ node: Node; till: string; other: string }> {
  const node = makeNode(0, { config: { clients: "tokens" }, deps: { diskTokenHash }, ...home });
  const tokenFor = async (label: string): Promise<string> =>
    ((await (await node.call("POST", "/v1/tokens", as(DISK, body({ roles, label })))).json()) as Json).secret;
  const [till, other] = [await tokenFor("till"), await tokenFor("other")];
  for (const [who, one] of Object.entries(limits))
    expect((await node.call("PUT", `/v1/limits/${who}`, as(DISK, body(one)))).status).toBe(200);
  return { node, till, other };
}

/** How many of so many requests at once are taken, and the first refusal. */
async function taken(count: number, ask: () => Promise<Response>): Promise<[number, Response | undefined]> {
  const answers = await Promise.all(Array.from({ length: count }, ask));
  const refused = answers.filter(({ status }) => status === 429);
  return [answers.length - refused.length, refused[0]];
}

test("a label's rates hold for reads and writes apart, for nobody else, and change while the node runs", async () => {
  const { node, till, other } = await nodeWith({ till: { reads: 5, writes: 2 } });
  const put = (token: string) => () => node.call("PUT", "/v1/kv/b/k", as(token, { body: "x" }));
  const get = (token: string) => () => node.call("GET", "/v1/kv/b/k", as(token));
  const [writes, refused] = await taken(10, put(till));
  expect(writes).toBe(2);
  expect(refused?.headers.get("retry-after")).toBe("1");
  expect(await refused?.json()).toMatchObject({ type: "too-many-requests", limit: "writes" });
  expect((await taken(10, get(till)))[0]).toBe(5);
  for (const ask of [put(other), get(other), put(DISK)]) expect((await taken(10, ask))[0]).toBe(10);
  node.advance(500);
  expect((await taken(10, put(till)))[0]).toBe(1);
  await node.call("PUT", "/v1/limits/till", as(DISK, body({ writes: 100 })));
  node.advance(1_000);
  expect((await taken(50, put(till)))[0]).toBe(50);
  expect((await node.call("DELETE", "/v1/limits/till", as(DISK))).status).toBe(204);
  expect((await taken(150, put(till)))[0]).toBe(150);
  const log = await (await node.call("GET", "/v1/audit?what=refused", as(DISK))).text();
  expect(JSON.parse(log.split("\n")[0] ?? "")).toMatchObject({ what: "refused.too-many-requests", by: "till" });
});

test("a role's limits hold for each who has it, unless the label has its own", async () => {
  const { node, till, other } = await nodeWith({ writer: { writes: 3 }, other: { writes: 6 } });
  const put = (token: string) => () => node.call("PUT", "/v1/kv/b/k", as(token, { body: "x" }));
  expect((await taken(10, put(till)))[0]).toBe(3);
  expect((await taken(10, put(other)))[0]).toBe(6);
});

test.each([
  ["without a home", { shards: 0 }],
  ["in a local shard", { shards: 1, holds: true }],
  ["in a remote shard", { shards: 1 }],
])("each item of an atomic batch %s counts once", async (_, home) => {
  const { node, till } = await nodeWith({ till: { writes: 10 } }, ["writer"], home);
  const items = ["j", "k"].map((key) => ({ action: "put", bucket: "b", key, value: 1 }));
  expect((await node.call("POST", "/v1/batch?atomic=true", as(till, body({ items })))).status).toBe(200);
  expect((await taken(10, () => node.call("PUT", "/v1/kv/b/k", as(till, { body: "x" }))))[0]).toBe(8);
});

test("bytes are counted once they came, and what is too much is waited for", async () => {
  const { node, till } = await nodeWith({ till: { bytes: 1_000 } });
  const handle = (): Promise<Json> =>
    node.app.answer({
      method: "PUT",
      target: "/v1/kv/b/k",
      headers: new Headers({ host: "localhost", authorization: `Bearer ${till}` }),
      body: new Uint8Array(5_000),
    }) as Promise<Json>;
  expect((await handle()).status).toBe(204);
  expect(await handle()).toMatchObject({ status: 429, headers: { "retry-after": "4" } });
  node.advance(4_000);
  expect((await handle()).status).toBe(204);
});

test("streams and editors are counted while they are open", async () => {
  const { node, till } = await nodeWith({ till: { streams: 2 } });
  const open = () => node.call("GET", "/v1/changes?bucket=b", as(till));
  const first = (await open()).body?.getReader();
  await first?.read();
  const edit = () =>
    node.app.sockets({
      method: "GET",
      target: `/v1/yjs/notes/today?access_token=${till}`,
      headers: new Headers({ host: "127.0.0.1:7001" }),
      body: new Uint8Array(),
    });
  let close: () => void = () => {};
  const socket: MessageSocket = {
    open: ({ onClose }) => {
      close = onClose;
    },
    send: () => {},
    queuedBytes: 0,
    close: () => {},
  };
  const taken = await edit();
  if (typeof taken === "function") taken(socket);
  expect((await open()).status).toBe(429);
  expect(await edit()).toMatchObject({ status: 429 });
  close();
  const second = (await open()).body?.getReader();
  await second?.read();
  expect((await open()).status).toBe(429);
  await first?.cancel();
  expect((await open()).status).toBe(200);
});

test("connections count for who asked on them last, until they close; one more is refused by name, and ends", async () => {
  const { node, till, other } = await nodeWith({ till: { connections: 2 } });
  const [a, b, c] = ["10.0.0.1", "10.0.0.1", "10.0.0.2"].map((from) => connectionFrom(from));
  const ask = async (by: typeof a, token = till): Promise<number | Json> => {
    const request = new Request("http://localhost/v1/kv/b", as(token));
    const answer = await node.app.fetch(request, undefined, by);
    return answer.ok ? 200 : { ...((await answer.json()) as Json), connection: answer.headers.get("connection") };
  };
  const refused = { status: 429, limit: "connections", detail: expect.stringMatching(/^"till" /), connection: "close" };
  expect([await ask(a), await ask(b), await ask(b)]).toEqual([200, 200, 200]);
  expect(await ask(c)).toMatchObject(refused);
  expect([await ask(b, other), await ask(c)]).toEqual([200, 200]); // b is the other's by now
  expect(await ask(b)).toMatchObject(refused);
  a?.close();
  expect(await ask(b)).toBe(200);
  expect(await ask(a)).toMatchObject(refused);
  await node.call("PUT", "/v1/limits/till", as(DISK, body({ connections: 3 })));
  expect(await ask(a)).toBe(200);
});

test("who shows no token is bounded by address, off loopback by itself", async () => {
  const open = makeNode();
  await open.call("PUT", "/v1/limits/anonymous", body({ reads: 5 }));
  const asking = (node: Node, from: string) => () =>
    node.app.fetch(new Request("http://localhost/v1/kv/b/k"), undefined, connectionFrom(from));
  expect((await taken(20, asking(open, "10.0.0.1")))[0]).toBe(5);
  expect((await taken(5, asking(open, "10.0.0.2")))[0]).toBe(5);
  for (const [host, count] of [
    ["127.0.0.1", 120],
    ["10.0.0.9", 100],
  ] as const) {
    const bind = { host, port: 7001 };
    const config = { clients: "tokens" as const, client: { bind, advertise: bind, names: [], allowedOrigins: [] } };
    const node = makeNode(0, { config });
    expect((await taken(120, asking(node, "10.0.0.1")))[0], host).toBe(count);
  }
});

test("limits that say nothing sensible are refused", async () => {
  const { node } = await nodeWith({});
  for (const bad of [{ reads: 0 }, { writes: -1 }, { bytes: 1.5 }, { connections: 0 }, []])
    expect((await node.call("PUT", "/v1/limits/till", as(DISK, body(bad)))).status, JSON.stringify(bad)).toBe(400);
  expect((await node.call("DELETE", "/v1/limits/till", as(DISK))).status).toBe(404);
});
