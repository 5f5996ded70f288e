import { expect, it } from "vitest";
import type { Json } from "../../api/http/harness.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { beginMove, changeMove, movesEnded, phaseOf } from "../../sim/moves.ts";
import { put } from "../../sim/scenarios/kit.ts";
import { clientAt, OUTSIDE, withHome } from "./records-kit.ts";

// States that an operator may forget show at every node, and keep no script and no balancer from its work.

/** The details of the checks that warn, by name. The metric must say the same as each check. */
async function warningsAt(c: SimCluster, node: string): Promise<Record<string, string>> {
  const ask = clientAt(c, node);
  const { checks } = (await ask("GET /cluster/health")).json;
  const lines = (await ask("GET /metrics")).text.match(/^starling_health_check_status.*/gm);
  expect(lines).toEqual(
    checks.map(({ name, ok, warning }: Json) => {
      return `starling_health_check_status{check="${name}"} ${warning ? 1 : ok ? 0 : 2}`;
    }),
  );
  return Object.fromEntries(checks.flatMap(({ name, warning, detail }: Json) => (warning ? [[name, detail]] : [])));
}

it("maintenance, a paused move and paused rebalancing warn until they end, and all nodes stay healthy", () =>
  withHome(1, {}, async (c) => {
    const ask = clientAt(c, "eu1");
    await put(c, "eu1", "k", 1);
    expect(await warningsAt(c, OUTSIDE)).toEqual({});
    await ask("PUT /cluster/nodes/eu2/maintenance");
    await ask("POST /cluster/rebalance/pause");
    await beginMove(c, "eu1", "eu");
    await changeMove(c, "eu1", "pause");
    await c.kernel.sleep(12_000);
    for (const node of c.names) {
      expect(await warningsAt(c, node)).toEqual({
        maintenance: "eu2 is in maintenance: `starling maintenance off eu2` ends it",
        moves: "the move of b to eu is paused: `starling move resume b` resumes it",
        rebalance: expect.stringContaining("`starling rebalance resume`"),
      });
      expect(await clientAt(c, node)("GET /cluster/health")).toMatchObject({ status: 200, json: { state: "healthy" } });
    }
    expect((await ask("GET /health/ready")).status).toBe(200);
    // Other nodes would count each check in this report as a fault.
    expect((await ask("GET /cluster/nodes/eu2")).json.condition.checks).toEqual([]);
    await ask("DELETE /cluster/nodes/eu2/maintenance");
    await ask("POST /cluster/rebalance/resume");
    await changeMove(c, "eu1", "resume");
    await movesEnded(c);
    expect(await warningsAt(c, OUTSIDE)).toEqual({});
  }));

it("a move that waits for a member warns at a node that doesn't coordinate it, and a cut doesn't hold up health", () =>
  withHome(2, {}, async (c) => {
    await put(c, "eu1", "k", 1);
    c.crash("eu2");
    await beginMove(c, "eu1", "eu");
    await c.kernel.sleep(15_000);
    expect(phaseOf(c)).toBeDefined();
    const waits = /^the move of b to eu waits \(.*eu2.*\): remove the cause, or run `starling move cancel b`$/;
    expect((await warningsAt(c, OUTSIDE)).moves).toMatch(waits);
    c.cutRegion("us");
    const askedMs = c.kernel.nowMs;
    const { checks } = (await clientAt(c, OUTSIDE)("GET /cluster/health")).json;
    expect(c.kernel.nowMs - askedMs).toBeLessThan(1_500);
    expect(checks).toContainEqual({ name: "moves", ok: true, warning: true, detail: expect.stringContaining("eu1") });
  }));

it("health and the lists of homes say that missing copies aren't made while rebalancing is paused", () =>
  withHome(3, { regions: { eu: 2 } }, async (c) => {
    const ask = clientAt(c, OUTSIDE);
    const said = async (): Promise<string[]> => [
      String((await ask("GET /cluster/homes")).json.advice),
      String((await ask("GET /cluster/homes/eu")).json.advice),
      (await ask("GET /cluster/health")).json.checks.find(({ name }: Json) => name === "homes").detail,
    ];
    await ask("POST /cluster/rebalance/pause");
    expect(String(await said())).not.toContain("paused");
    c.crash("eu2");
    await c.kernel.sleep(30_000);
    for (const text of await said()) expect(text).toContain("rebalancing is paused, so no missing copy is made");
    await ask("POST /cluster/rebalance/resume");
    expect(String(await said())).not.toContain("paused");
  }));
