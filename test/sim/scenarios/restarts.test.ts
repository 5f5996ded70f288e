import { expect, it } from "vitest";
import { parseDotKey } from "../../../crdt/index.ts";
import { nodeOfActor } from "../../../src/kernel/ids.ts";
import { SimCluster } from "../cluster.ts";

const STARTS = 60;

interface Explained {
  readonly shown: unknown;
  readonly dots: readonly { readonly dot: string }[];
}

it("a counter has as many authors as nodes that count, however often they start, and its context fits", async () => {
  const cluster = new SimCluster({ seed: 5 });
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    const count = async (node: string): Promise<void> => {
      const { status } = await cluster.request(node, {
        method: "POST",
        path: "/v1/ops/b/visits",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ ops: [{ op: "increment", by: 1 }] }),
      });
      expect(status).toBe(200);
    };
    const isFounded = (): boolean => cluster.names.every((name) => cluster.member(name).running?.plane.state != null);
    await cluster.until(isFounded, 60_000, "all know of the cluster");
    await count("us");
    for (let start = 0; start < STARTS; start++) {
      await count("eu");
      cluster.crash("eu");
      await cluster.startAll();
    }
    await count("eu");
    await cluster.converged();
    for (const node of cluster.names) {
      const { shown, dots } = (await cluster.getJson(node, "/v1/explain/b/visits")) as Explained;
      expect(shown).toBe(STARTS + 2);
      const authors = dots.map(({ dot }) => parseDotKey(dot).actor);
      expect([...new Set(authors)].map(nodeOfActor).sort()).toEqual(["eu", "us"]);
      // What eu counts now, and what it had counted before.
      expect(dots).toHaveLength(3);
      const read = await cluster.request(node, { method: "GET", path: "/v1/kv/b/visits" });
      expect(read.headers.get("starling-context")).not.toBeNull();
    }
  });
}, 120_000);
