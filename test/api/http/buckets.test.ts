import { expect, test } from "vitest";
import { diff } from "../../../src/core/metadata/diff.ts";
import { DROPS_MAX, ENDED_DROPS_MAX } from "../../../src/core/metadata/drops.ts";
import { viewOf } from "../../../src/core/metadata/view.ts";
import { present } from "../../../src/kernel/assert.ts";
import { makeNode } from "./harness.ts";
import { body } from "./life.ts";

const PATH = "/v1/buckets/orders";
const said = { by: "test", reason: null, ifVersion: null };

test("a change leaves the other settings alone, null removes one, and a bucket is created once", async () => {
  const node = makeNode();
  const create = (): Promise<Response> =>
    node.call("PUT", PATH, body({ type: "map", ttl: "1h" }, { "if-match": '"0"' }));
  expect([(await create()).status, (await create()).status]).toEqual([200, 412]);
  await node.json("PUT", PATH, { quota: "1.5GiB", history: "168h" });
  const settings = { type: "map", quota: "1536MiB", history: "7d", ttl: null };
  expect(await node.json("PUT", PATH, { ttl: null })).toMatchObject(settings);
  await node.call("PUT", "/v1/kv/implicit/k", { body: "x" });
  expect((await node.json("GET", "/v1/buckets")).buckets).toMatchObject([
    { bucket: "implicit", version: 0, records: 1, type: null },
    { bucket: "orders", records: 0, home: "everywhere", ...settings },
  ]);
  expect((await node.json("GET", "/v1/buckets?bucket=orders")).buckets).toHaveLength(1);
});

test.each([
  [{ type: "list" }, "bad-settings"],
  [{ quota: 5 }, "bad-settings"],
  [{ colour: "red" }, "bad-settings"],
  [{ quota: "much" }, "bad-size"],
  [{ history: "7" }, "bad-duration"],
  [{ history: "0s" }, "bad-duration"],
  [{ history: "3651d" }, "bad-duration"],
])("the settings %j are refused with %s", async (settings, type) => {
  const node = makeNode();
  expect(await node.json("PUT", PATH, settings)).toMatchObject({ status: 400, type });
  expect(node.plane.state?.buckets.size).toBe(0);
});

test("watchers and audit logs hear which bucket is dropped", async () => {
  const { plane } = makeNode();
  const before = viewOf(present(plane.state, "the node has a state"));
  await plane.propose({ kind: "drop-bucket", bucket: "orders", ...said });
  const changes = diff(before, viewOf(present(plane.state, "the node has a state")));
  expect(changes).toMatchObject([{ path: ["buckets", "orders"], after: { drop: { by: "test" } } }]);
});

test("the state has a limited number of drops, and the end of an earlier drop doesn't end a later one", async () => {
  const { plane } = makeNode();
  const begin = (bucket: string) => plane.propose({ kind: "drop-bucket", bucket, ...said });
  const end = (bucket: string, since: number | null) =>
    plane.propose({ kind: "end-drop", bucket, since, outcome: "done", ...said });
  for (let i = 0; i < DROPS_MAX; i++) await begin(`b${i}`);
  expect(await begin("more")).toMatchObject({ slug: "table-full" });
  const first = plane.state?.drops?.[0]?.since ?? 0;
  for (let i = 0; i <= ENDED_DROPS_MAX; i++)
    expect([(await end("b0", null)).ok, (await begin("b0")).ok]).toEqual([true, true]);
  expect(await end("b0", first)).toMatchObject({ slug: "no-such-drop" });
  expect(plane.state?.endedDrops).toHaveLength(ENDED_DROPS_MAX);
});
