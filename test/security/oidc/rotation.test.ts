import { expect, it } from "vitest";
import type { TrialIssuer } from "../../../src/cli/demo/trial-issuer.ts";
import { RETRY_MS } from "../../../src/security/oidc/jwks.ts";
import type { Json } from "../../api/http/harness.ts";
import { inCluster, startOne } from "../../cluster/control-plane/clusters.ts";
import { withTables } from "../../cluster/placement/tables-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, sendJson, setHome } from "../../sim/homes.ts";
import { bearer, CUSTOMER, simulatedIssuer, trustIn } from "./persons.ts";

// Persons at whole nodes in virtual time, while their issuer changes its keys or can't be reached.

const ADD_ONE = { ops: [{ op: "increment", by: 1 }] };

/** @param away the nodes that can't reach the issuer, as the test goes on */
async function signIn(c: SimCluster, node: string, away: ReadonlySet<string> = new Set()): Promise<TrialIssuer> {
  const { clock } = c.member(node).node ?? {};
  const issuer = simulatedIssuer(
    c.kernel,
    () => clock?.wallMs() ?? 0,
    ({ name }) => !away.has(name),
  );
  expect((await sendJson(c, node, "PUT", "/v1/roles/customer", { grants: CUSTOMER })).status).toBe(200);
  expect((await sendJson(c, node, "PUT", "/v1/issuers/shop", trustIn(issuer, "customer"))).status).toBe(200);
  await c.kernel.sleep(1_000);
  return issuer;
}

async function ask(c: SimCluster, node: string, token: string, call: string, data?: unknown, more = {}): Promise<Json> {
  const [method = "", path = ""] = call.split(" ");
  const headers = { ...bearer(token), "content-type": "application/json", ...more };
  const response = await c.request(node, { method, path, headers, ...(data ? { body: JSON.stringify(data) } : {}) });
  const text = await response.text();
  return { status: response.status, text };
}

it("the issuer's key changes twice while persons work at three nodes, and nobody is signed out", () =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      const issuer = await signIn(c, "eu");
      const statuses = new Set<number>();
      const ROUNDS = 8;
      const work = async (sub: string, node: string, renewsEvery: number): Promise<string> => {
        let token = issuer.token(sub);
        const path = "/v1/changes?bucket=shop";
        const stream = await c.request(node, { method: "GET", path, headers: bearer(token) }, { timeoutMs: 60_000 });
        let told = "";
        const read = async (): Promise<void> => {
          for await (const bytes of stream.body ?? []) told += Buffer.from(bytes).toString();
        };
        void read().catch(() => {}); // it ends with the simulation
        for (let i = 1; i <= ROUNDS; i++) {
          if (i % renewsEvery === 0) token = issuer.token(sub);
          statuses.add((await ask(c, node, token, `POST /v1/ops/shop/cart/${sub}/n`, ADD_ONE)).status);
          await c.kernel.sleep(1_000);
        }
        return told;
      };
      const persons = c.names.flatMap((node) => [1, 1_000].map((every) => work(`${node}-${every}`, node, every)));
      // The second change comes within the pause after the fetch that the first one has caused.
      for (const afterMs of [2_500, 1_000]) {
        await c.kernel.sleep(afterMs);
        issuer.rotate();
      }
      for (const told of await Promise.all(persons)) expect(told).toContain(`"value":${ROUNDS}`);
      expect([...statuses]).toEqual([200]);
    },
    { secured: true },
  ));

it("a node that can't reach the issuer keeps its keys through a restart, and says 503 for a new key", () =>
  inCluster(
    2,
    async (c) => {
      await founded(c);
      const away = new Set<string>();
      const issuer = await signIn(c, "eu", away);
      const status = async (node: string, token: string): Promise<number> =>
        (await ask(c, node, token, "POST /v1/ops/shop/cart/ada/n", ADD_ONE)).status;
      // The node has seen neither this token nor any other.
      const old = issuer.token("ada");
      await c.kernel.sleep(6_000);
      away.add("us");
      c.kernel.cut("us", "eu");
      c.crash("us");
      await startOne(c, "us");
      await c.kernel.sleep(10_000);
      issuer.rotate();
      const fresh = issuer.token("ada");
      expect([await status("us", old), await status("us", fresh), await status("eu", fresh)]).toEqual([200, 503, 200]);
      expect(await c.getJson("us", "/v1/issuers/shop")).toMatchObject({ keys: { problem: expect.any(String) } });
      away.clear();
      await c.kernel.sleep(RETRY_MS + 5_000);
      expect(await c.getJson("us", "/v1/issuers/shop")).toMatchObject({ keys: { problem: null } });
      expect([await status("us", old), await status("us", fresh)]).toEqual([200, 200]);
      issuer.withdraw();
      expect(await status("us", issuer.token("ada", {}, { kid: "made-up" }))).toBe(401);
      expect([await status("us", old), await status("us", fresh), await status("eu", old)]).toEqual([401, 200, 200]);
    },
    { secured: true, nodes: ["eu", "us"].map((name) => ({ name, region: name })) },
  ));

it("a node whose clock is a little wrong lets persons in; one whose clock is far off shows it", () =>
  inCluster(
    3,
    async (c) => {
      await founded(c);
      const issuer = await signIn(c, "eu");
      const nowS = (c.member("eu").node?.clock.wallMs() ?? 0) / 1_000;
      const answers: string[] = [];
      for (const byMs of [-50_000, 100_000, -350_000, 600_000]) {
        c.member("eu").node?.clock.jump(byMs);
        const token = issuer.token("ada", { nbf: nowS, exp: nowS + 10 });
        const { status, text } = await ask(c, "eu", token, "GET /v1/login");
        answers.push(`${status} ${/expired|valid from/.exec(text) ?? ""} ${text.includes("this node's clock")}`);
      }
      expect(answers).toEqual(["200  false", "200  false", "401 valid from true", "401 expired true"]);
    },
    { secured: true, nodes: [{ name: "eu", region: "eu" }] },
  ));

it("a person's name and rules travel to a home, where a repeated request counts once and SQL has only own rows", () =>
  withTables(
    4,
    { eu: 2, us: 1 },
    async (kit, c) => {
      await setHome(c, "eu", { buckets: ["shop"], regions: { eu: 2 }, shards: 2 });
      await kit.declare("t", "shop");
      // Holders need no keys: the node that a person asks has checked the token.
      const issuer = await signIn(c, "us1", new Set(["eu2"]));
      const [ada, bob] = [issuer.token("ada"), issuer.token("bob")];
      const watched = await kit.watch("us1", "SELECT * FROM t", bearer(ada));
      const once = { "idempotency-key": "0193a1f0-order" };
      const add = async (node: string, token: string, sub: string): Promise<number> =>
        (await ask(c, node, token, `POST /v1/ops/shop/cart/${sub}/n`, ADD_ONE, once)).status;
      expect([await add("us1", ada, "ada"), await add("us1", ada, "bob")]).toEqual([200, 403]);
      issuer.rotate();
      await c.kernel.sleep(1_000);
      expect(await add("eu1", issuer.token("ada"), "ada")).toBe(200);
      await c.kernel.sleep(1_000);
      const runs = kit.runs.count;
      expect(await add("us1", bob, "bob")).toBe(200);
      await c.kernel.sleep(7_000);
      expect([kit.runs.count - runs, watched.history]).toEqual([0, [{}, { "cart/ada/n": 1 }]]);
      for (const node of ["us1", "eu1"])
        expect(await kit.ask(node, "SELECT * FROM t", bearer(bob))).toEqual({ "cart/bob/n": 1 });
      expect((await ask(c, "us1", ada, "GET /v1/explain/shop/cart/ada/n")).text).toContain('"shop:ada"');
      await sendJson(c, "us1", "PUT", "/v1/roles/customer", { grants: CUSTOMER.slice(0, 1) });
      await c.kernel.sleep(6_000);
      await sendJson(c, "us1", "POST", "/v1/ops/shop/cart/ada/n", ADD_ONE);
      await c.kernel.sleep(1_000);
      expect([watched.history.length, await kit.ask("us1", "SELECT * FROM t", bearer(ada))]).toEqual([2, {}]);
    },
    { secured: true },
  ));
