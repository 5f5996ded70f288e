import { expect, test } from "vitest";
import { BUCKETS_MAX, VAGUE_PARTITIONS_MAX } from "../../../src/replica/read/last-deletes.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { type Ask, clientAt, numbered, puts } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";
import { withRealLayout } from "../real-layout.ts";

withRealLayout();

// A session lists a bucket at eu during a cut, and then at us.

type Step = (c: SimCluster, eu: Ask) => Promise<unknown>;

const deletes: Step = (_, eu) => eu("DELETE /v1/kv/app/a");
const writesElsewhere: Step = (_, eu) =>
  eu("POST /v1/batch", { items: puts("other", numbered(3 * VAGUE_PARTITIONS_MAX)) });
const restarts: Step = async (c) => {
  await c.stop("eu1");
  await c.start("eu1");
  await c.kernel.sleep(20_000);
};
const deletesInManyBuckets: Step = (_, eu) => {
  const items = numbered(BUCKETS_MAX).flatMap((bucket) => [
    ...puts(bucket, ["k"]),
    { action: "delete", bucket, key: "k" },
  ]);
  return eu("POST /v1/batch", { items });
};

test.each([
  ["a delete", false, [deletes], 504],
  ["a delete in a home", true, [deletes], 504],
  ["a delete and a restart", false, [deletes, restarts], 504],
  ["deletes in many buckets", false, [deletesInManyBuckets, deletes], 504],
  ["writes in another bucket", false, [writesElsewhere], 200],
  ["many such writes and a restart", false, [writesElsewhere, restarts], 200],
])("after %s, a listing never shows a record again", (_, hasHome, steps, status) => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    if (hasHome) await setHome(c, "home", { buckets: ["app"], regions: { eu: "all", us: "all" }, shards: 2 });
    const eu = clientAt(c, "eu1");
    if (steps.includes(deletes)) await eu("PUT /v1/kv/app/a?w=all", 1);
    c.cutRegion("eu");
    for (const step of steps) await step(c, eu);
    const { json, headers } = await eu("GET /v1/kv/app");
    expect(json.items).toEqual([]);
    const session = { "starling-session": headers.get("starling-session") ?? "" };
    expect((await clientAt(c, "us1")("GET /v1/kv/app?r=session", undefined, session)).status).toBe(status);
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 1 }) });
});
