import { expect, it } from "vitest";
import { PROBES_MAX } from "../../../src/api/consul/check-queue.ts";
import { registrationOf } from "../../../src/api/consul/registration.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { withPorts } from "../gateway/ports.ts";
import { CONSUL, ONE, passing, register } from "./services-kit.ts";

const APP = "10.9.0.1";
const http = (path: string, more: object = {}): object => ({
  Check: { HTTP: `http://${APP}${path}`, Interval: "2s", ...more },
});

async function checksOf(c: SimCluster, service: string): Promise<unknown[]> {
  const { instances } = (await c.getJson("eu", `/v1/services?service=${service}`)) as {
    instances: { checks: unknown[] }[];
  };
  return instances.flatMap(({ checks }) => checks);
}

/** Registers checks that never get an answer, eight for each instance. */
async function hang(c: SimCluster, count: number, more: object = {}): Promise<void> {
  const Checks = Array(8).fill({ HTTP: `http://${APP}/hangs`, Interval: "2s", ...more });
  await Promise.all(Array.from({ length: count / 8 }, (_, n) => register(c, "eu", `batch-${n}`, { Checks })));
}

it("more hanging checks than there are places keep no other check from running on time", () =>
  withPorts(
    1,
    CONSUL,
    async (c) => {
      let status = 200;
      c.kernel.web.set(APP, (path) => (path === "/hangs" ? null : { status, body: "" }));
      await hang(c, PROBES_MAX + 200);
      await register(c, "eu", "pay", http("/"));
      await c.kernel.sleep(22_000);
      for (status of [200, 500, 200, 500]) {
        await c.kernel.sleep(2_500);
        expect(await passing(c, "eu", "pay")).toEqual(status === 200 ? ["pay"] : []);
      }
      // Each of them had its turn.
      expect(await checksOf(c, "batch")).toMatchObject(
        Array(PROBES_MAX + 200).fill({ output: "no answer within 10000 ms" }),
      );
    },
    ONE,
  ));

it("a check that gets no place for several intervals says so and doesn't pass, until it has run", async () => {
  const events: string[] = [];
  await withPorts(
    2,
    CONSUL,
    async (c) => {
      c.kernel.web.set(APP, (path) => (path === "/hangs" ? null : { status: 200, body: "" }));
      await register(c, "eu", "pay", http("/"));
      await c.kernel.sleep(1_000);
      await hang(c, PROBES_MAX, { Timeout: "25s" });
      await c.kernel.sleep(22_000);
      expect(await checksOf(c, "pay")).toMatchObject([
        { status: "warning", output: expect.stringContaining("overdue") },
      ]);
      await c.kernel.sleep(6_000);
      expect(await passing(c, "eu", "pay")).toEqual(["pay"]);
    },
    { ...ONE, onLog: ({ event }) => void events.push(event) },
  );
  expect(events).toContain("services.checks-overdue");
});

it("a check follows redirects on its host, and the reason of its first failure shows at once", () =>
  withPorts(
    3,
    CONSUL,
    async (c) => {
      const ways: Record<string, string> = { "/near": "/well", "/far": "http://10.9.0.2/well", "/round": "/round" };
      c.kernel.web.set(APP, (path) => ({
        status: ways[path] ? 302 : path === "/well" ? 200 : 500,
        body: "",
        location: ways[path],
      }));
      for (const name of ["near", "far", "round", "ill"]) await register(c, "eu", `web-${name}`, http(`/${name}`));
      await register(c, "eu", "web-stays", http("/near", { DisableRedirects: true }));
      await register(c, "eu", "web-ttl", { Check: { TTL: "1s" } });
      await c.kernel.sleep(2_000);
      const critical = (why: string): object => ({ status: "critical", output: expect.stringContaining(why) });
      expect(await checksOf(c, "web")).toMatchObject([
        critical("another host"),
        critical(": 500"),
        { status: "passing" },
        critical("more than 10 redirects"),
        critical(": 302"),
        critical("TTL expired"),
      ]);
    },
    ONE,
  ));

it("a timeout may be longer than the interval, and a TCP check without a host means this machine", () => {
  const Checks = [
    { TCP: ":81", Interval: "1s", Timeout: "5s" },
    { HTTP: "http://a/", Method: "HEAD", Interval: "1s" },
  ];
  expect(registrationOf({ Name: "web", Checks }).checks).toMatchObject([
    { target: "127.0.0.1:81", timeoutMs: 5_000 },
    { method: "HEAD", timeoutMs: 10_000 },
  ]);
});
