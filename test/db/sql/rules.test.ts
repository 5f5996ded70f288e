import { expect, it } from "vitest";
import { Policies } from "../../../src/core/conflicts/policy.ts";
import type { Declaration } from "../../../src/core/metadata/tables.ts";
import type { LiveQuery } from "../../../src/db/sql/api.ts";
import type { Engine } from "../../../src/db/sql/backend.ts";
import { LIVE_MAX } from "../../../src/db/sql/live-query-limits.ts";
import { Queries } from "../../../src/db/sql/queries.ts";
import { KeyIndex } from "../../../src/kernel/key-index.ts";
import { isIn, type RuleRanges } from "../../../src/kernel/key-ranges.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { put, ReplicaCluster } from "../../replica/cluster.ts";
import { rngFor, SEED } from "../../seed.ts";
import { SimTables } from "../../sim/tables.ts";

it("a change runs only the live queries that may see it, and a change for all runs a few at a time", async () => {
  const cluster = new ReplicaCluster(1, ["eu"]);
  await cluster.kernel.run(async () => {
    const { replica, node } = await cluster.start("eu");
    const declaration: Declaration = { bucket: "test", columns: [], indexes: [] };
    const runs: unknown[] = [];
    const atOnce = { now: 0, most: 0 };
    const follow: Engine["follow"] = async ({ params }) => {
      runs.push(params[0]);
      atOnce.most = Math.max(atOnce.most, ++atOnce.now);
      await cluster.kernel.sleep(1);
      atOnce.now -= 1;
      return { changes: [] };
    };
    const queries = new Queries({
      replica,
      engine: { run: () => Promise.reject(new Error("nobody asks")), follow, forget() {}, onDamage() {}, stop() {} },
      env: node.env,
      policies: new Policies(() => null),
      plane: { state: { tables: new Map([["t", { table: "t", version: 1, declaration }]]) }, onChange: () => () => {} },
      files: Object.assign(new SimTables(seededRng(1), async () => []), { isOver: true }),
    });
    await cluster.until(() => queries.tables()[0]?.state === "ready", "built");
    const subscribe = async (who: string, ranges: RuleRanges): Promise<LiveQuery> => {
      const live = await queries.subscribe({ sql: "SELECT ? FROM t", params: [who], reads: () => ranges });
      void live.next();
      return live;
    };
    const lives: LiveQuery[] = [];
    for (let i = 0; i < 3 * LIVE_MAX; i++) {
      const ranges = [`cart/p${i}/`, "product/"].map((prefix) => ({ prefix, isExact: false }));
      lives.push(await subscribe(`p${i}`, ranges));
    }
    lives.push(await subscribe("operator", null));
    const runsAfter = async (key: string): Promise<unknown[]> => {
      runs.length = 0;
      await replica.write(put(key, "1"));
      await cluster.kernel.sleep(1_000);
      return runs.toSorted();
    };
    expect(await runsAfter("cart/p1/tea")).toEqual(["operator", "p1"]);
    expect(await runsAfter("cart/nobody/tea")).toEqual(["operator"]);
    expect([(await runsAfter("product/tea")).length, atOnce.most]).toEqual([lives.length, 4]);
    for (const live of lives) live.end();
    expect(await runsAfter("product/tea")).toEqual([]);
    await queries.stop();
  });
});

it(`the index of followers finds what a search through all of them finds (seed ${SEED})`, () => {
  const rng = rngFor("index of followers");
  const text = (): string => Array.from({ length: rng.below(4) }, () => "a/é"[rng.below(3)]).join("");
  const index = new KeyIndex<number>();
  const all = Array.from({ length: 200 }, (_, id) => {
    const range = { prefix: text(), isExact: rng.below(2) === 0 };
    return { id, range, remove: index.add([range], id) };
  });
  for (let gone = all.shift(); gone; gone = all.shift()) {
    gone.remove();
    gone.remove();
    const key = text();
    expect(index.find(key).sort((a, b) => a - b)).toEqual(
      all.filter((one) => isIn(one.range, key)).map(({ id }) => id),
    );
  }
  expect(index.isEmpty).toBe(true);
});
