import { describe, expect, it } from "vitest";
import { OWNED_MAX } from "../../../src/api/consul/agent.ts";
import { BlockingQueries, WATCHES_MAX } from "../../../src/api/consul/blocking-queries.ts";
import { services } from "../../../src/api/http/services/schemas.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { bearer, type SimCluster } from "../../sim/cluster.ts";
import { nodesIn, sendJson } from "../../sim/homes.ts";
import { withPorts } from "../gateway/ports.ts";
import { ask, CONSUL, idsIn, keysAt, ONE, passing, register, THREE, withTtl } from "./services-kit.ts";

/** SERVICES_CUT_MS=300000 is the acceptance run. */
const CUT_MS = Number(process.env.SERVICES_CUT_MS ?? 40_000);
const FIVE = { nodes: nodesIn({ eu: 3, us: 2 }) };

const writes = (c: SimCluster): number =>
  c.names.reduce((sum, node) => sum + (c.member(node).running?.replica.status().writes ?? 0), 0);

/** Asks five times a second. */
async function during(c: SimCluster, ms: number, look: () => Promise<void>): Promise<void> {
  for (const untilMs = c.kernel.nowMs + ms; c.kernel.nowMs < untilMs; await c.kernel.sleep(200)) await look();
}

describe("an instance", () => {
  it("lives by heartbeats that write nothing, turns critical without them, and is removed later", () =>
    withPorts(1, CONSUL, async (c) => {
      await register(c, "eu", "web-1", withTtl("2s", { DeregisterCriticalServiceAfter: "10s" }));
      const before = writes(c);
      for (let n = 0; n < 50; n++) {
        expect((await ask(c, "eu", `PUT /v1/agent/check/pass/service%3Aweb-1?note=${n}`)).status).toBe(200);
        await register(c, "eu", "web-1", withTtl("2s", { DeregisterCriticalServiceAfter: "10s" }));
        await c.kernel.sleep(1_000);
      }
      expect([writes(c), await passing(c, "us", "web", "&dc=eu"), await passing(c, "us")]).toEqual([
        before,
        ["web-1"],
        [],
      ]);
      await c.kernel.sleep(2_000);
      expect([await passing(c, "eu"), await keysAt(c, "eu")]).toEqual([[], ["web/eu/web-1"]]);
      // Consul raises the time to a minute.
      await c.kernel.sleep(50_000);
      expect(await keysAt(c, "ap")).toEqual(["web/eu/web-1"]);
      await c.kernel.sleep(11_000);
      expect(await keysAt(c, "ap")).toEqual([]);
      expect(await ask(c, "eu", "PUT /v1/agent/check/pass/service:web-1")).toMatchObject({
        status: 404,
        text: 'Unknown check ID "service:web-1"',
      });
    }));

  it("is checked by TCP, within the allowed networks and only with a permit", () =>
    withPorts(2, CONSUL, async (c) => {
      const check = (host: string): object => ({ Check: { TCP: `${host}:7003`, Interval: "1s" } });
      await register(c, "eu", "web-1", check(c.member("us").host));
      expect(await register(c, "eu", "web-2", check("192.0.2.1"))).toMatchObject({
        status: 400,
        text: expect.stringContaining("consul.check_networks"),
      });
      await c.kernel.sleep(2_000);
      const stored = (await c.getJson("eu", "/v1/kv/services/web/eu/web-1")) as { checks: object[] };
      const checks = stored.checks.map((one) => ({ ...one, target: `${c.member("ap").host}:7003` }));
      await sendJson(c, "eu", "PUT", "/v1/kv/services/web/eu/web-3", { ...stored, id: "web-3", checks });
      await sendJson(c, "eu", "PUT", "/v1/kv/services/web/eu/junk", [1]);
      await c.kernel.sleep(2_000);
      expect(await passing(c, "eu")).toEqual(["web-1"]);
      c.crash("us");
      await c.kernel.sleep(2_000);
      expect(await passing(c, "eu")).toEqual([]);
    }));

  it("takes orders at any node, and gets a new owner when its own is gone, which then leaves it alone", () =>
    withPorts(
      3,
      CONSUL,
      async (c) => {
        await register(c, "eu1", "web-1", { Address: "", ...withTtl("10s") });
        await c.converged();
        expect((await ask(c, "eu2", "PUT /v1/agent/check/fail/service:web-1")).status).toBe(200);
        expect([await passing(c, "eu1"), await keysAt(c, "eu1")]).toEqual([[], ["web/eu1/web-1"]]);
        c.crash("eu1");
        const beat = async (): Promise<void> =>
          expect((await ask(c, "eu2", "PUT /v1/agent/check/pass/service:web-1")).status).toBe(200);
        await during(c, 6_000, beat);
        const [{ Service }] = JSON.parse((await ask(c, "eu3", "GET /v1/health/service/web?passing")).text);
        expect(Service.Address).toBe(c.member("eu1").host);
        await c.startAll();
        await during(c, 15_000, beat);
        expect([await passing(c, "eu1"), await keysAt(c, "eu1")]).toEqual([["web-1"], ["web/eu2/web-1"]]);
        expect((await ask(c, "eu3", "PUT /v1/agent/service/deregister/web-1")).status).toBe(200);
        await c.converged();
        expect((await ask(c, "eu1", "PUT /v1/agent/service/deregister/web-1")).status).toBe(404);
      },
      THREE,
    ));

  it("that was registered on both sides of a cut has one owner afterwards, and equal ids at other addresses stay apart", () =>
    withPorts(
      4,
      CONSUL,
      async (c) => {
        for (const other of ["eu2", "eu3"]) c.kernel.cut("eu1", other);
        for (const node of ["eu1", "eu2"]) await register(c, node, "web-1");
        for (const node of ["eu1", "eu2"]) await register(c, node, "db", { Address: "" });
        c.heal();
        await c.kernel.sleep(15_000);
        expect(await keysAt(c, "eu3")).toEqual(["db/eu1/db", "db/eu2/db", "web/eu2/web-1"]);
        expect((await ask(c, "eu3", "PUT /v1/agent/service/deregister/db")).status).toBe(404);
      },
      THREE,
    ));
});

describe("lists", () => {
  it("lose the instances of a dead node in all regions, and have them again after its start, without a write", () =>
    withPorts(
      5,
      CONSUL,
      async (c) => {
        await register(c, "eu1", "web-1", withTtl("1m"));
        await register(c, "eu2", "web-2");
        await register(c, "eu1", "only");
        await c.kernel.sleep(20_000);
        c.crash("eu1", "machine");
        const before = writes(c);
        // Gossip probes in random order, and takes up to about 5 s. Then the other nodes must be heard once more.
        await c.kernel.sleep(8_000);
        for (const node of c.names.slice(1))
          expect([await passing(c, node, "web", "&dc=eu"), await passing(c, node, "only", "&dc=eu")], node).toEqual([
            ["web-2"],
            [],
          ]);
        const listed = await c.getJson("us1", "/v1/services?service=only");
        expect(services.parse(listed)).toEqual(listed);
        expect(listed).toMatchObject({ instances: [{ id: "only", status: "critical", nodeIs: "down" }] });
        c.start("eu1");
        await c.kernel.until(() => c.member("eu1").running !== null, 20_000);
        await during(c, 3_000, async () => expect(await passing(c, "eu1")).toContain("web-2"));
        expect([await passing(c, "us1", "web", "&dc=eu"), writes(c)]).toEqual([["web-1", "web-2"], before]);
      },
      FIVE,
    ));

  it("are never empty while a region is cut off, nor while it comes back, and keep no ghost", () =>
    withPorts(
      6,
      CONSUL,
      async (c) => {
        for (const node of c.names) await register(c, node, `at${node}`);
        await register(c, "us1", "web-old");
        await c.kernel.sleep(20_000);
        const noneIsEmpty = async (): Promise<void> => {
          const pairs = ["eu1", "us2"].flatMap((node) => c.names.map((owner) => [node, owner] as const));
          const lists = await Promise.all(
            pairs.map(([node, owner]) => passing(c, node, `at${owner}`, `&dc=${owner.slice(0, 2)}`)),
          );
          expect(lists).toEqual(pairs.map(([, owner]) => [`at${owner}`]));
        };
        c.cutRegion("us");
        await during(c, 15_000, noneIsEmpty);
        await ask(c, "us2", "PUT /v1/agent/service/deregister/web-old");
        for (const node of ["eu1", "us1"]) expect((await register(c, node, `web-${node}`)).status).toBe(200);
        await c.kernel.sleep(CUT_MS - 15_000);
        expect([await passing(c, "eu2"), await passing(c, "us2")]).toEqual([["web-eu1"], ["web-us1"]]);
        const old = await ask(c, "eu1", "GET /v1/health/service/web?dc=us");
        expect([idsIn(old), old.headers.get("x-consul-knownleader")]).toEqual([["web-old"], "false"]);
        expect(Number(old.headers.get("x-consul-lastcontact"))).toBeGreaterThan(CUT_MS - 5_000);
        c.heal();
        await during(c, 25_000, noneIsEmpty);
        expect([await passing(c, "eu3", "web", "&dc=us"), await passing(c, "us1", "web", "&dc=eu")]).toEqual([
          ["web-us1"],
          ["web-eu1"],
        ]);
      },
      FIVE,
    ));

  it("of a node that is alone have its own instances, and the others' only where it has none", () =>
    withPorts(
      7,
      CONSUL,
      async (c) => {
        for (const [node, id] of [
          ["eu1", "web-1"],
          ["eu2", "web-2"],
          ["eu2", "db"],
        ] as const)
          await register(c, node, id);
        await c.kernel.sleep(20_000);
        for (const other of ["eu2", "eu3"]) c.kernel.cut("eu1", other);
        await during(c, 20_000, async () => expect(await passing(c, "eu1", "db")).toEqual(["db"]));
        expect([await passing(c, "eu1"), await passing(c, "eu3")]).toEqual([["web-1"], ["web-2"]]);
      },
      THREE,
    ));

  it("and the bucket lose the instances of a node that was removed", () =>
    withPorts(
      8,
      CONSUL,
      async (c) => {
        await register(c, "eu3", "web-3");
        await c.converged();
        c.crash("eu3");
        await c.kernel.sleep(20_000);
        const removed = await c.request("eu1", { method: "DELETE", path: "/cluster/leave/eu3?cluster=test" });
        expect(removed.status, await removed.text()).toBeLessThan(300);
        await c.kernel.sleep(15_000);
        expect(await keysAt(c, "eu2")).toEqual([]);
      },
      THREE,
    ));
});

describe("a watch", () => {
  it("sleeps through other services' changes, and misses none of 1,000 of its own while it changes nodes", () =>
    withPorts(
      9,
      CONSUL,
      async (c) => {
        const rng = seededRng(9);
        await register(c, "eu1", "web-1", { Port: 1 });
        await c.converged();
        let [index, port, node] = ["0", 0, "eu1"];
        const watch = async (wait = "1m"): Promise<void> => {
          const reply = await ask(c, node, `GET /v1/health/service/web?index=${index}&wait=${wait}`, {
            timeoutMs: 90_000,
          });
          [index, port] = [reply.headers.get("x-consul-index") ?? "", JSON.parse(reply.text)[0].Service.Port];
        };
        await watch();
        const startedMs = c.kernel.nowMs;
        await Promise.all([watch("10s"), register(c, "eu2", "db")]);
        expect(c.kernel.nowMs - startedMs).toBeGreaterThanOrEqual(10_000);
        for (let next = 2; next <= 1_001; next++) {
          const [sinceMs, change] = [c.kernel.nowMs, register(c, "eu1", "web-1", { Port: next })];
          if (next % 2 === 0) await change;
          for (; port !== next; await watch()) node = `eu${1 + rng.below(3)}`;
          expect(c.kernel.nowMs - sinceMs).toBeLessThan(1_000);
          await change;
        }
      },
      THREE,
    ));

  it(`is refused beyond ${WATCHES_MAX}, and one whose client left makes room`, async () => {
    const timers = { after: () => ({ cancel() {} }), soon: (call: () => void) => void Promise.resolve().then(call) };
    const watches = new BlockingQueries(
      { clock: { wallMs: () => 0, monotonicMs: () => 0 }, timers, rng: seededRng(1) },
      7,
    );
    const [index, left] = [watches.indexOf("a"), new AbortController()];
    const open = Array.from({ length: WATCHES_MAX }, (_, n) =>
      watches.wait("a", index, 1, n === 0 ? left.signal : undefined),
    );
    await expect(watches.wait("a", index, 1, undefined)).rejects.toThrow("watches are open");
    left.abort();
    await open[0];
    open.push(watches.wait("a", index, 1, undefined));
    watches.changed("a");
    await Promise.all(open);
    expect(watches.indexOf("a")).toBeGreaterThan(index);
  });
});

it("what Starling doesn't offer is refused by name, and changes nothing", () =>
  withPorts(
    10,
    CONSUL,
    async (c) => {
      const bodies = [
        [{ Check: { Args: ["rm"], Interval: "1s" } }, 501, "Args"],
        [withTtl("1s", { failures_before_critical: 3 }), 501, "failures_before_critical"],
        [withTtl("1s", { tls_skip_verify: true }), 501, "tls_skip_verify"],
        [{ Connect: { Native: true } }, 501, "Connect"],
        [{ Check: { HTTP: "http://10.0.0.1/" } }, 400, "Interval"],
        [{ Check: { HTTP: "file:///etc/passwd", Interval: "1s" } }, 400, "http://"],
        [withTtl("soon"), 400, "duration"],
        [{ Name: "a\nb" }, 400, "name"],
        [{ Chek: { TTL: "1s" } }, 400, "Chek"],
        [{ Address: "0.0.0.0" }, 400, "address"],
        [{ Tags: Array(129).fill("a") }, 400, "tags"],
        [{ Checks: Array(9).fill({ TTL: "1s" }) }, 400, "checks"],
        [{ Meta: { a: "x".repeat(70_000) } }, 413, "limit"],
      ] as const;
      for (const [body, status, why] of bodies)
        expect(await register(c, "eu", "web", body)).toMatchObject({ status, text: expect.stringContaining(why) });
      const calls = [
        "PUT /v1/session/create",
        "GET /v1/kv/a",
        "GET /v1/health/service/a?filter=x",
        "GET /v1/catalog/services?dc=mars",
      ];
      expect(await Promise.all(calls.map(async (call) => (await ask(c, "eu", call)).status))).toEqual([
        501, 501, 501, 500,
      ]);
      expect(writes(c)).toBe(0);
      for (let n = 0; n < OWNED_MAX; n += 700)
        await Promise.all(Array.from({ length: 700 }, (_, i) => register(c, "eu", `web-${n + i}`)));
      expect(await passing(c, "eu")).toHaveLength(OWNED_MAX);
      expect([
        (await register(c, "eu", "one-more")).status,
        (await register(c, "eu", "web-7", { Port: 7 })).status,
      ]).toEqual([413, 200]);
    },
    ONE,
  ));

it("tokens come in Consul's three ways, and checks that connect need a right of their own", () =>
  withPorts(
    11,
    CONSUL,
    async (c) => {
      const grants = ["read", "write"].map((verb) => ({ verb, bucketPrefix: "services" }));
      await sendJson(c, "eu", "PUT", "/v1/roles/apps", { grants });
      const { secret } = (await (await sendJson(c, "eu", "POST", "/v1/tokens", { roles: ["apps"] })).json()) as {
        secret: string;
      };
      const replies = [
        await register(c, "eu", "web-1"),
        await register(c, "eu", "web-1", {}, { "x-consul-token": secret }),
        await register(c, "eu", "web-2", { Check: { TCP: "10.0.0.1:1", Interval: "1s" } }, bearer(secret)),
        await ask(c, "eu", `GET /v1/catalog/services?token=${secret}`),
      ];
      expect([...replies.map(({ status }) => status), replies[3]?.text]).toEqual([403, 200, 403, 200, '{"web":[]}']);
    },
    { secured: true },
  ));
