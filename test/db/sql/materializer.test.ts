import { expect, it, vi } from "vitest";
import { VersionVector } from "../../../crdt/index.ts";
import { Policies } from "../../../src/core/conflicts/policy.ts";
import type { AgreedTable } from "../../../src/core/metadata/tables.ts";
import { Materializer } from "../../../src/db/sql/materializer.ts";
import type { TableMaterializer } from "../../../src/db/sql/table-state.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { openMemoryStore } from "../../../src/storage/memory/store.ts";
import { type Member, put, ReplicaCluster } from "../../replica/cluster.ts";
import { SimTables } from "../../sim/tables.ts";

const TABLE: AgreedTable = {
  table: "t",
  version: 1,
  declaration: { bucket: "test", columns: [{ name: "v", type: "text", path: [] }], indexes: [] },
};

/** A replica's table, with files that never fail. */
function keep(
  { replica, node }: Member,
  onChange: (keeper: TableMaterializer, rows: ReadonlyMap<string, string>) => void = () => {},
): { readonly keeper: Materializer; readonly files: SimTables } {
  const files = new SimTables(seededRng(1), async (range) => {
    const image = node.disk.snapshot("/data");
    return image ? openMemoryStore({ image }).scanKeys(range) : [];
  });
  files.isOver = true;
  const policies = new Policies(() => null);
  const rows = (): ReadonlyMap<string, string> =>
    new Map(files.rowsOf(TABLE).map(({ key, values }) => [key, String(values[0])]));
  const changed = (one: TableMaterializer): void => onChange(one, rows());
  const keeper = new Materializer({ replica, policies, env: node.env, files, onChange: changed }, TABLE);
  return { keeper, files };
}

it("a table reads no records while its node copies them and may not be asked, and is built afterwards", async () => {
  const cluster = new ReplicaCluster(1, ["eu", "us"]);
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    const member = cluster.members.get("eu") as Member;
    const { replica } = member;
    replica.owners.notServing = "copying the data";
    let reads = 0;
    const read = replica.read.bind(replica);
    replica.read = (key) => {
      reads += 1;
      return read(key);
    };
    const { keeper, files } = keep(member);
    for (let i = 0; i < 30; i++) {
      await cluster.at("us").write(put(`k${i}`, "v"));
      await cluster.kernel.sleep(1_000);
    }
    expect([reads, keeper.isReady]).toEqual([0, false]);
    replica.owners.notServing = null;
    await cluster.until(() => keeper.isReady, "built");
    expect(files.rowsOf(TABLE)).toHaveLength(30);
    await keeper.stop();
  });
});

it("a table shows all records of an atomic batch or none, however many others change", async () => {
  const cluster = new ReplicaCluster(2, ["eu"]);
  const ACCOUNTS = 10;
  await cluster.kernel.run(async () => {
    const member = await cluster.start("eu");
    const { replica } = member;
    const { kernel } = cluster;
    const balances = Array<number>(ACCOUNTS).fill(100);
    const account = (i: number) => put(`account-${i}`, String(balances[i]));
    expect(
      (
        await replica.writeAll(
          balances.map((_, i) => account(i)),
          true,
        )
      ).some((one) => one instanceof Error),
    ).toBe(false);
    const sums = new Map<number, number>();
    const { keeper } = keep(member, ({ isReady }, rows) => {
      if (!isReady) return;
      const sum = balances.reduce((all, _, i) => all + Number(rows.get(`account-${i}`)), 0);
      sums.set(sum, (sums.get(sum) ?? 0) + 1);
    });
    const untilMs = kernel.nowMs + 400;
    const move = async (): Promise<void> => {
      for (let n = 0; kernel.nowMs < untilMs; n++) {
        const [from, to] = [n % ACCOUNTS, (n * 7 + 1) % ACCOUNTS];
        balances[from] = (balances[from] ?? 0) - 1;
        balances[to] = (balances[to] ?? 0) + 1;
        await replica.writeAll([account(from), ...(from === to ? [] : [account(to)])], true);
        await kernel.sleep(3);
      }
    };
    /** Half of them new each time: those are not in memory when the table reads them. */
    const others = async (): Promise<void> => {
      for (let n = 0; kernel.nowMs < untilMs; n++) {
        const some = Array.from({ length: 700 }, (_, i) => put(i % 2 ? `other-${i}` : `other-${n}-${i}`, "x"));
        await replica.writeAll(some);
        await kernel.sleep(20);
      }
    };
    await Promise.all([move(), others()]);
    expect([...sums.keys()]).toEqual([100 * ACCOUNTS]);
    expect(sums.get(100 * ACCOUNTS)).toBeGreaterThan(5);
    await keeper.stop();
  });
});

it("a table's watermark and bound list no earlier runs, and the table resumes from them", async () => {
  const cluster = new ReplicaCluster(3, ["eu"]);
  await cluster.kernel.run(async () => {
    const member = await cluster.start("eu");
    const { replica, node } = member;
    const { keeper, files } = keep(member);
    for (let run = 0; run < 50; run++) {
      await replica.write(put("k", `${run}`));
      replica.actorRetirement.beginAnother();
    }
    await cluster.kernel.sleep(11_000);
    await replica.write(put("k", "last"));
    await cluster.kernel.sleep(100);
    await keeper.stop();
    const file = await files.open(TABLE);
    expect(file.watermark?.seen.reduce((bytes, [, vector]) => bytes + vector.length, 0)).toBeLessThan(400);
    expect(file.bound.map(([, vector]) => VersionVector.decode(vector).size)).toEqual([1]);
    await file.close();
    await replica.write(put("later", "v"));
    const read = vi.spyOn(replica, "read");
    const policies = new Policies(() => null);
    const next = new Materializer({ replica, policies, env: node.env, files, onChange: () => {} }, TABLE);
    await cluster.until(() => files.rowsOf(TABLE).length === 2, "resumed");
    expect(read.mock.calls.map(([{ key }]) => key)).toEqual(["later"]);
    await next.stop();
  });
});
