import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { agreed, elected, inCluster, planes } from "./clusters.ts";
import { joinWish, tokenWish } from "./joining.ts";

// `ap` joins a cluster whose logs are cut, so that all data comes to it as copies.

const RECORDS = 400;
const SIZES = { partBytes: 20_000, answerBytes: 5_000, stepBytes: 5_000 };
const headers = { "content-type": "application/json" };

function later(config: Config, name: string): Config {
  const owners = config.cluster.owners.filter(({ id }) => id !== "ap");
  const cluster =
    name === "ap"
      ? { ...config.cluster, owners: [], start: { kind: "joined" } as const }
      : { ...config.cluster, owners, start: { kind: "owners" } as const };
  return { ...config, cluster, replication: { ...config.replication, historyMs: 2_000 } };
}

it("a joining node says how much of the data is here, to balancers and to people", () =>
  inCluster(
    78,
    async (cluster) => {
      for (const name of ["eu", "us"]) cluster.start(name);
      await cluster.until(() => planes(cluster).length === 2, 20_000, "they run");
      await elected(cluster);
      const items = Array.from({ length: RECORDS }, (_, i) => ({
        action: "put",
        bucket: "b",
        key: `k${i}`,
        value: "v".repeat(2_000),
      }));
      const batch = { method: "POST", path: "/v1/batch", headers, body: JSON.stringify({ items }) };
      expect((await cluster.request("eu", batch)).status).toBe(200);
      const isCut = (): boolean => ["eu", "us"].every((name) => cluster.image(name)?.log.length === 0);
      await cluster.until(isCut, 60_000, "the logs are cut");

      const wallMs = Math.floor(present(cluster.member("eu").node, "it runs").env.clock.wallMs());
      await agreed(cluster, "eu", tokenWish(cluster, 1, wallMs));
      await agreed(cluster, "eu", joinWish(cluster, { name: "ap", region: "ap", replace: null }));
      cluster.start("ap");
      await cluster.until(() => cluster.member("ap").running !== null, 20_000, "it is up");
      const shown: string[] = [];
      for (let status = 503; status !== 200; await cluster.kernel.sleep(20)) {
        const [ready, health] = await Promise.all(
          ["/health/ready", "/cluster/health"].map((path) => cluster.request("ap", { method: "GET", path })),
        );
        status = present(ready, "it answers").status;
        shown.push(`${await ready?.text()} ${await health?.text()}`);
      }
      const both =
        /has no data yet: send requests to others; \d+ % of the data is here.* any; \d+ % of the data is here/;
      expect(shown.filter((text) => both.test(text)).length).toBeGreaterThan(3);
    },
    { config: later, tuning: () => ({ snapshotSizes: SIZES }) },
  ));
