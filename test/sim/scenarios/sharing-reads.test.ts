import { describe, expect, it } from "vitest";
import { alike, inCluster } from "../../cluster/control-plane/clusters.ts";
import { type Ask, clientAt } from "../../cluster/placement/records-kit.ts";
import { simulatedIssuer, trustIn } from "../../security/oidc/persons.ts";
import { adding, removing, teamRules } from "../../security/oidc/teams.ts";
import { bearer, type SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";

// Ada's reads wait at us for the end of a short cut, during which her memberships have changed at eu.

const PLAN = "team/red/plan";
const WAIT = "timeoutMs=4000";
const FRESH = `maxStaleness=0s&${WAIT}`;
const BATCH = { items: [{ action: "get", bucket: "app", key: PLAN }] };

describe.each([
  ["without a home", null],
  ["at a holder", { eu: "all", us: "all" }],
  ["outside the home", { eu: "all" }],
])("%s", (_, regions) => {
  function withAda(run: (c: SimCluster, admin: Ask, ada: Ask) => Promise<void>): Promise<void> {
    const withCluster = async (c: SimCluster): Promise<void> => {
      await founded(c);
      if (regions) await setHome(c, "home", { buckets: ["app"], regions, shards: 2 });
      const admin = clientAt(c, "eu1");
      const issuer = simulatedIssuer(c.kernel, () => c.member("eu1").node?.clock.wallMs() ?? 0);
      await admin("PUT /v1/roles/member", { grants: teamRules("app") });
      await admin("PUT /v1/issuers/people", trustIn(issuer, "member"));
      await alike(c);
      await admin("POST /v1/ops/app/members/blue?w=all", adding("ada"));
      const headers = bearer(issuer.token("ada"));
      const ada: Ask = (request, body, more) => clientAt(c, "us1")(request, body, { ...headers, ...more });
      expect((await ada("GET /v1/kv/app")).status).toBe(200);
      await run(c, admin, ada);
    };
    return inCluster(1, withCluster, { nodes: nodesIn({ eu: 1, us: 1 }) });
  }

  async function afterCut(c: SimCluster, asked: ReturnType<Ask>[]): Promise<[number, boolean][]> {
    await c.kernel.sleep(300);
    c.heal();
    return (await Promise.all(asked)).map(({ status, text }) => [status, text.includes("the plan")]);
  }

  it("a read of many keys has the records of a team that its terms say she has joined", () =>
    withAda(async (c, admin, ada) => {
      c.cutRegion("us");
      const sessions = [
        await admin("POST /v1/ops/app/members/red", adding("ada")),
        await admin(`PUT /v1/kv/app/${PLAN}`, '"the plan"'),
      ].map(({ headers }) => headers.get("starling-session"));
      const asked = [
        ada(`GET /v1/kv/app?values&prefix=team/red/&r=session&${WAIT}`, undefined, {
          "starling-session": sessions.join(),
        }),
        ada(`GET /v1/kv/app?values&r=all&${WAIT}`),
        ada(`GET /v1/kv/app?values&${FRESH}`),
        ada(`POST /v1/batch?${FRESH}`, BATCH),
        ada(`POST /v1/batch?r=all&${WAIT}`, BATCH),
      ];
      expect(await afterCut(c, asked)).toEqual(asked.map(() => [200, true]));
    }));

  it("such a listing fails while the cut lasts", () =>
    withAda(async (c, _, ada) => {
      c.cutRegion("us");
      expect((await ada("GET /v1/kv/app?maxStaleness=0s")).json).toMatchObject({ type: "staleness-not-met" });
    }));

  // In a home, the node hears of the removal and of the record by different ways, in either order.
  if (!regions)
    it("a read that has waited doesn't show what was written after her removal", () =>
      withAda(async (c, admin, ada) => {
        await admin("POST /v1/ops/app/members/red?w=all", adding("ada"));
        c.cutRegion("us");
        await admin("POST /v1/ops/app/members/red", removing("ada"));
        await admin(`PUT /v1/kv/app/${PLAN}`, '"the plan"');
        await admin("PUT /v1/files/app/team/red/scan", "the plan", { "content-type": "text/plain" });
        const asked = [
          ada(`GET /v1/kv/app/${PLAN}?${FRESH}`),
          ada(`GET /v1/files/app/team/red/scan?r=all&${WAIT}`),
          ada(`GET /v1/kv/app?values&prefix=team/red/&${FRESH}`),
          ada(`POST /v1/batch?${FRESH}`, BATCH),
        ];
        expect(await afterCut(c, asked)).toEqual([403, 403, 200, 200].map((status) => [status, false]));
      }));
});
