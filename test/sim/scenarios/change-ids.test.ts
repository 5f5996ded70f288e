import { expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";
import { moved } from "../moves.ts";
import { ops, put } from "./kit.ts";

/** The ids in a snapshot of bucket b, by key. */
async function idsAt(c: SimCluster, node: string): Promise<Map<string, string>> {
  const headers = { accept: "application/x-ndjson" };
  const reader = (await c.request(node, { method: "GET", path: "/v1/changes?bucket=b", headers })).body?.getReader();
  let text = "";
  while (!text.includes('"token"')) text += new TextDecoder().decode((await reader?.read())?.value);
  await reader?.cancel();
  const lines = text.split("\n").filter((line) => line.includes('"record"'));
  return new Map(lines.map((line) => JSON.parse(line)).map(({ id, data }) => [data.key, id]));
}

it("a move leaves the ids of changes as they were, and a write changes them", () =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      await setHome(c, "home", { buckets: ["other"], regions: { eu: "all" }, shards: 2 });
      const count = [{ op: "update", field: "n", ops: [{ op: "increment" }] }];
      await put(c, "eu1", "text", "a", "?w=all");
      await ops(
        c,
        "us1",
        "map",
        [...count, { op: "update", field: "t", ops: [{ op: "add", elements: [1] }] }],
        "?w=all",
      );
      const before = await idsAt(c, "eu1");
      await moved(c, "eu1", "home");
      expect([before.size, await idsAt(c, "eu1")]).toEqual([2, before]);
      await ops(c, "eu1", "map", count);
      expect((await idsAt(c, "eu1")).get("map")).not.toBe(before.get("map"));
    },
    { nodes: nodesIn({ eu: 1, us: 1 }) },
  ));
