import { expect, it } from "vitest";
import { dropOf } from "../../../src/core/metadata/drops.ts";
import { content, md5 } from "../../api/s3/client.ts";
import { placesFor, placesWith, shardOf, sweepAll } from "../../api/s3/homes-kit.ts";
import { newestState, nodesIn, setHome } from "../../sim/homes.ts";
import { beginMove, movesEnded } from "../../sim/moves.ts";
import { attachOp, inField, quiet, withFiles } from "./kit.ts";

// Files survive a resharding and a move, and are removed by a drop.

const BYTES = content("a");
const IN_A_HOME = { nodes: nodesIn({ eu: 2, us: 1 }) };

it("files and unfinished uploads outlast a resharding", () =>
  withFiles(async ([eu, , us], c) => {
    await setHome(c, "eu", { buckets: ["box"], regions: { eu: 1 }, shards: 1 });
    const keys = ["k", "l", "m"];
    for (const key of keys) await us.attach(`box/${key}`, "a", content(key));
    const begin = async (key: string): Promise<string> => {
      const upload = (): Promise<string> => us.part(`box/${key}`, "a", 0, content(key));
      // While the shards switch, a client is told to try again.
      const first = await upload();
      expect(first === "503 moved" ? await c.kernel.sleep(1_000).then(upload) : first).toBe("204");
      return key;
    };
    const finish = async (key: string): Promise<void> => {
      expect([key, await us.ops(`box/${key}`, inField("photo", attachOp("a", BYTES.length)))]).toEqual([key, "200"]);
      keys.push(key);
    };
    const across = [await begin("n"), await begin("o"), await begin("p")];

    expect(await eu.tries("PUT /cluster/homes/eu", { shards: 2 })).toBe("200");
    for (let n = 0; newestState(c).sharding?.resharding; n++) {
      const key = await begin(`during${n}`);
      await c.kernel.sleep(500);
      await finish(key);
    }
    await movesEnded(c);
    for (const key of across) await finish(key);
    await quiet(c);
    await sweepAll(c);
    expect(new Set(keys.map((key) => shardOf(c, key).name)).size).toBe(2);
    for (const key of keys) {
      expect([key, placesWith(c, md5(content(key)))]).toEqual([key, placesFor(c, shardOf(c, key))]);
      expect([key, await us.has(`box/${key}`, "a", content(key))]).toEqual([key, true]);
    }
  }, IN_A_HOME));

it("a holder that restarts during a move, or after it, fetches the files of a shard that no upload has marked", () =>
  withFiles(
    async ([eu], c) => {
      await setHome(c, "eu", { buckets: ["box"], regions: { eu: 2 }, shards: 2, together: "/" });
      // The mark of the bucket goes to the first shard. A file in the first record of a shard would make up for it.
      for (let n = 0; n < 8; n++) await eu.ask(`PUT /v1/kv/b/a${n}`, n);
      const key = ["k", "l", "m", "n", "o", "p"].find((one) => shardOf(c, one).index === 1) ?? "";
      for (const name of ["a", "b"]) {
        await eu.part(`b/${key}`, name, 0, content(name));
        await eu.ops(`b/${key}`, inField(name, attachOp(name, BYTES.length)));
      }
      await quiet(c);
      const fill = (isFull: boolean): void => {
        for (const name of c.names) c.member(name).node?.disk.fillBlobs(isFull);
      };
      fill(true);
      await beginMove(c, "eu1", "eu");
      await c.kernel.sleep(3_000);
      for (const name of c.names) c.crash(name);
      fill(false);
      await c.startAll();
      await movesEnded(c);
      await sweepAll(c);
      const shard = shardOf(c, key, "b");
      expect([shard.index, placesWith(c, md5(BYTES))]).toEqual([1, placesFor(c, shard)]);

      await c.stop("eu2");
      const blobs = c.member("eu2").node?.disk.blobFolders.get(`/data/shards/${shard.name}`)?.blobs;
      for (const [name, bytes] of blobs ?? []) if (BYTES.equals(bytes)) blobs?.delete(name);
      await c.startAll();
      await quiet(c);
      expect(placesWith(c, md5(BYTES))).toEqual(placesFor(c, shard));
    },
    { nodes: nodesIn({ eu: 2 }) },
  ));

it("the chunks of a dropped bucket's files and uploads go, with and without a home", () =>
  withFiles(async ([eu, , us], c) => {
    await setHome(c, "eu", { buckets: ["box"], regions: { eu: 2 }, shards: 2 });
    const buckets = ["b", "box"];
    for (const bucket of buckets) {
      await us.attach(`${bucket}/k`, "a", BYTES);
      await us.attach(`${bucket}/l`, "a", content("own"));
      expect(await us.part(`${bucket}/m`, "a", 0, content("unfinished"))).toBe("204");
    }
    // This bucket has no record that keeps its drop going.
    expect(await eu.tries("PUT /v1/buckets/empty", { quota: "1MiB" })).toBe("200");
    expect(await us.part("empty/k", "a", 0, content("unfinished"))).toBe("204");
    buckets.push("empty");
    await us.attach("other/k", "a", BYTES);
    await quiet(c);
    const placesOf = (name: string): string[] => placesWith(c, md5(content(name)));
    expect(["a", "own", "unfinished"].map((name) => placesOf(name).length)).toEqual([5, 5, 5]);

    for (const bucket of buckets) expect(await eu.tries(`POST /v1/buckets/${bucket}/drop`)).toBe("202");
    await c.until(() => !buckets.some((bucket) => dropOf(newestState(c), bucket)), 60_000, "the drops end");
    await quiet(c);
    await sweepAll(c);
    expect([placesOf("own"), placesOf("unfinished")]).toEqual([[], []]);
    expect(placesOf("a")).toEqual(placesFor(c, shardOf(c, "k", "other")));
    expect(await us.has("other/k", "a", BYTES)).toBe(true);
  }, IN_A_HOME));
