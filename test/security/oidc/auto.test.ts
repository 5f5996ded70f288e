import { expect, test } from "vitest";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { configOfNode } from "../../../src/runtime/config/config.ts";
import type { MessageSocket } from "../../../src/runtime/env/env.ts";
import { sha256 } from "../../../src/runtime/env/real/env.ts";
import { askAt, withPorts } from "../../api/gateway/ports.ts";
import { type Json, makeNode, type Node } from "../../api/http/harness.ts";
import { connect, ONE_NODE } from "../../api/redis/cluster.ts";
import { settingsOf } from "../../runtime/config/settings-of.ts";
import { DISK_TOKEN } from "../../sim/cluster.ts";
import { sendJson } from "../../sim/homes.ts";
import { bearer, trustIn, withPersons } from "./persons.ts";

// `security.clients = auto`: a node requires tokens exactly while its cluster has an issuer.

const TRUST = trustIn({ url: "https://login.test" }, "reader");
const AS_ADMIN = { headers: bearer(DISK_TOKEN) };

function autoNode(): Node {
  return makeNode(0, { config: { clients: "auto" }, deps: { diskTokenHash: () => sha256(utf8(DISK_TOKEN)) } });
}

async function tokenFor(node: Node, role: string): Promise<RequestInit> {
  return { headers: bearer((await node.json("POST", "/v1/tokens", { roles: [role], label: role })).secret) };
}

test("auto is the default, and a dev cluster stays open", () => {
  const clientsOf = (flags: Parameters<typeof settingsOf>[0]): string => configOfNode(settingsOf(flags)).clients;
  expect(clientsOf({})).toBe("auto");
  expect(clientsOf({ "dev.enabled": "true" })).toBe("open");
  expect(clientsOf({ "dev.enabled": "true", "security.clients": "tokens" })).toBe("tokens");
});

test("with the first issuer, a caller needs a token, and a token has the rights of its roles", async () => {
  const node = autoNode();
  const reader = await tokenFor(node, "reader");
  const statuses = async (init: RequestInit): Promise<number[]> => [
    (await node.call("PUT", "/v1/kv/shop/k", { ...init, body: "1" })).status,
    (await node.call("GET", "/v1/kv/shop/k", init)).status,
  ];
  expect([await statuses({}), await statuses(reader)].flat()).toEqual([204, 200, 204, 200]);
  expect(await node.json("GET", "/v1/login")).toMatchObject({ clients: "open" });
  await withPersons(node);
  expect([await statuses({}), await statuses(reader)].flat()).toEqual([401, 401, 403, 200]);
  expect(await node.json("GET", "/v1/login", undefined, reader)).toMatchObject({ clients: "tokens" });
});

test("only an administrator's token adds the first issuer", async () => {
  const node = autoNode();
  const [reader, admin] = [await tokenFor(node, "reader"), await tokenFor(node, "admin")];
  for (const init of [{}, reader, { headers: bearer("disk.0000000000000000") }])
    expect(await node.json("PUT", "/v1/issuers/shop", TRUST, init)).toMatchObject({
      status: 403,
      detail: expect.stringContaining("--token-file DATA_DIR/admin-token"),
    });
  expect(node.plane.state?.issuers.size).toBe(0);
  expect(await node.json("PUT", "/v1/issuers/shop", TRUST, admin)).toMatchObject({ issuer: "shop" });
});

test("the last issuer can't be removed", async () => {
  const node = autoNode();
  for (const name of ["a", "b"])
    await node.json("PUT", `/v1/issuers/${name}`, { ...TRUST, url: `https://${name}.test` }, AS_ADMIN);
  expect((await node.call("DELETE", "/v1/issuers/a", AS_ADMIN)).status).toBe(204);
  const refusal: Json = await node.json("DELETE", "/v1/issuers/b", undefined, AS_ADMIN);
  expect(refusal).toMatchObject({ status: 403, detail: expect.stringContaining("security.clients to tokens or open") });
  expect((await node.call("GET", "/v1/kv/shop")).status).toBe(401);
});

test("a node that has missed a removal can't remove the last issuer", async () => {
  const node = autoNode();
  for (const name of ["a", "b"])
    await node.json("PUT", `/v1/issuers/${name}`, { ...TRUST, url: `https://${name}.test` }, AS_ADMIN);
  Object.defineProperty(node.plane, "state", { value: node.plane.state, configurable: true });
  expect((await node.call("DELETE", "/v1/issuers/a", AS_ADMIN)).status).toBe(204);
  expect(await node.json("DELETE", "/v1/issuers/b", undefined, AS_ADMIN)).toMatchObject({ type: "last-issuer" });
  Reflect.deleteProperty(node.plane, "state");
  expect((await node.call("GET", "/v1/kv/shop")).status).toBe(401);
});

test("a node without a configuration is not ready, and tells callers without a token to try again", async () => {
  const node = autoNode();
  await node.call("PUT", "/v1/kv/shop/k", { body: "1" });
  Object.defineProperty(node.plane, "state", { value: null });
  for (const path of ["/v1/kv/shop/k", "/health/ready"]) expect((await node.call("GET", path)).status, path).toBe(503);
});

test("a stream without a token ends with the first issuer", async () => {
  const node = autoNode();
  const stream = (await node.call("GET", "/v1/changes?bucket=shop")).body?.getReader();
  if (!stream) throw new Error("no stream");
  const readUntil = async (word: string): Promise<boolean> => {
    for (let piece = await stream.read(); !piece.done; piece = await stream.read())
      if (Buffer.from(piece.value).includes(word)) return true;
    return false;
  };
  await stream.read();
  await node.call("PUT", "/v1/kv/shop/before", { body: "1" });
  expect(await readUntil("before")).toBe(true);
  await withPersons(node);
  await node.call("PUT", "/v1/kv/shop/after", { ...AS_ADMIN, body: "1" });
  expect(await readUntil("after")).toBe(false);
});

test("an editor without a token is disconnected by its first message after the first issuer", async () => {
  const node = autoNode();
  const headers = new Headers({ host: "localhost" });
  const accept = await node.app.sockets({ method: "GET", target: "/v1/yjs/b/k", headers, body: new Uint8Array() });
  if (typeof accept !== "function") throw new Error(`refused with ${accept.status}`);
  const reasons: string[] = [];
  const opened: Parameters<MessageSocket["open"]>[0][] = [];
  accept({
    open: (handlers) => void opened.push(handlers),
    send: () => {},
    queuedBytes: 0,
    close: (_, reason) => void reasons.push(reason),
  });
  await withPersons(node);
  opened[0]?.onMessage(Uint8Array.of(0, 0, 1, 0));
  expect(reasons).toEqual(["your rights have changed: connect again"]);
});

test("the gateways require tokens with the first issuer, also on open connections", () => {
  const ports = { "redis.bind": "HOST:6379", "s3.bind": "HOST:9000", "consul.bind": "HOST:8500" };
  return withPorts(
    1,
    { ...ports, "security.clients": "auto" },
    async (c) => {
      const statuses = async (): Promise<number[]> => [
        (await askAt(c, "eu", 9000, "GET /")).status,
        (await askAt(c, "eu", 8500, "GET /v1/catalog/services")).status,
      ];
      await c.kernel.sleep(10_000);
      const [client, subscriber] = [await connect(c, "eu"), await connect(c, "eu")];
      await subscriber.send("SUBSCRIBE news");
      expect(await client.send("SET k v")).toBe("+OK");
      expect(await statuses()).toEqual([200, 200]);
      expect((await sendJson(c, "eu", "PUT", "/v1/issuers/shop", TRUST)).status).toBe(200);
      expect(await statuses()).toEqual([403, 403]);
      expect(await client.send("GET k")).toMatch(/^-NOAUTH /);
      await client.send(`AUTH ${DISK_TOKEN}`);
      await client.send("PUBLISH news secret");
      await c.kernel.sleep(1_000);
      expect(await client.send("PUBSUB NUMSUB news")).toEqual(["news", 0]);
    },
    { ...ONE_NODE, secured: true },
  );
});
