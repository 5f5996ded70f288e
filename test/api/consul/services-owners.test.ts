import { expect, it } from "vitest";
import { CODE, encodeName } from "../../../src/api/consul/dns-wire.ts";
import { present } from "../../../src/kernel/assert.ts";
import { concatBytes, fromHex } from "../../../src/kernel/bytes.ts";
import { settingsOf } from "../../runtime/config/settings-of.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { sendJson } from "../../sim/homes.ts";
import { withPorts } from "../gateway/ports.ts";
import { ask, CONSUL, keysAt, ONE, passing, register, THREE, withTtl } from "./services-kit.ts";

const order = async (c: SimCluster, node: string, path: string): Promise<number> =>
  (await ask(c, node, `PUT /v1/agent/${path}`)).status;

/** Writes a changed copy of an instance's record, as another host or an earlier cluster would have left it. */
async function plant(c: SimCluster, node: string, from: string, to: string, change: object): Promise<void> {
  const stored = (await c.getJson(node, `/v1/kv/services/${from}`)) as object;
  expect((await sendJson(c, node, "PUT", `/v1/kv/services/${to}`, { ...stored, ...change })).ok).toBe(true);
}

it("an order doesn't reach the instance of another host that has the same id", () =>
  withPorts(
    1,
    CONSUL,
    async (c) => {
      await register(c, "eu2", "api", { Check: { TTL: "1h" } });
      await register(c, "eu2", "db-5432");
      await plant(c, "eu2", "db/eu2/db-5432", "db/eu2/db-5432", { host: "10.9.0.7" });
      for (const n of [1, 2]) await register(c, `eu${n}`, "web-80", { Address: `10.9.0.${n}` });
      await c.converged();
      expect(await order(c, "eu3", "service/deregister/web-80")).toBe(409);
      const orders = [
        "service/deregister/web-80",
        "service/deregister/web-80",
        "check/pass/service:api",
        "service/deregister/db-5432",
        "service/maintenance/db-5432?enable=true",
      ];
      const statuses: number[] = [];
      for (const path of orders) statuses.push(await order(c, "eu1", path));
      expect(statuses).toEqual([200, 404, 404, 404, 404]);
      await c.converged();
      expect(await Promise.all(["web", "api", "db"].map((name) => passing(c, "eu3", name)))).toEqual([
        ["web-80"],
        [],
        ["db-5432"],
      ]);
    },
    THREE,
  ));

it("instances whose owner is no member are critical, go when their check says so, and get a new owner by a heartbeat", () =>
  withPorts(
    2,
    CONSUL,
    async (c) => {
      await register(c, "eu", "web-1", withTtl("1h", { DeregisterCriticalServiceAfter: "1m" }));
      await register(c, "eu", "web-2", withTtl("1h"));
      for (const id of ["web-1", "web-2"]) {
        await plant(c, "eu", `web/eu/${id}`, `web/old/${id}`, { node: "old" });
        await c.request("eu", { method: "DELETE", path: `/v1/kv/services/web/eu/${id}` });
      }
      await c.kernel.sleep(50_000);
      expect([await passing(c, "eu"), await keysAt(c, "eu")]).toEqual([[], ["web/old/web-1", "web/old/web-2"]]);
      await c.kernel.sleep(20_000);
      expect(await keysAt(c, "eu")).toEqual(["web/old/web-2"]);
      expect(await order(c, "eu", "check/pass/service:web-2")).toBe(200);
      expect([await passing(c, "eu"), await keysAt(c, "eu")]).toEqual([["web-2"], ["web/eu/web-2"]]);
    },
    ONE,
  ));

it("instances don't pass while their owner runs without the port for Consul", () =>
  withPorts(
    3,
    CONSUL,
    async (c) => {
      await register(c, "eu2", "web-1", withTtl("1h"));
      await c.stop("eu2");
      c.start("eu2", (config) => ({ ...config, settings: settingsOf({}) }));
      await c.kernel.sleep(20_000);
      expect(await passing(c, "eu1")).toEqual([]);
      await c.stop("eu2");
      await c.startAll();
      await c.kernel.sleep(12_000);
      expect(await passing(c, "eu1")).toEqual(["web-1"]);
    },
    THREE,
  ));

it("an instance without an address follows the address of its node", () =>
  withPorts(
    4,
    CONSUL,
    async (c) => {
      await register(c, "eu", "web-1", { Address: "" });
      await plant(c, "eu", "web/eu/web-1", "web/eu/web-1", { nodeAddress: "10.9.0.99" });
      await c.kernel.sleep(1_000);
      const listed = JSON.parse((await ask(c, "eu", "GET /v1/catalog/service/web")).text);
      expect(listed).toMatchObject([{ Address: c.member("eu").host }]);
    },
    ONE,
  ));

it("a name with a slash can't take the record of another instance", () =>
  withPorts(
    5,
    CONSUL,
    async (c) => {
      await register(c, "eu", "x", { Name: "a/eu" });
      expect([(await register(c, "eu", "eu/x", { Name: "a" })).status, await passing(c, "eu", "a/eu")]).toEqual([
        409,
        ["x"],
      ]);
    },
    ONE,
  ));

/** The code of the answer to a question of DNS that one node sends to another, or to itself. */
async function dnsCodeAt(c: SimCluster, node: string): Promise<number | undefined> {
  const { host, node: process } = c.member(node);
  const { network } = present(process, "the node runs").env;
  let code: number | undefined;
  const socket = await network.bindDatagrams({ host, port: 0 }, (bytes) => {
    code = (bytes[3] ?? 0) & 15;
  });
  const name = encodeName("web.service.consul") as Uint8Array;
  socket.send({ host, port: 8600 }, concatBytes([fromHex("123401000001000000000000"), name, fromHex("00010001")]));
  await c.kernel.until(() => code !== undefined, 20_000);
  socket.close();
  return code;
}

it("reads over HTTP and DNS meet the level of the bucket, or are refused", () =>
  withPorts(
    6,
    { ...CONSUL, "dns.bind": "HOST:8600" },
    async (c) => {
      await sendJson(c, "eu1", "PUT", "/v1/policies/services", { show: "lww", w: "quorum", r: "quorum" });
      await c.kernel.sleep(2_000);
      c.kernel.cut("eu1", "eu2");
      await register(c, "eu2", "web-1");
      expect([await passing(c, "eu1"), await dnsCodeAt(c, "eu1")]).toEqual([["web-1"], CODE.ok]);
      c.kernel.cut("eu1", "eu3");
      expect(await ask(c, "eu1", "GET /v1/health/service/web")).toMatchObject({
        status: 500,
        text: expect.stringContaining("r=quorum"),
      });
      expect(await dnsCodeAt(c, "eu1")).toBe(CODE.failed);
    },
    THREE,
  ));
