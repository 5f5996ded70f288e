import { expect, it } from "vitest";
import { seededRng } from "../../src/kernel/rng.ts";
import { LAYOUT } from "../../src/replica/replica.ts";
import { Violations } from "./checkers/history.ts";
import { SimCluster } from "./cluster.ts";
import { Replicas } from "./replicas.ts";
import { untilAtRest } from "./rest.ts";
import { RunTables } from "./run-tables.ts";

it("a run's tables are not declared again while the checkers look at them", async () => {
  const cluster = new SimCluster({ seed: 1, tables: (name) => tables.of(name) });
  const replicas = new Replicas(() => cluster, new Violations(), { layout: LAYOUT, home: null });
  const tables = new RunTables(cluster, replicas, seededRng(1), false);
  const versions = () => [...(cluster.member("eu").running?.plane.state?.tables.values() ?? [])].map((t) => t.version);
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    const declared = tables.declare(20_000);
    await cluster.until(() => versions().length > 0, 10_000, "the table is declared");
    await tables.end();
    await untilAtRest(cluster);
    const atRest = versions();
    await declared;
    await untilAtRest(cluster);
    expect(versions()).toEqual(atRest);
  });
});
