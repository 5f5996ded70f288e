import { expect, it } from "vitest";
import { tombstoneBucket } from "../../../src/replica/gc/tombstone-index.ts";
import { clientAt, keysIn, numbered } from "../../cluster/placement/records-kit.ts";
import { withTables } from "../../cluster/placement/tables-kit.ts";
import { setHome } from "../../sim/homes.ts";
import { Follower } from "../../sim/scenarios/kit.ts";
import { assign, feedOf, increment, inScene, REGIONS, rowsAt, Scene } from "./kit.ts";

// A deleted counter keeps a row with a tombstone until all owners have it. No reader may find that row.

/** DELETED_COUNTERS=100000 is the large run. */
const COUNTERS = Number(process.env.DELETED_COUNTERS ?? 1_000);
const BATCH = 1_000;

it.each(["without a home", "in a home"])("a row with only hidden cells is absent for all readers, %s", (where) =>
  withTables(1, REGIONS, async (tables, c) => {
    const scene = new Scene(c);
    if (where === "in a home") await setHome(c, "all", { buckets: ["b"], regions: REGIONS, shards: 2 });
    await tables.declare();
    await scene.write("us1", "dir%2Fgone", [increment(6)]);
    await scene.write("us1", "kept", [increment(1)]);
    await scene.must("us1", "POST /v1/ops/emptied/n", { ops: [increment(1)] });
    await scene.replicate();
    const etag = (await scene.must("eu1", "GET /v1/kv/b/dir%2Fgone")).headers.get("etag") ?? "";
    const live = await tables.watch("eu1");
    const follower = new Follower();
    await follower.follow(c, "eu1", 1_000);
    expect([follower.records.size, live.rows.size]).toEqual([2, 2]);
    // From here on, the counts are maintained instead of scanned.
    await scene.must("eu1", "GET /v1/buckets");
    c.cutRegion("ap");
    await scene.delete("eu1", "dir%2Fgone");
    await scene.must("eu1", "DELETE /v1/kv/emptied/n");
    await c.kernel.sleep(5_000);

    const absentAt = async (node: string): Promise<void> => {
      expect(scene.tombstones(node, "dir/gone")).not.toEqual([]);
      const ask = clientAt(c, node);
      const status = async (...call: Parameters<typeof ask>): Promise<number> => (await ask(...call)).status;
      const path = "/v1/kv/b/dir%2Fgone";
      const batch = await ask("POST /v1/batch", { items: [{ action: "get", bucket: "b", key: "dir/gone" }] });
      const buckets: { bucket: string; records: number }[] = (await ask("GET /v1/buckets")).json.buckets;
      const exported = (await ask("GET /v1/export?bucket=b")).text.trim().split("\n");
      const keysOfFeed = async (query: string): Promise<string[]> =>
        (await feedOf(c, node, query)).flatMap(({ kind, data }) => (kind === "record" ? data.key : []));
      const table: Record<string, readonly [found: unknown, expected: unknown]> = {
        read: [await status(`GET ${path}`), 404],
        head: [await status(`HEAD ${path}`), 404],
        "read of siblings": [await status(`GET ${path}?siblings`), 404],
        "read in a batch": [batch.json.results[0].status, 404],
        "If-Match: *": [await status(`PUT ${path}`, 1, { "if-match": "*" }), 412],
        "If-Match with the old ETag": [await status(`PUT ${path}`, 1, { "if-match": etag }), 412],
        "delete with If-Match: *": [await status(`DELETE ${path}`, undefined, { "if-match": "*" }), 412],
        list: [keysIn(await ask("GET /v1/kv/b")), ["kept"]],
        "list with values": [keysIn(await ask("GET /v1/kv/b?values")), ["kept"]],
        "first page of a list": [keysIn(await ask("GET /v1/kv/b?limit=1")), ["kept"]],
        "folders of a list": [(await ask("GET /v1/kv/b?delimiter=/")).text.includes("dir/"), false],
        "list of buckets": [(await ask("GET /v1/kv")).text.includes("emptied"), false],
        "bucket counts": [buckets.map(({ bucket, records }) => [bucket, records]), [["b", 1]]],
        export: [exported.flatMap((line) => JSON.parse(line).key ?? []), ["kept"]],
        "new stream": [await keysOfFeed("bucket=b"), ["kept"]],
        "new stream of a device": [await keysOfFeed("bucket=b&device=phone"), ["kept"]],
        SQL: [await tables.ask(node), { kept: 1 }],
      };
      for (const [way, [found, expected]] of Object.entries(table))
        expect.soft(found, `${way} at ${node}`).toEqual(expected);
    };

    await absentAt("eu1");
    await absentAt("us1");
    // After the restart, these would need the partitioned owner.
    expect((await clientAt(c, "us1")("GET /v1/kv/b/dir%2Fgone?r=quorum")).status).toBe(404);
    expect(keysIn(await scene.must("us1", "GET /v1/kv/b?r=quorum"))).toEqual(["kept"]);
    await follower.follow(c, "eu1", 1_000);
    expect([[...follower.records.keys()], live.history.at(-1)]).toEqual([["kept"], { kept: 1 }]);
    await scene.restart("eu1");
    await absentAt("eu1");
    c.heal();
    await c.kernel.sleep(60_000);
    for (const node of c.names) expect(rowsAt(c, node).map(({ key }) => key)).toEqual(["kept"]);
    expect(await tables.ask("ap1")).toEqual({ kept: 1 });
  }),
);

it("If-None-Match creates a record of another type over hidden cells, once", () =>
  inScene(async (scene, c) => {
    await scene.write("us1", "k", [increment(6)]);
    await scene.replicate();
    c.cutRegion("ap");
    await scene.delete("eu1", "k");
    const create = () => clientAt(c, "eu1")("POST /v1/ops/b/k", { ops: [assign("new")] }, { "if-none-match": "*" });
    expect([(await create()).status, (await create()).status]).toEqual([200, 412]);
    expect((await scene.must("eu1", "GET /v1/buckets")).json.buckets).toMatchObject([{ records: 1 }]);
    await scene.heal();
    await scene.shows("k", "new");
    expect(scene.row("ap1", "k").cells.size).toBe(1);
  }));

it(`a minute after ${COUNTERS} counters were deleted, none has a row`, { timeout: 120_000 + 10 * COUNTERS }, () =>
  inScene(async (scene, c) => {
    const keys = numbered(COUNTERS);
    const forAll = async (node: string, item: object): Promise<void> => {
      for (let at = 0; at < keys.length; at += BATCH) {
        const items = keys.slice(at, at + BATCH).map((key) => ({ ...item, bucket: "b", key }));
        await scene.must(node, "POST /v1/batch", { items });
      }
    };
    await forAll("us1", { action: "ops", ops: [increment(1)] });
    await c.converged();
    expect(rowsAt(c, "ap1")).toHaveLength(COUNTERS);
    await forAll("eu1", { action: "delete" });
    expect(rowsAt(c, "eu1").length).toBeGreaterThan(0);
    await c.kernel.sleep(60_000);
    for (const node of c.names)
      expect([node, rowsAt(c, node).length, rowsAt(c, node, tombstoneBucket).length]).toEqual([node, 0, 0]);
  }),
);
