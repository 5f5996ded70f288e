import { describe, expect, test } from "vitest";
import { clientOriginOf } from "../../../src/api/listener/proxies.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { type Network, parseNetwork } from "../../../src/runtime/config/networks.ts";
import type { MessageSocket } from "../../../src/runtime/env/env.ts";
import { RIGHTS } from "./declared-routes.ts";
import { connectionFrom, exchange, type Json, makeNode, type Node, slugOf } from "./harness.ts";
import { body } from "./life.ts";
import { makeTestEnv } from "./test-env.ts";

const DISK = "disk.0123456789abcdef0123456789abcdef";
const { sha256 } = makeTestEnv().env;

function guarded(index = 0, config: Json = {}): Node {
  return makeNode(index, {
    config: { clients: "tokens", ...config },
    deps: { diskTokenHash: () => sha256(utf8(DISK)) },
  });
}

const as = (token: string, init: Json = {}): RequestInit => ({
  ...init,
  headers: { ...init.headers, authorization: `Bearer ${token}` },
});

/** A token of a role with these grants, such as `read:shop`. */
async function tokenFor(node: Node, grants: string, more: Json = {}): Promise<{ token: string; secret: string }> {
  const role = `may-${grants.replaceAll(/\W/g, "-") || "nothing"}`;
  const split = grants.split(" ").filter((one) => one !== "");
  const list = split.map((one) => ({ verb: one.split(":")[0], bucketPrefix: one.split(":")[1] ?? "" }));
  const set = await node.call("PUT", `/v1/roles/${role}`, as(DISK, body({ grants: list })));
  expect(set.status).toBe(200);
  const answer = await node.call("POST", "/v1/tokens", as(DISK, body({ roles: [role], ...more })));
  expect(answer.status).toBe(201);
  const made: Json = await answer.json();
  return made;
}

const asked = async (node: Node, method: string, path: string, init: RequestInit): Promise<[number, string]> => {
  const response = await node.call(method, path, init);
  if (response.status >= 400) return [response.status, await slugOf(response)];
  await response.body?.cancel();
  return [response.status, ""];
};

async function everyRoute(): Promise<string[]> {
  const { paths } = await makeNode().json("GET", "/openapi.json");
  return Object.entries<Json>(paths).flatMap(([path, all]) => Object.keys(all).map((method) => `${method} ${path}`));
}

describe("where clients must show a token", async () => {
  const routes = await everyRoute();

  test("/openapi.json lists every route that is served", () => {
    expect(Object.keys(RIGHTS).sort()).toEqual(routes.sort());
  });

  test("no route is open to a foreign page, or to who shows no token, or one that ended, was revoked, is of another cluster or has too few rights; nothing changes", async () => {
    const node = guarded();
    const strange = await tokenFor(guarded(1), "admin");
    const expired = await tokenFor(node, "admin", { ttlMs: 1_000 });
    node.advance(2_000);
    const powerless = await tokenFor(node, "");
    const revoked = await tokenFor(node, "admin");
    expect((await asked(node, "DELETE", `/v1/tokens/${revoked.token}`, as(DISK)))[0]).toBe(204);
    const state = (): string => JSON.stringify([node.plane.hash, node.replica.log.length]);
    const page = { headers: { origin: "https://evil.example" } };
    for (const route of routes) {
      const [method = "", path = ""] = route.split(" ");
      const real = path.replace("{bucket}", "b").replace("{key}", "k").replace("{id}", "none");
      const ask = (init: RequestInit): ReturnType<typeof asked> => asked(node, method.toUpperCase(), real, init);
      const right = RIGHTS[route];
      const before = state();
      expect([route, ...(await ask(as(DISK, page)))]).toEqual([route, 403, "foreign-origin"]);
      if (right === "open") {
        expect([route, (await ask({}))[1]]).not.toEqual([route, "unauthorized"]);
        continue;
      }
      const forged = `${powerless.token}.${"x".repeat(43)}`;
      for (const init of [{}, ...[expired.secret, revoked.secret, strange.secret, forged].map((token) => as(token))])
        expect([route, ...(await ask(init))]).toEqual([route, 401, "unauthorized"]);
      const [status, slug] = await ask(as(powerless.secret));
      const takesNone = right === "known" || right === "caller";
      if (takesNone) expect([route, status], slug).not.toEqual([route, 403]);
      else expect([route, status, slug]).toEqual([route, 403, "forbidden"]);
      if (!takesNone) expect([route, state()]).toEqual([route, before]);
      expect([route, (await ask(as(DISK)))[0]]).not.toEqual([route, 403]);
    }
  });

  test("who asks by a named proxy is known by the address that this says, and nobody else chooses one", async () => {
    const proxies = ["10.1.0.0/16", "fd00::1"].map((text) => parseNetwork(text) as Network);
    const behind = (from: string, headers: Record<string, string>): string =>
      clientOriginOf(proxies, new Headers(headers), connectionFrom(from)).from;
    expect([
      behind("10.1.2.3", { "x-forwarded-for": "1.1.1.1, 192.0.2.7, 10.1.0.9" }),
      behind("::ffff:10.1.2.3", { "x-forwarded-for": "192.0.2.7:5000" }),
      behind("fd00::1", { forwarded: 'for=1.1.1.1, for="[2001:db8::7]:80";proto=https' }),
      behind("10.1.2.3", { "x-forwarded-for": "1.1.1.1, unknown" }),
      behind("10.2.2.3", { "x-forwarded-for": "1.1.1.1" }),
    ]).toEqual(["192.0.2.7", "192.0.2.7", "2001:db8::7", "10.1.2.3", "10.2.2.3"]);
    const node = guarded(0, { client: { ...makeNode().config.client, proxies } });
    const login = async (client: string, token: string): Promise<number> => {
      const headers = { authorization: `Bearer ${token}`, "x-forwarded-for": client };
      const request = new Request("http://localhost/v1/config", { headers });
      return (await node.app.fetch(request, undefined, connectionFrom("10.1.2.3"))).status;
    };
    await node.call("PUT", "/v1/limits/anonymous", as(DISK, body({ reads: 2 })));
    for (const status of [401, 401, 429]) expect(await login("192.0.2.7", "wrong")).toBe(status);
    expect([await login("192.0.2.8", "wrong"), await login("192.0.2.7", DISK)]).toEqual([401, 200]);
  });

  test("whoever shows a wrong token isn't told whether it ever was a right one", async () => {
    const node = guarded();
    const { token, secret } = await tokenFor(node, "admin");
    await node.call("DELETE", `/v1/tokens/${token}`, as(DISK));
    const details = [secret, `${token}.${"x".repeat(43)}`, `abcd.${"x".repeat(43)}`].map(async (wrong) => {
      const refused = (await node.json("GET", "/v1/config", undefined, as(wrong))) as Json;
      return refused.detail;
    });
    expect(new Set(await Promise.all(details)).size).toBe(1);
  });

  test("a refusal names the missing right, and is in the log with the request's id", async () => {
    const node = guarded();
    const { secret } = await tokenFor(node, "read:shop", { label: "till" });
    const response = await node.call("PUT", "/v1/kv/shop/a", as(secret, { body: "1" }));
    const problem: Json = await response.json();
    expect(problem).toMatchObject({ status: 403, verb: "write" });
    expect(problem.detail).toContain('"till" lacks the right to write on bucket shop');
    expect(node.logged.at(-1)).toMatchObject({
      event: "http.forbidden",
      fields: { request: problem.instance, by: "till" },
    });
    const log = await (await node.call("GET", "/v1/audit?who=till", as(DISK))).text();
    expect(JSON.parse(log)).toMatchObject({ what: "refused.forbidden", request: problem.instance, method: "PUT" });
    const unknown = await node.call("GET", "/v1/kv/shop/a");
    expect(unknown.headers.get("www-authenticate")).toBe('Bearer realm="starling"');
  });

  test("what goes over all buckets shows and takes those that the caller may", async () => {
    const [eu, us] = [guarded(0), guarded(1)];
    for (const bucket of ["shop", "vault"]) {
      for (const node of [eu, us])
        await node.call("PUT", `/v1/kv/${bucket}/a`, as(DISK, { body: node.config.node.id }));
      await eu.call("PUT", `/v1/policies/${bucket}`, as(DISK, body({ show: "siblings" })));
    }
    exchange(eu, us);
    const { secret } = await tokenFor(eu, "read:shop write:shop", { label: "till" });
    const get = async (path: string): Promise<string> => (await eu.call("GET", path, as(secret))).text();
    for (const path of [
      "/v1/kv",
      "/v1/export",
      "/v1/conflicts",
      "/v1/conflicts/summary",
      "/v1/conflicts/summary/fields",
      "/v1/policies",
    ]) {
      const text = await get(path);
      expect([path, text.includes("shop"), text.includes("vault")]).toEqual([path, true, false]);
      const everything = await (await eu.call("GET", path, as(DISK))).text();
      expect([path, everything.includes("vault")]).toEqual([path, true]);
    }
    expect(JSON.parse(await get("/v1/conflicts?limit=1")).cursor).toBeUndefined(); // it would name the other bucket's key
    const { conflicts }: Json = await (await eu.call("GET", "/v1/conflicts?bucket=vault", as(DISK))).json();
    expect(await asked(eu, "GET", `/v1/conflicts/${conflicts[0].id}`, as(secret))).toEqual([404, "unknown"]);
    const items = ["shop", "vault"].flatMap((bucket) => [
      { action: "put", bucket, key: "b", value: 1 },
      { action: "get", bucket, key: "b" },
    ]);
    const batch: Json = await (await eu.call("POST", "/v1/batch", as(secret, body({ items })))).json();
    expect(batch.results.map(({ status }: Json) => status)).toEqual([204, 200, 403, 403]);
    const lines = ["shop", "vault"].map((bucket) => JSON.stringify({ bucket, key: "c", value: 1 })).join("\n");
    const ndjson = { headers: { "content-type": "application/x-ndjson" }, body: lines };
    const imported = await (await eu.call("POST", "/v1/import", as(secret, ndjson))).json();
    expect(imported).toMatchObject({ written: 1, refused: 1, errors: [{ line: 2, slug: "forbidden" }] });
    // Another node that answers in its place shows no more.
    eu.replica.catchingUp = "us-1";
    eu.others.read = (request) => us.app.read(request);
    expect(await get("/v1/kv")).toBe('{"buckets":[{"bucket":"shop","records":1}]}');
    eu.replica.catchingUp = null;
    for (const key of ["b", "c"]) expect(await get(`/v1/explain/shop/${key}`)).toContain('"author":"till"');
  });

  test("conflicts of several buckets are listed page by page to who may read these only", async () => {
    const [eu, us] = [guarded(0), guarded(1)];
    for (const bucket of ["a1", "a2", "b", "c1"])
      for (const key of ["x", "y"])
        for (const node of [eu, us])
          await node.call("PUT", `/v1/kv/${bucket}/${key}`, as(DISK, { body: node.config.node.id }));
    exchange(eu, us);
    const { secret } = await tokenFor(eu, "read:a read:c resolve:a", { label: "till" });
    const seen: string[] = [];
    for (let cursor: string | undefined = ""; cursor !== undefined;) {
      const query = `limit=1${cursor === "" ? "" : `&cursor=${cursor}`}`;
      const page: Json = await (await eu.call("GET", `/v1/conflicts?${query}`, as(secret))).json();
      for (const { bucket, key } of page.conflicts) seen.push(`${bucket}/${key}`);
      cursor = page.cursor;
    }
    expect(seen).toEqual(["a1/x", "a1/y", "a2/x", "a2/y", "c1/x", "c1/y"]);
    const settle = (bucket: string): Promise<Response> =>
      eu.call("POST", `/v1/conflicts/resolve?bucket=${bucket}`, as(secret, body({ take: "shown" })));
    expect((await settle("c1")).status).toBe(403);
    expect(((await (await settle("a1")).json()) as Json).settled).toHaveLength(2);
    expect(await (await eu.call("GET", "/v1/explain/a1/x", as(DISK))).text()).toContain('"author":"till"');
  });

  test("a reader's stream ends soon after its token", async () => {
    const node = guarded();
    const { token, secret } = await tokenFor(node, "read:shop");
    const reader = (await node.call("GET", "/v1/changes?bucket=shop", as(secret))).body?.getReader();
    for (let text = ""; !text.includes("event: token");)
      text += new TextDecoder().decode((await reader?.read())?.value);
    const next = reader?.read();
    await node.call("DELETE", `/v1/tokens/${token}`, as(DISK));
    node.advance(5_000);
    expect((await next)?.done).toBe(true);
  });

  test("editors show a token in their URL, and are cut off soon after it ended", async () => {
    const node = guarded();
    const { secret } = await tokenFor(node, "read:notes", { ttlMs: 60_000 });
    const headers = new Headers({ host: "127.0.0.1:7001" });
    const come = (query: string): ReturnType<Node["app"]["sockets"]> =>
      node.app.sockets({ method: "GET", target: `/v1/yjs/notes/today${query}`, headers, body: new Uint8Array() });
    expect(await come("")).toMatchObject({ status: 401 });
    expect(await come(`?access_token=${(await tokenFor(node, "read:shop")).secret}`)).toMatchObject({ status: 403 });
    const taken = await come(`?access_token=${secret}`);
    const closed: number[] = [];
    const socket: MessageSocket = {
      open: () => {},
      send: () => {},
      queuedBytes: 0,
      close: (code) => void closed.push(code),
    };
    if (typeof taken === "function") taken(socket);
    node.advance(55_000);
    expect(closed).toEqual([]);
    node.advance(10_000);
    expect(closed[0]).toBe(1013);
  });

  test("a browser's cookie counts for pages of this node only", async () => {
    const node = guarded();
    const { secret } = await tokenFor(node, "read:shop write:shop");
    const login = await node.call("POST", "/v1/login", body({ token: secret }, { origin: "http://localhost" }));
    const set = login.headers.get("set-cookie") ?? "";
    expect(set).toMatch(/; HttpOnly; SameSite=Strict$/);
    const cookie = set.split(";")[0] ?? "";
    const put = (headers: Record<string, string>): ReturnType<typeof asked> =>
      asked(node, "PUT", "/v1/kv/shop/a", { headers: { cookie, ...headers }, body: "1" });
    expect((await put({ origin: "http://localhost" }))[0]).toBe(204);
    expect((await put({}))[0]).toBe(401);
    expect((await put({ origin: "http://localhost:3000" }))[0]).toBe(401);
    expect((await put({ origin: "http://localhost", "sec-fetch-site": "same-site" }))[0]).toBe(401);
  });

  test("wrong tokens from an address lock out no valid token, and are logged once a minute", async () => {
    const node = guarded();
    const ask = async (token: string): Promise<number> => (await node.call("GET", "/v1/kv", as(token))).status;
    const logIn = async (token: string): Promise<number> =>
      (await node.call("POST", "/v1/login", body({ token }))).status;
    const logged = (): number => node.logged.filter(({ event }) => event === "http.unknown-token").length;
    for (const send of [ask, logIn]) {
      // The node hasn't seen this token yet, as after a restart.
      const { secret } = await tokenFor(node, "read");
      for (let i = 0; i < 30; i++)
        expect([await send(`abcd.${"x".repeat(30)}${i}`), await send("malformed")]).toEqual([401, 401]);
      expect(await send(secret)).toBe(200);
    }
    expect(logged()).toBe(1);
    node.advance(60_000);
    expect([await ask("malformed"), logged()]).toEqual([401, 2]);
  });

  test("wrong tokens count against the limit of requests without a token, and valid ones don't", async () => {
    const node = guarded();
    const { secret } = await tokenFor(node, "read");
    await node.call("PUT", "/v1/limits/anonymous", as(DISK, body({ reads: 2 })));
    const statuses: number[] = [];
    for (const token of ["wrong", "a.wrong.jwt", "wrong", secret])
      statuses.push((await node.call("GET", "/v1/kv", as(token))).status);
    expect(statuses).toEqual([401, 401, 429, 200]);
  });

  test("a renewed token does what the old one does, and built-in roles stay as they are", async () => {
    const node = guarded();
    const made: Json = await (
      await node.call("POST", "/v1/tokens", as(DISK, body({ roles: ["writer"], label: "ci" })))
    ).json();
    const renewed: Json = await (await node.call("POST", `/v1/tokens/${made.token}/renew`, as(DISK))).json();
    expect(renewed).toMatchObject({ roles: ["writer"], label: "ci", expiresAt: made.expiresAt });
    for (const { secret } of [made, renewed])
      expect((await asked(node, "PUT", "/v1/kv/shop/a", as(secret, { body: "1" })))[0]).toBe(204);
    expect(await asked(node, "PUT", "/v1/roles/writer", as(DISK, body({ grants: [] })))).toEqual([
      409,
      "built-in-role",
    ]);
  });
});

test("where nobody must show one, a token says whose a write is, and a wrong one changes nothing", async () => {
  const node = makeNode();
  const { secret } = await node.json("POST", "/v1/tokens", { roles: ["reader"], label: "ada" });
  for (const [key, token] of [
    ["a", secret],
    ["b", "nobody-knows.this-one-at-all-or-so"],
  ])
    expect((await node.call("PUT", `/v1/kv/shop/${key}`, as(token, { body: "1" }))).status).toBe(204);
  expect(JSON.stringify(await node.json("GET", "/v1/explain/shop/a"))).toContain('"author":"ada"');
  expect(JSON.stringify(await node.json("GET", "/v1/explain/shop/b"))).toContain('"author":"anonymous"');
});

test("a quota and a history need `admin`, and the list of buckets has only those that the caller may read", async () => {
  const node = guarded();
  const { secret } = await tokenFor(node, "policy:shop read:shop");
  for (const bucket of ["shop", "other"])
    await node.call("PUT", `/v1/buckets/${bucket}`, as(DISK, body({ quota: "1GB" })));
  const change = (settings: Json) => asked(node, "PUT", "/v1/buckets/shop", as(secret, body(settings)));
  expect(await change({ type: "set", ttl: "1h" })).toEqual([200, ""]);
  for (const settings of [{ quota: null }, { history: "7d" }])
    expect(await change(settings)).toEqual([403, "forbidden"]);
  expect(await asked(node, "DELETE", "/v1/buckets/shop", as(secret))).toEqual([403, "forbidden"]);
  expect(await (await node.call("GET", "/v1/buckets", as(secret))).json()).toMatchObject({
    buckets: [{ bucket: "shop" }],
  });
});
