import { expect, it } from "vitest";
import { SMALL } from "../../api/s3/homes-kit.ts";
import { alike } from "../../cluster/control-plane/clusters.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { type Watched, withTables } from "../../cluster/placement/tables-kit.ts";
import { bearer, simulatedIssuer, trustIn } from "../../security/oidc/persons.ts";
import { adding, removing } from "../../security/oidc/teams.ts";
import { setHome } from "../../sim/homes.ts";

// Live queries of persons whose rights come from a set.

it.each([
  ["without a home", false],
  ["outside the bucket's home", true],
])("a removed member's live query carries no further row, and an invited member gains the rows: %s", (_, hasHome) =>
  withTables(
    1,
    { eu: 1, us: 1 },
    async (kit, c) => {
      if (hasHome) await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 2 });
      const admin = clientAt(c, "eu1");
      const issuer = simulatedIssuer(c.kernel, () => c.member("eu1").node?.clock.wallMs() ?? 0);
      const grants = ["team/{sub in members/}/", "own/{sub}"].map((keyPattern) => ({
        verb: "read",
        bucketPrefix: "b",
        keyPattern,
      }));
      await admin("PUT /v1/roles/member", { grants });
      await admin("PUT /v1/issuers/people", trustIn(issuer, "member"));
      await alike(c);
      await admin("POST /v1/ops/b/members/red", adding("ada", "bob"));
      await admin("PUT /v1/kv/b/team/red/old", 1);
      await kit.declare();
      const watch = (name: string): Promise<Watched> => kit.watch("us1", undefined, bearer(issuer.token(name)));
      const keysOf = ({ history }: Watched): string[] => Object.keys(history.at(-1) ?? { none: 0 }).sort();
      const [ada, bob, eve] = [await watch("ada"), await watch("bob"), await watch("eve")];
      await c.kernel.sleep(1_000);
      expect([ada, bob, eve].map(keysOf)).toEqual([["team/red/old"], ["team/red/old"], []]);

      // The row follows the removal without a pause, so that both are on their way to the other node together.
      await admin("POST /v1/ops/b/members/red", { ops: [...removing("bob").ops, ...adding("eve").ops] });
      await admin("PUT /v1/kv/b/team/red/new", 2);
      await c.kernel.sleep(2_000);
      const both = ["team/red/new", "team/red/old"];
      expect([keysOf(ada), ada.events]).toEqual([both, ["snapshot", "changes"]]);
      expect(bob.history.filter((rows) => "team/red/new" in rows)).toEqual([]);
      // A client connects again only if its stream ends.
      expect([ada, bob, eve].map(({ hasEnded }) => hasEnded)).toEqual([false, true, true]);
      const again = [await watch("bob"), await watch("eve")];
      await c.kernel.sleep(1_000);
      expect(again.map(keysOf)).toEqual([[], both]);

      // A session that has made an invitation has its rows.
      c.cutRegion("us");
      const invited = await admin("POST /v1/ops/b/members/red", adding("ida"));
      const headers = {
        ...bearer(issuer.token("ida")),
        "starling-session": invited.headers.get("starling-session") ?? "",
      };
      const inSession = clientAt(c, "us1")("POST /v1/query?timeoutMs=4000", { sql: "SELECT * FROM t" }, headers);
      await c.kernel.sleep(300);
      c.heal();
      expect((await inSession).json.rows).toHaveLength(both.length);

      // A bound on staleness holds for the invitation, too.
      c.cutRegion("us");
      await admin("POST /v1/ops/b/members/red", adding("bob"));
      const bounded = clientAt(c, "us1")(
        "POST /v1/query?maxStaleness=0s&timeoutMs=4000",
        { sql: "SELECT * FROM t" },
        bearer(issuer.token("bob")),
      );
      await c.kernel.sleep(300);
      c.heal();
      expect((await bounded).json.rows).toHaveLength(2);
    },
    { secured: true, tuning: SMALL },
  ),
);
