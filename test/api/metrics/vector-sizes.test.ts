import { expect, test } from "vitest";
import { VersionVector } from "../../../crdt/index.ts";
import { vectorSizesOf } from "../../../src/api/metrics/vector-sizes.ts";
import { makeActorId, type NodeId } from "../../../src/kernel/ids.ts";
import { clientAt, withHome } from "../../cluster/placement/records-kit.ts";
import { settled } from "../../sim/homes.ts";

test.each(["eu", "starling-europe-west-4-replica-12"])("the size of vectors is that of their encoding: %s", (node) => {
  const vector = new VersionVector();
  for (let run = 1; run <= 1_000; run++) {
    vector.rise(makeActorId(node as NodeId, 1.8e12 + run, run), run * run);
    // Sizes that were remembered must not hide later runs.
    if (run % 100 === 0) expect(vectorSizesOf([{ vector }]).runs).toBe(run);
  }
  const { runs, bytes } = vectorSizesOf([{ vector }, { vector }, { vector: new VersionVector() }]);
  expect(runs).toBe(1_000);
  expect(bytes / (2 * vector.encode().length)).toBeCloseTo(1, 3);
});

test("the metrics count each run that has written, also if it wrote only in a shard", () =>
  withHome(1, { shards: 1 }, async (c) => {
    const metric = async (name: string): Promise<number> =>
      Number((await clientAt(c, "eu2")("GET /metrics")).text.match(new RegExp(`^${name} (\\d+)$`, "m"))?.[1]);
    for (let runs = 1; runs <= 3; runs++) {
      expect((await clientAt(c, "eu1")("PUT /v1/kv/homed/k?w=all", runs)).status).toBe(204);
      expect(await metric("starling_vector_runs")).toBe(runs);
      expect(await metric("starling_vector_bytes")).toBeGreaterThan(20 * runs);
      c.crash("eu1");
      await c.startAll();
      await settled(c);
    }
  }));
