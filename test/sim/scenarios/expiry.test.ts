import { describe, expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { seedsFor } from "../../seed.ts";
import { SimCluster } from "../cluster.ts";

const TTL_S = 20;
const KEYS = 20;

type Item = Readonly<Record<string, unknown>>;

async function batch(cluster: SimCluster, node: string, items: readonly Item[]): Promise<void> {
  const response = await cluster.request(node, {
    method: "POST",
    path: "/v1/batch",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ items: items.map((item) => ({ bucket: "b", ...item })) }),
  });
  const { results } = (await response.json()) as { results: { status: number }[] };
  expect(results.filter(({ status }) => status >= 300)).toEqual([]);
}

const named = (name: string, item: (i: number) => Item): Item[] =>
  Array.from({ length: KEYS }, (_, i) => ({ key: `${name}-${i}`, ...item(i) }));
const ops = (...list: unknown[]): Item => ({ action: "ops", ops: list });
const add = (element: string): Item => ops({ op: "add", elements: [element] });

/** Values by kind of key, which all of a kind must have alike. */
async function shown(cluster: SimCluster, node: string): Promise<Record<string, unknown>> {
  const listed = await cluster.getJson(node, "/v1/kv/b?values&limit=1000");
  const kinds = new Map<string, unknown[]>();
  for (const { key, value } of (listed as { items: { key: string; value: unknown }[] }).items) {
    const kind = key.replace(/-\d+$/, "");
    kinds.set(kind, [...(kinds.get(kind) ?? []), value]);
  }
  return Object.fromEntries(
    [...kinds].map(([kind, values]) => {
      expect([kind, values]).toEqual([kind, values.map(() => values[0])]);
      expect([kind, values.length]).toEqual([kind, KEYS]);
      return [kind, values[0]];
    }),
  );
}

/** Keys that a stream of changes told as deleted. */
function deletionsAt(cluster: SimCluster, node: string): Set<string> {
  const deleted = new Set<string>();
  void (async () => {
    const headers = { accept: "application/x-ndjson" };
    const response = await cluster.request(node, { method: "GET", path: "/v1/changes?bucket=b&since=now", headers });
    const decoder = new TextDecoder();
    let text = "";
    for await (const chunk of response.body ?? []) {
      text += decoder.decode(chunk, { stream: true });
      const lines = text.split("\n");
      text = lines.pop() ?? "";
      for (const line of lines.filter((one) => one.startsWith('{"kind":"deleted"')))
        deleted.add((JSON.parse(line) as { data: { key: string } }).data.key);
    }
  })().catch(() => {}); // the simulation ended
  return deleted;
}

describe("records that end while a region is cut off and a node is away", () => {
  it("show nowhere after their end; what was written or prolonged at the same time elsewhere is whole", async () => {
    const cluster = new SimCluster({ seed: 71 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await batch(cluster, "eu", [
        ...named("ends", () => ({ action: "put", value: "old", ttl: `${TTL_S}s` })),
        ...named("counted", () => ({ ...ops({ op: "increment", by: 5 }), ttl: `${TTL_S}s` })),
        ...named("written", () => ({ action: "put", value: "old", ttl: `${TTL_S}s` })),
        ...named("stays", () => ({ action: "put", value: "old" })),
      ]);
      // Its own node is the first to remove what is over.
      await batch(
        cluster,
        "us",
        named("prolonged", () => ({ ...add("before"), ttl: `${TTL_S}s` })),
      );
      await cluster.converged();
      const endMs = cluster.kernel.nowMs + TTL_S * 1_000;
      const deleted = deletionsAt(cluster, "us");
      cluster.cutRegion("us");
      cluster.crash("ap");
      await batch(cluster, "eu", [
        ...named("prolonged", () => ({ ...add("while us was away"), ttl: "1h" })),
        ...named("counted", () => ops({ op: "increment", by: 1 })),
      ]);
      await batch(cluster, "us", [
        ...named("written", () => ({ action: "put", value: "new" })),
        ...named("counted", () => ops({ op: "increment", by: 1 })),
      ]);
      await cluster.until(() => cluster.kernel.nowMs > endMs, 60_000, "the end came");
      const lasting = { stays: "old" };
      expect(await shown(cluster, "us")).toEqual({ ...lasting, written: "new" });
      expect(await shown(cluster, "eu")).toEqual({ ...lasting, prolonged: ["before", "while us was away"] });
      await cluster.kernel.sleep(5_000);
      expect([...deleted].sort()).toEqual(
        ["counted", "ends", "prolonged"].flatMap((name) => named(name, () => ({})).map(({ key }) => key)).sort(),
      );
      cluster.start("ap");
      cluster.heal();
      await cluster.until(
        () => cluster.names.every((name) => cluster.isAlive(name) && cluster.member(name).running !== null),
        20_000,
        "all are up",
      );
      await cluster.converged();
      for (const name of cluster.names)
        expect(await shown(cluster, name)).toEqual({
          ...lasting,
          written: "new",
          prolonged: ["before", "while us was away"],
        });
      // And nothing is left of what is over.
      const records = (): number[] => cluster.names.map((name) => cluster.replica(name).status().records);
      await cluster.until(() => records().every((count) => count === 3 * KEYS), 120_000, "what is over was removed");
      await cluster.converged();
    });
  });

  it("end nothing early at a node whose clock is an hour ahead, and what it writes lives as long", async () => {
    const nodes = ["eu", "us", "ap"].map((name) => {
      return { name, region: name, clock: { offsetMs: name === "us" ? 3_600_000 : 0 } };
    });
    const cluster = new SimCluster({ seed: 75, nodes });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      const clocks = (): number[] => cluster.names.map((name) => cluster.replica(name).status().clock.clocks);
      await cluster.until(() => clocks().every((known) => known === 3), 10_000, "each knows all clocks");
      for (const name of ["eu", "us"])
        await batch(
          cluster,
          name,
          named(name, () => ({ action: "put", value: name, ttl: `${TTL_S}s` })),
        );
      await cluster.converged();
      await cluster.kernel.sleep((TTL_S - 5) * 1_000);
      for (const name of cluster.names) expect(await shown(cluster, name)).toEqual({ eu: "eu", us: "us" });
      await cluster.kernel.sleep(6_000);
      for (const name of cluster.names) expect(await shown(cluster, name)).toEqual({});
    });
  });

  it.each(seedsFor("expiry", { gate: 2, all: 3 }))(
    "come to the same on all nodes whatever was written when (seed %i)",
    async (seed) => {
      const cluster = new SimCluster({ seed });
      const rng = seededRng(seed);
      /** By key, when the last write that was taken anywhere says that it ends. */
      const lastEnd = new Map<string, number>();
      await cluster.kernel.run(async () => {
        await cluster.startAll();
        for (let i = 0; i < 300; i++) {
          const node = cluster.names[rng.below(3)] as string;
          if (i === 80) cluster.cutRegion(node);
          if (i === 120) cluster.crash("us");
          if (i === 180) cluster.start("us");
          if (i === 200) cluster.heal();
          const key = `k${rng.below(12)}`;
          const ttlMs = 1_000 * (1 + rng.below(8));
          const path = rng.below(2) === 0 ? `/v1/kv/b/${key}` : `/v1/ops/b/s${key}`;
          const isPut = path.startsWith("/v1/kv");
          await cluster
            .request(node, {
              method: isPut ? "PUT" : "POST",
              path: `${path}?ttl=${ttlMs}ms`,
              headers: { "content-type": "application/json" },
              body: isPut ? `${i}` : JSON.stringify({ ops: [{ op: "add", elements: [i] }] }),
            })
            .catch(() => null); // it is down, or cut off
          const name = isPut ? key : `s${key}`;
          lastEnd.set(name, Math.max(cluster.kernel.nowMs + ttlMs, lastEnd.get(name) ?? 0));
          for (const other of cluster.names.filter((one) => cluster.member(one).running)) {
            const listed = (await cluster.getJson(other, "/v1/kv/b").catch(() => null)) as { items: { key: string }[] };
            for (const item of listed?.items ?? [])
              expect([item.key, (lastEnd.get(item.key) ?? 0) > cluster.kernel.nowMs - 1_000]).toEqual([item.key, true]);
          }
          await cluster.kernel.sleep(rng.below(300));
        }
        await cluster.until(
          () => cluster.names.every((name) => cluster.member(name).running?.replica.status().records === 0),
          180_000,
          "nothing is left",
        );
        await cluster.converged();
      });
    },
  );
});
