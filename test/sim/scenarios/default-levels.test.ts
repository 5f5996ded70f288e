import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { alike, inCluster } from "../../cluster/control-plane/clusters.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";
import { Phone } from "../phone.ts";

// A bucket's default levels hold for the client library, which names a session, and for devices, which hear of their edits by the feed.

async function withQuorums(isInHome: boolean, body: (c: SimCluster) => Promise<void>): Promise<void> {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    if (isInHome) await setHome(c, "home", { buckets: ["b"], regions: { eu: 1, us: 2 }, shards: 2 });
    expect((await clientAt(c, "us1")("PUT /v1/policies/b", { show: "lww", w: "quorum", r: "quorum" })).status).toBe(
      200,
    );
    await alike(c);
    await body(c);
  };
  await inCluster(1, run, { nodes: nodesIn({ eu: 2, us: 3 }) });
}

it.each([false, true])(
  "a read with a session meets the bucket's level if it prefers that (in a home: %s)",
  (isInHome) =>
    withQuorums(isInHome, async (c) => {
      const written = await clientAt(c, "eu1")("PUT /v1/kv/b/k?w=all", 1);
      const session = { "starling-session": written.headers.get("starling-session") ?? "" };
      const reads = (node: string, headers: Record<string, string>): Promise<number[]> => {
        const ask = clientAt(c, node);
        const batch = { items: [{ action: "get", bucket: "b", key: "k" }] };
        const all = [
          ask("GET /v1/kv/b/k?r=session", undefined, headers),
          ask("GET /v1/kv/b?r=session", undefined, headers),
          ask("POST /v1/batch?r=session", batch, headers),
        ];
        return Promise.all(all.map(async (one) => (await one).json.results?.[0].problem?.status ?? (await one).status));
      };
      c.cutRegion("eu");
      await c.kernel.sleep(20_000);
      const both = { ...session, prefer: "default-level" };
      for (const node of ["eu1", "eu2"]) {
        expect(await reads(node, session)).toEqual([200, 200, 200]);
        expect(await reads(node, both)).toEqual([504, 504, 504]);
      }
      expect(await reads("us1", both)).toEqual([200, 200, 200]);
    }),
);

it.each([false, true])(
  "a device's edit is unsent until it has reached the bucket's level (in a home: %s)",
  (isInHome) =>
    withQuorums(isInHome, async (c) => {
      const phone = new Phone({ cluster: c, bucket: "b", nodes: ["eu1"], rng: seededRng(1) });
      phone.connect();
      await phone.load();
      await c.until(() => phone.copy.isLoaded, 10_000, "the copy has loaded");
      c.cutRegion("eu");
      await c.kernel.sleep(20_000);
      await phone.copy.at("dev-title").edit((it) => it.increment());
      await c.kernel.sleep(60_000);
      await phone.load();
      await c.kernel.sleep(10_000);
      expect([phone.copy.unsent.length, phone.copy.at("dev-title").now]).toEqual([1, 1]);
      c.heal();
      await phone.copy.arrived();
      expect((await clientAt(c, "us1")("GET /v1/kv/b/dev-title")).json).toBe(1);
      phone.kill();
    }),
);
