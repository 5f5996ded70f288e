import { expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";
import { Handheld } from "./seen-kit.ts";

it.each([false, true])(
  "a stream that prefers a session begins only with its writes (in a home: %s)",
  async (isInHome) => {
    const run = async (c: SimCluster): Promise<void> => {
      await founded(c);
      if (isInHome) await setHome(c, "home", { buckets: ["b"], regions: { eu: 1, us: 1 }, shards: 2 });
      await clientAt(c, "eu1")("PUT /v1/kv/b/k?w=all", 1);
      c.cutRegion("eu");
      await c.kernel.sleep(20_000);
      const { headers } = await clientAt(c, "eu1")("PUT /v1/kv/b/k", 2);
      const toldAt = async (node: string, prefer: string): Promise<unknown> => {
        const reader = new Handheld(c);
        reader.headers = { "starling-session": headers.get("starling-session") ?? "", prefer };
        await reader.hear(node);
        return reader.records.get("k")?.value;
      };
      for (const node of ["us1", "us2", "us3"]) {
        expect(await toldAt(node, "")).toBe(1);
        await expect(toldAt(node, "session")).rejects.toThrow(/^50[34] /);
      }
      expect(await toldAt("eu1", "session")).toBe(2);
      c.heal();
      await c.kernel.sleep(20_000);
      for (const node of ["us1", "us2", "us3"]) expect(await toldAt(node, "session")).toBe(2);
    };
    await inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 3 }) });
  },
);
