import { expect, it } from "vitest";
import { xmlOf } from "../../../src/api/s3/wire/xml.ts";
import { present } from "../../../src/kernel/assert.ts";
import { LEASE_IDLE_MS, LEASES_MAX } from "../../../src/replica/chunks/leases.ts";
import { CHUNK_BYTES } from "../../../src/storage/blobs/manifest.ts";
import { elected } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import {
  holdersNow,
  newestState,
  nodesIn,
  proposeAt,
  runningAt,
  sendJson,
  setHome,
  takeSteps,
} from "../../sim/homes.ts";
import { beginMove, moved, phaseOf, setApart, shownMove } from "../../sim/moves.ts";
import { withPorts } from "../gateway/ports.ts";
import { Client, content, md5, outcomeOf, S3, settled, textsOf } from "./client.ts";
import { placesFor, placesWith, SMALL, shardOf, sweepAll } from "./homes-kit.ts";

const BYTES = content("a");
const SUM = md5(BYTES);
const KEYS = Array.from({ length: 12 }, (_, n) => `f${n % 3}/${n}`).sort();

/** Runs with a client outside the home `eu`, and the bucket `box`. The home takes it unless the settings say otherwise. */
function withHome(settings: object, run: (us: Client, c: SimCluster) => Promise<void>): Promise<void> {
  const prepared = async (c: SimCluster): Promise<void> => {
    await setHome(c, "eu", { buckets: ["box"], regions: { eu: 2 }, shards: 4, ...settings });
    expect(await new Client(c, "eu1").tries("PUT /box")).toBe("200");
    await run(new Client(c, "us1"), c);
  };
  return withPorts(1, { ...S3, "s3.keep": "0s" }, prepared, { nodes: nodesIn({ eu: 3, us: 1 }), tuning: SMALL });
}

const fill = (c: SimCluster, node: string, isFull: boolean): void =>
  present(c.member(node).node, "it runs").disk.fillBlobs(isFull);
const sumAt = async (at: Client, key: string): Promise<string> => md5((await at.ask(`GET /box/${key}`)).bytes);

/** The holders of a key, and the node of their region that is none. */
function nodesOf(c: SimCluster, key: string): [string, string, string] {
  const { holds } = holdersNow(c, shardOf(c, key));
  return [...holds, ...c.names.filter((name) => !holds.includes(name))] as [string, string, string];
}

it.each([{}, { together: "/" }, { together: "/", segment: 2 }])(
  "a node outside takes uploads, parts and copies, and only holders store them: %j",
  (settings) =>
    withHome(settings, async (us, c) => {
      for (const key of KEYS) {
        const upload = await us.begin(`/box/${key}`);
        await us.ask(`PUT /box/${key}?uploadId=${upload}&partNumber=1`, content(key));
        expect(textsOf(await us.ask("GET /box?uploads"), "UploadId")).toEqual([upload]);
        expect(outcomeOf(await us.complete(`/box/${key}`, upload, [content(key)]))).toBe("200");
        expect(placesWith(c, md5(content(key)))).toEqual(placesFor(c, shardOf(c, key)));
      }
      expect(textsOf(await us.ask("GET /box?list-type=2&max-keys=7"), "Key")).toEqual(KEYS.slice(0, 7));
      expect(textsOf(await us.ask("GET /box?delimiter=/"), "CommonPrefixes")).toHaveLength(3);
      expect(textsOf(await us.ask("GET /"), "Name")).toEqual(["box"]);
      await us.ask("PUT /box/source", BYTES);
      for (const key of KEYS) await us.ask(`PUT /box/${key}`, "", { "x-amz-copy-source": "/box/source" });
      await us.ask("DELETE /box/source");
      await sweepAll(c);
      for (const key of KEYS) expect(await sumAt(us, key)).toBe(SUM);
      expect(placesWith(c).join()).not.toContain("us1");
      expect(await us.tries("DELETE /box")).toBe("409 BucketNotEmpty");
      for (const key of KEYS) await us.ask(`DELETE /box/${key}`);
      await sweepAll(c);
      expect([await us.tries("DELETE /box"), placesWith(c)]).toEqual(["204", []]);
    }),
);

it("sweeps at the holders spare the chunks of an upload that another node takes", () =>
  withHome({}, async (us, c) => {
    const large = content("large", 5 * CHUNK_BYTES);
    let outcome = "";
    void us.tries("PUT /box/k", large).then((answer) => {
      outcome = answer;
    });
    while (outcome === "") await sweepAll(c);
    expect([outcome, await sumAt(us, "k")]).toEqual(["200", md5(large)]);
  }));

it("a lease that nobody releases ends after its time, or when there are too many", () =>
  withPorts(
    1,
    { ...S3, "s3.keep": "0s" },
    async (c) => {
      const { chunks } = runningAt(c, "eu1");
      await chunks.leases.put("first", BYTES);
      await chunks.leases.put("second", content("b"));
      for (let n = 1; n < LEASES_MAX; n++) chunks.leases.pin(`${n}`, []);
      expect(await chunks.sweep()).toMatchObject({ chunks: 1, removed: 1 });
      await c.kernel.sleep(LEASE_IDLE_MS + 1_000);
      expect(await chunks.sweep()).toMatchObject({ chunks: 0 });
    },
    { nodes: nodesIn({ eu: 1 }), tuning: SMALL },
  ));

it("no listing is short while a shard is missing, and a home can refuse nodes outside", () =>
  withHome({ regions: { eu: 1 } }, async (us, c) => {
    const other = present(
      c.names.find((name) => name !== nodesOf(c, "\u{10FFFF}s3/bucket")[0]),
      "there are three",
    );
    c.crash(other);
    for (const request of ["GET /box", "GET /", "DELETE /box"]) expect(await us.tries(request)).toBe("503 SlowDown");
    await c.startAll();
    await settled(c);
    await elected(c);
    await setHome(c, "eu", { outside: "refuse" });
    expect([await us.tries("PUT /box/k", BYTES), placesWith(c)]).toEqual(["421 InvalidRequest", []]);
    expect(textsOf(await us.ask("GET /box/k"), "Message")).toEqual([expect.stringMatching(/ask one of those$/)]);
  }));

it.each([2_500, 12_000])(
  "a holder that has stalled for %i ms deletes and shows what was uploaded meanwhile",
  (stallMs) =>
    withHome({ shards: 1 }, async (us, c) => {
      const [stalled, other] = nodesOf(c, "k").map((node) => new Client(c, node)) as [Client, Client];
      await other.ask("PUT /box/read", "old");
      c.stall(stalled.node, stallMs);
      await c.kernel.sleep(stallMs - 1_500);
      await Promise.all(["read", "gone"].map((key) => other.ask(`PUT /box/${key}`, "new")));
      const [read, deleted] = await Promise.all([stalled.ask("GET /box/read"), stalled.tries("DELETE /box/gone")]);
      await settled(c);
      expect([read.text, deleted, await us.tries("GET /box/gone")]).toEqual(["new", "204", "404 NoSuchKey"]);
    }),
);

it("a new bucket that names a region of the cluster must have its home there", () =>
  withHome({}, async (us) => {
    const create = (bucket: string, LocationConstraint: string): Promise<string> =>
      us.tries(`PUT /${bucket}`, xmlOf("CreateBucketConfiguration", { LocationConstraint }));
    expect(await create("free", "eu")).toBe("400 InvalidLocationConstraint");
    expect(await create("free", "EU")).toBe("400 InvalidLocationConstraint");
    expect(await create("box2", "us")).toBe("400 InvalidLocationConstraint");
    expect(textsOf(await us.ask("GET /"), "Name")).toEqual(["box"]);
    expect([await create("box2", "eu"), await create("free", "eu-west-1")]).toEqual(["200", "200"]);
  }));

it("a quota and the size of a shard count the chunks of a home", () =>
  withHome({}, async (us, c) => {
    await sendJson(c, "eu1", "PUT", "/v1/buckets/box", { quota: "1MiB" });
    for (const key of KEYS) await us.ask(`PUT /box/${key}`, content(key, 100_000));
    await c.kernel.sleep(20_000);
    expect(await us.tries("PUT /box/more", BYTES)).toMatch(/QuotaExceeded/);
    for (const path of ["/box", `/box/${KEYS[0]}`])
      expect(await us.tries(`PUT ${path}?acl`, "", { "x-amz-acl": "private" })).toBe("200");
    const reports = c.names.flatMap((name) => [
      ...(runningAt(c, "us1").placement.reports.of(name)?.shards.values() ?? []),
    ]);
    expect(reports.reduce((sum, { bytes }) => sum + bytes, 0)).toBeGreaterThan(2 * 2 ** 20);
  }));

it("a new holder counts only when it has the chunks, unless the others lack them too", () =>
  withHome({ shards: 1 }, async (us, c) => {
    await us.ask("PUT /box/lost", content("lost"));
    for (const name of c.names) c.member(name).node?.disk.blobFolders.get("/data/shards/eu.0")?.blobs.clear();
    await us.ask("PUT /box/k", BYTES);
    const [shard, [, , node]] = [shardOf(c, "k"), nodesOf(c, "k")];
    fill(c, node, true);
    await takeSteps(c, { step: "come", shard: shard.number, node, instead: null });
    await c.kernel.sleep(10_000);
    expect(runningAt(c, node).placement.shards.waits.get(shard.name)).toMatch(/too little free space/);
    fill(c, node, false);
    await c.until(() => holdersNow(c, shard).holds.includes(node), 20_000, "it has come");
    expect(placesWith(c, SUM)).toHaveLength(3);
  }));

it.each(["go", "give-up"] as const)(
  "a holder that has the only copy of a chunk keeps it until the others have it: %s",
  (step) =>
    withHome({ shards: 1 }, async (us, c) => {
      const [node, other] = nodesOf(c, "k");
      fill(c, other, true);
      expect(await new Client(c, node).tries("PUT /box/k", BYTES)).toBe("200");
      await takeSteps(c, { step, shard: shardOf(c, "k").number, node });
      await c.kernel.sleep(10_000);
      fill(c, other, false);
      await settled(c);
      expect([placesWith(c), await sumAt(us, "k")]).toEqual([[`${other} /data/shards/eu.0`], SUM]);
    }),
);

it("a move waits for the chunks, sweeps spare its copy, and uploads from before it can be completed", () =>
  withHome({ buckets: ["other"] }, async (us, c) => {
    await us.ask("PUT /box/k", BYTES);
    const uploads = await Promise.all(KEYS.map((key) => us.begin(`/box/${key}`)));
    for (const [at, key] of KEYS.entries())
      await us.ask(`PUT /box/${key}?uploadId=${uploads[at]}&partNumber=1`, content(key));
    await settled(c);
    fill(c, "eu2", true);
    await beginMove(c, "eu1", "eu", "box");
    await c.kernel.sleep(15_000);
    expect((await shownMove(c, "eu1", "box")).waitsFor).toMatch(
      /eu2: it lacks files of objects.*too little free space/,
    );
    const before = placesWith(c);
    await sweepAll(c);
    expect(placesWith(c)).toEqual(before);
    fill(c, "eu2", false);
    await settled(c);
    await sweepAll(c);
    expect(placesWith(c, SUM)).toEqual(placesFor(c, shardOf(c, "k")));
    for (const [at, key] of KEYS.entries()) await us.complete(`/box/${key}`, uploads[at] ?? "", [content(key)]);
    expect(textsOf(await us.ask("GET /box?uploads"), "UploadId")).toEqual([]);
    await moved(c, "eu1", "everywhere", "box");
    await sweepAll(c);
    expect(placesWith(c)).toEqual(c.names.map((name) => `${name} /data`));
    for (const key of KEYS) expect(await sumAt(us, key)).toBe(md5(content(key)));
  }));

it("uploads that are under way when their bucket switches its home all succeed", () =>
  withHome({ buckets: ["other"] }, async (us, c) => {
    await beginMove(c, "eu1", "eu", "box");
    const sent: Promise<string>[] = [];
    for (; phaseOf(c, "box"); await c.kernel.sleep(100))
      sent.push(us.tries(`PUT /box/${sent.length}`, content(`${sent.length} `)));
    expect(new Set(await Promise.all(sent))).toEqual(new Set(["200"]));
    await sweepAll(c);
    for (const n of sent.keys()) expect(await sumAt(us, `${n}`)).toBe(md5(content(`${n} `)));
  }));

it("an object of a member that was cut off when the home was made comes there with its chunks", () =>
  withHome({ buckets: ["other"], shards: 1 }, async (us, c) => {
    setApart(c, "us1");
    await c.kernel.sleep(10_000);
    const { regions, shards, outside, together } = present(newestState(c).homes.get("eu"), "it was made");
    const settings = { buckets: ["box"], regions, shards, outside, together };
    const said = { by: "tester", reason: null, ifVersion: null };
    await proposeAt(c, "eu1", { kind: "set-home", home: "late", settings, holders: [["eu1", "eu2"]], ...said }, 20_000);
    expect(await us.tries("PUT /box/k", BYTES)).toBe("200");
    c.heal();
    await c.kernel.sleep(30_000);
    await sweepAll(c);
    expect([placesWith(c), await sumAt(us, "k")]).toEqual([
      ["eu1 /data/shards/late.0", "eu2 /data/shards/late.0"],
      SUM,
    ]);
  }));

it("the holder of a lock can give it up only when a majority has its writes in other shards", () =>
  withHome({ regions: { eu: 2, us: 1 } }, async (us, c) => {
    const isAtEu3 = (key: string): boolean => holdersNow(c, shardOf(c, key)).holds.includes("eu3");
    const [path, state] = [true, false].map(
      (is) =>
        `/box/${present(
          KEYS.find((key) => isAtEu3(key) === is),
          "both exist",
        )}`,
    );
    const lock = (at: Client): Promise<string> => at.tries(`PUT ${path}`, at.node, { "if-none-match": "*" });
    const eu = new Client(c, "eu1");
    await eu.ask(`PUT ${state}`, "old");
    expect([await lock(us), await lock(eu)]).toEqual(["200", "412 PreconditionFailed"]);
    // The lock's shard keeps a majority, and the other one doesn't.
    for (const node of ["eu1", "eu2"]) c.kernel.cut("us1", node);
    expect([await us.tries(`PUT ${state}`, "new"), await us.tries(`DELETE ${path}`)]).toEqual(["200", "503 SlowDown"]);
    c.heal();
    await c.kernel.sleep(10_000);
    expect([await us.tries(`DELETE ${path}`), await lock(eu), (await eu.ask(`GET ${state}`)).text]).toEqual([
      "204",
      "200",
      "new",
    ]);
  }));
