import { expect, it } from "vitest";
import { alike, inCluster, startOne } from "../control-plane/clusters.ts";
import type { SimCluster } from "../sim/cluster.ts";
import { founded, nodesIn, setHome } from "../sim/homes.ts";
import { bearer, simulatedIssuer, trustIn } from "../users/persons.ts";
import { adding, removing } from "../users/teams.ts";
import { clientAt } from "./records-kit.ts";

it("a node outside the home reads a set in which a removal hides the copy of a repeated request", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1, us: 1 }, shards: 1 });
    const [eu, us] = [clientAt(c, "eu1"), clientAt(c, "us1")];
    const issuer = simulatedIssuer(c.kernel, () => c.member("eu1").node?.clock.wallMs() ?? 0);
    const grants = [{ verb: "read", bucketPrefix: "b", keyPattern: "team/{sub in members/}/" }];
    await eu("PUT /v1/roles/member", { grants });
    await eu("PUT /v1/issuers/people", trustIn(issuer, "member"));
    await alike(c);
    await eu("POST /v1/ops/b/members/red?w=all", adding("ada", "bob"));
    await eu("PUT /v1/kv/b/team/red/plan?w=all", 1);
    const outside = clientAt(c, "ap1");
    const reads = async (): Promise<number[]> => {
      const asked = ["ada", "bob"].map((name) =>
        outside("GET /v1/kv/b/team/red/plan", undefined, bearer(issuer.token(name))),
      );
      return (await Promise.all(asked)).map(({ status }) => status);
    };
    await c.kernel.sleep(2_000);
    expect(await reads()).toEqual([200, 200]);

    c.cutRegion("eu");
    await c.kernel.sleep(20_000);
    for (const ask of [eu, us]) await ask("POST /v1/ops/b/members/red", adding("eve"), { "idempotency-key": "once" });
    await eu("POST /v1/ops/b/members/red", removing("eve", "bob"));
    c.heal();
    await c.kernel.sleep(30_000);
    expect(await reads()).toEqual([200, 403]);
    await c.stop("ap1");
    await startOne(c, "ap1");
    await c.kernel.sleep(10_000);
    expect(await reads()).toEqual([200, 403]);
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 1, ap: 1 }), secured: true });
});
