import { expect, test } from "vitest";
import { configOfNode } from "../../../src/runtime/config/config.ts";
import { settingsOf } from "../../runtime/config/settings-of.ts";
import { bearer, DISK_TOKEN, type SimCluster } from "../../sim/cluster.ts";
import { makeNode, slugOf } from "../http/harness.ts";
import { askAt, withPorts } from "./ports.ts";

// Off loopback, a request without a token must name the node in `Host`, against DNS rebinding.

const PORTS = { "s3.bind": "HOST:9000", "consul.bind": "HOST:8500", "hkp.bind": "HOST:11371" };
const REQUESTS = [
  [7001, "GET /v1/kv"],
  [9000, "GET /"],
  [8500, "GET /v1/catalog/services"],
  [11371, "GET /pks/lookup?op=get&search=ada@example.com"],
] as const;
const nodes = [{ name: "eu", region: "eu" }];

/** The ports that refuse these headers because of `Host`. */
async function refusing(c: SimCluster, headers: Record<string, string>): Promise<number[]> {
  const ports: number[] = [];
  for (const [port, request] of REQUESTS) {
    const { status, text } = await askAt(c, "eu", port, request, { headers });
    if (status === 403 && text.includes("client.names")) ports.push(port);
  }
  return ports;
}

test("every HTTP port of an open node refuses a foreign name", () =>
  withPorts(
    1,
    { ...PORTS, "client.names": "db.example" },
    async (c) => {
      for (const host of ["evil.example", "10.1.0.1.evil.example:7001", "dead.beef"])
        expect(await refusing(c, { host }), host).toEqual([7001, 9000, 8500, 11371]);
      for (const host of ["DB.example:7001", "localhost", "192.0.2.1:80", "[2001:db8::1]:7001"])
        expect(await refusing(c, { host }), host).toEqual([]);
    },
    { nodes },
  ));

test("a node that requires tokens checks the name only where it serves requests without one", () =>
  withPorts(
    1,
    PORTS,
    async (c) => {
      expect(await refusing(c, { host: "evil.example" })).toEqual([9000, 11371]);
      const headers = { host: "any.example", ...bearer(DISK_TOKEN) };
      expect((await askAt(c, "eu", 7001, "GET /v1/kv", { headers })).status).toBe(200);
    },
    { nodes, secured: true },
  ));

test("the names in a node's settings pass, and WebSockets are checked too", async () => {
  const { client } = configOfNode(
    settingsOf({
      "security.insecure": "true",
      "gossip.label": "birds",
      "node.id": "eu",
      "client.bind": "0.0.0.0:7001",
      "client.advertise": "eu.example:7001",
      "cluster.expect": "eu=EU.internal:7001,us=us.internal:7001",
      "cluster.seeds": "birds-nodes:7002",
    }),
  );
  const node = makeNode(0, { config: { client } });
  for (const host of ["eu", "eu.example", "eu.internal:7001", "birds-nodes"])
    expect((await node.call("GET", "/v1/kv", { headers: { host } })).status, host).toBe(200);
  const headers = new Headers({ host: "evil.example" });
  expect(await slugOf(await node.call("GET", "/v1/kv", { headers }))).toBe("foreign-host");
  const socket = await node.app.sockets({ method: "GET", target: "/v1/yjs/b/k", headers, body: new Uint8Array() });
  expect(socket).toMatchObject({ status: 403 });
});
