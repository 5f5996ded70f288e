import { afterEach, expect, it, vi } from "vitest";
import { assert } from "../../../src/kernel/assert.ts";
import { Transaction } from "../../../src/replica/write/transaction.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { clientAt, numbered } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { founded } from "../homes.ts";
import { withRealLayout } from "../real-layout.ts";

withRealLayout();

// A bug in applying one entry, which every node but its writer meets.

afterEach(() => vi.restoreAllMocks());

/** The bug throws after the transaction has changed. Returns the upgrade that mends it. */
function plantBug(): () => void {
  const { apply } = Transaction.prototype;
  const spy = vi.spyOn(Transaction.prototype, "apply").mockImplementation(function (this: Transaction, ...given) {
    apply.apply(this, given);
    const [, { key }, ops] = given;
    assert(key !== "poison" || ops !== undefined, "a planted bug");
  });
  return () => spy.mockRestore();
}

async function restartReaders(c: SimCluster): Promise<void> {
  for (const name of ["us", "ap"]) c.crash(name);
  await c.startAll();
  await c.until(() => c.names.every((name) => c.replica(name).readiness.check().ready), 20_000, "all are ready");
}

const put = (key: string) => ({ action: "put", bucket: "b", key, value: 1 });

it.each([
  ["alone", "", ["poison"]],
  ["in an atomic batch", "?atomic", ["with-it", "poison"]],
])("a bad entry %s stops only its writer in its partitions, also after restarts, until an upgrade", (_, query, bad) =>
  inCluster(1, async (c) => {
    await founded(c);
    const upgrade = plantBug();
    const [eu, us, keys] = [clientAt(c, "eu"), clientAt(c, "us"), numbered(200)];
    const partitionOf = async (key: string) => (await c.replica("eu").read({ bucket: "b", key })).partition;
    const stopped = await Promise.all(bad.map(partitionOf));
    const behind: string[] = [];
    for (const key of keys) if (stopped.includes(await partitionOf(key))) behind.push(key);
    expect(behind.length).toBeGreaterThan(0);

    expect((await eu(`POST /v1/batch${query}`, { items: bad.map(put) })).status).toBe(200);
    await Promise.all([...keys.map((key) => eu(`PUT /v1/kv/b/${key}`, 1)), us("PUT /v1/kv/b/of-us", 1)]);
    for (const _ of ["at first", "after a restart"]) {
      await c.kernel.sleep(5_000);
      expect([...c.members.values()].map(({ failure }) => failure)).toEqual([null, null, null]);
      const listed = (await us("GET /v1/kv/b?limit=1000")).json.items.map(({ key }: { key: string }) => key);
      expect(listed).toEqual([...keys.filter((key) => !behind.includes(key)), "of-us"]);
      expect((await us("GET /v1/kv/b/of-us?r=quorum")).json).toBe(1);
      // Nobody has acknowledged what was dropped, and other writers go on in that partition.
      expect((await eu(`PUT /v1/kv/b/${behind[0]}?w=quorum&timeoutMs=500`, 2)).status).toBe(504);
      expect((await us("GET /v1/kv/b/poison?maxStaleness=2s")).json.late).toMatchObject([{ node: "eu" }]);
      const { state, checks } = (await us("GET /cluster/health")).json;
      const { detail } = checks.find(({ name }: { name: string }) => name === "entries");
      expect(state).toBe("degraded");
      expect(detail).toMatch(
        new RegExp(`entry \\d+ of eu@\\S+ in partition ${stopped.at(-1)} \\(b/"poison": .*a planted bug`),
      );
      await restartReaders(c);
    }
    expect((await us(`PUT /v1/kv/b/${behind.at(-1)}?w=all`, 3)).status).toBe(204);

    upgrade();
    await restartReaders(c);
    await c.converged();
    expect((await us("GET /v1/kv/b/poison")).json).toBe(1);
    expect(c.replica("us").badEntries()).toEqual([]);
  }),
);
