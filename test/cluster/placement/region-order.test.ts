import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import type { Json } from "../../api/http/harness.ts";
import { setHome } from "../../sim/homes.ts";
import { get, put } from "../../sim/scenarios/kit.ts";
import { alike } from "../control-plane/clusters.ts";
import { archiveIn, backUpNow, Restorer, withBackups } from "./backups-kit.ts";
import { clientAt } from "./records-kit.ts";

it.each([false, true])("the first region's value shows in a backup and after an undo; in a home: %s", (hasHome) =>
  withBackups(
    1,
    { eu: 1, us: 1 },
    async (c) => {
      const eu = clientAt(c, "eu1");
      if (hasHome) await setHome(c, "both", { buckets: ["b"], regions: { eu: 1, us: 1 }, shards: 1 });
      await eu("PUT /v1/policies/b", { show: "region-order", regions: ["eu", "us"] });
      await alike(c);
      c.cutRegion("eu");
      await c.kernel.sleep(20_000);
      for (const region of ["eu", "us"]) await put(c, `${region}1`, "k", region, "?w=node");
      c.heal();
      await c.kernel.sleep(30_000);
      expect(await get(c, "us1", "k")).toBe("eu");

      await backUpNow(c, "eu1");
      const restorer = new Restorer(c);
      const [plan] = await restorer.restoring.planBucket(archiveIn(c, "eu"), Number.POSITIVE_INFINITY, "b");
      const scope = { bucket: "b", prefix: "" };
      const past = await restorer.restoring.past(present(plan, "it has one"), scope, restorer.freshFolder());
      const lines: Json[] = [];
      for await (const line of past.lines()) lines.push(JSON.parse(line));
      await past.stop();
      expect(lines).toMatchObject([{ value: "eu", siblings: [{ value: "us" }] }]);

      const [{ id }] = (await eu("GET /v1/conflicts?bucket=b")).json.conflicts;
      await eu(`POST /v1/conflicts/${id}/resolve`, { value: "settled" });
      expect((await eu(`POST /v1/conflicts/${id}/undo`, {})).json).toMatchObject({ place: "instead", shown: "eu" });
    },
    { everyMs: 3_600_000 },
  ),
);
