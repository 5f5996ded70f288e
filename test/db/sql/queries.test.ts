import { expect, it } from "vitest";
import { Policies } from "../../../src/core/conflicts/policy.ts";
import type { Declaration } from "../../../src/core/metadata/tables.ts";
import type { Engine } from "../../../src/db/sql/backend.ts";
import { Queries } from "../../../src/db/sql/queries.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { put, ReplicaCluster } from "../../replica/cluster.ts";
import { SimTables } from "../../sim/tables.ts";

it("no statement is answered from data that is known to be old, whichever protocol brings it", async () => {
  const cluster = new ReplicaCluster(1, ["eu"]);
  await cluster.kernel.run(async () => {
    const { replica, node } = await cluster.start("eu");
    const result = { columns: [], rows: [[1]] };
    const engine = {
      run: async () => result,
      follow: async () => ({ ...result, rows: [] }),
      forget: () => {},
      onDamage: () => {},
      stop: () => {},
    };
    const queries = new Queries({
      replica,
      engine,
      env: node.env,
      policies: new Policies(() => null),
      plane: { state: null, onChange: () => () => {} },
      files: new SimTables(seededRng(1), async () => []),
    });
    const query = { sql: "SELECT 1", params: [], reads: () => null };
    const ask = () => queries.run(query);
    const follow = () => queries.subscribe(query);
    expect(await ask()).toBe(result);
    replica.owners.notServing = "copying the data";
    await expect(ask()).rejects.toMatchObject({ slug: "catching-up" });
    await expect(follow()).rejects.toMatchObject({ slug: "catching-up" });
    replica.owners.notServing = null;
    expect(await ask()).toBe(result);
    await queries.stop();
  });
});

it("a live result stays as it was while copies may bring half a batch, and sends its reader elsewhere if that lasts", async () => {
  const cluster = new ReplicaCluster(1, ["eu"]);
  await cluster.kernel.run(async () => {
    const { replica, node } = await cluster.start("eu");
    const declaration: Declaration = { bucket: "test", columns: [{ name: "v", type: "text", path: [] }], indexes: [] };
    let asked = 0;
    const change = { change: "insert", at: 0, id: "1", values: [] } as const;
    const follow: Engine["follow"] = async () => (asked++ === 0 ? { columns: [], rows: [] } : { changes: [change] });
    const files = new SimTables(seededRng(1), async () => []);
    files.isOver = true;
    const tables = new Map([["t", { table: "t", version: 1, declaration }]]);
    const queries = new Queries({
      replica,
      engine: {
        run: () => Promise.reject(new Error("nobody asks")),
        follow,
        forget: () => {},
        onDamage: () => {},
        stop: () => {},
      },
      env: node.env,
      policies: new Policies(() => null),
      plane: { state: { tables }, onChange: () => () => {} },
      files,
    });
    await cluster.until(() => queries.tables()[0]?.state === "ready", "built");
    const live = await queries.subscribe({ sql: "SELECT v FROM t", params: [], reads: () => null });
    expect(await live.next()).toMatchObject({ kind: "snapshot" });

    let ready = false;
    replica.readiness.check = () => ({ ready });
    await replica.write(put("k", "half"));
    const next = live.next();
    await cluster.kernel.sleep(1_000);
    expect(asked).toBe(1);
    ready = true;
    expect(await next).toMatchObject({ kind: "changes" });

    ready = false;
    await replica.write(put("k", "more"));
    await expect(live.next()).rejects.toMatchObject({ slug: "catching-up" });
    expect(asked).toBe(2);
    await queries.stop();
  });
});

it("a statement waits until its table has the rest of a batch that the replica has received in parts", async () => {
  const cluster = new ReplicaCluster(1, ["eu"]);
  await cluster.kernel.run(async () => {
    const { replica, node } = await cluster.start("eu");
    const table = { table: "t", version: 1, declaration: { bucket: "test", columns: [], indexes: [] } };
    const files = new SimTables(seededRng(1), async () => []);
    files.isOver = true;
    const queries = new Queries({
      replica,
      engine: {
        run: async ({ tables }) => ({
          columns: [],
          rows: tables.map((one) => files.rowsOf(one).map(({ key }) => key)),
        }),
        follow: () => Promise.reject(new Error("nobody asks")),
        forget: () => {},
        onDamage: () => {},
        stop: () => {},
      },
      env: node.env,
      policies: new Policies(() => null),
      plane: { state: { tables: new Map([["t", table]]) }, onChange: () => () => {} },
      files,
    });
    await cluster.until(() => queries.tables()[0]?.state === "ready", "built");
    await cluster.kernel.sleep(1_000);

    let isTorn = true;
    replica.readiness.check = (together) => ({ ready: !(together && isTorn) });
    await replica.write(put("first half", "v"));
    await cluster.kernel.sleep(1);
    await replica.write(put("second half", "v"));
    isTorn = false;
    const { rows } = await queries.run({ sql: "SELECT key FROM t", params: [], reads: () => null });
    expect(rows).toEqual([["first half", "second half"]]);
    await queries.stop();
  });
});
