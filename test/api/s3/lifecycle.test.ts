import { expect, it, vi } from "vitest";
import { ShardStorage } from "../../../src/api/s3/records/shard-storage.ts";
import { DAY_MS } from "../../../src/api/s3/settings/lifecycle-rules.ts";
import type { Xml } from "../../../src/api/s3/wire/xml.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { setHome } from "../../sim/homes.ts";
import { inCut, type Three, withBox } from "./box.ts";
import { type Client, md5, textsOf } from "./client.ts";

const AFTER_A_DAY = { Expiration: { Days: 1 } };

function withWorker(seed: number, run: (clients: Three, c: SimCluster) => Promise<void>): Promise<void> {
  return withBox(
    seed,
    run,
    { "s3.sweep_every": "5s" },
    { tuning: () => ({ layout: { partitionBits: 1, leafBits: 2 } }) },
  );
}

async function pass(c: SimCluster, days: number, names = c.names): Promise<void> {
  for (const name of names) c.member(name).node?.clock.jump(days * DAY_MS);
  await c.kernel.sleep(20_000);
}

const keysAt = async (client: Client, path = "/box"): Promise<string[]> =>
  textsOf(await client.ask(`GET ${path}`), "Key");

it.each(["/box", "/sharded"])(
  "rules expire the objects and uploads of %s that they choose, on the day that they told",
  (box) =>
    withWorker(1, async ([eu, us], c) => {
      if (box === "/sharded") await setHome(c, "far", { regions: { us: 1, ap: 1 }, shards: 4, buckets: ["sharded"] });
      await eu.ask(`PUT ${box}`);
      expect(
        await eu.setLifecycle(
          box,
          {
            ID: 'old "logs"',
            Filter: { Prefix: "logs/" },
            ...AFTER_A_DAY,
            AbortIncompleteMultipartUpload: { DaysAfterInitiation: 1 },
          },
          { Filter: { And: { Tag: { Key: "a", Value: "b" }, ObjectSizeGreaterThan: 5 } }, ...AFTER_A_DAY },
          { Status: "Disabled", ...AFTER_A_DAY },
        ),
      ).toBe("200");
      for (const key of ["logs/1", "logs/2", "logs/3", "untagged"]) await eu.ask(`PUT ${box}/${key}`, key);
      for (const key of ["small", "larger"]) await eu.ask(`PUT ${box}/${key}`, key, { "x-amz-tagging": "a=b" });
      for (const key of ["logs/parts", "parts"]) await eu.begin(`${box}/${key}`);
      const { headers } = await eu.ask(`HEAD ${box}/logs/1`);
      const midnight = new Date((Math.floor(Date.parse(headers.get("last-modified") ?? "") / DAY_MS) + 2) * DAY_MS);
      expect(headers.get("x-amz-expiration")).toBe(
        `expiry-date="${midnight.toUTCString()}", rule-id="old%20%22logs%22"`,
      );
      await pass(c, 1);
      expect([(await keysAt(us, box)).length, (await keysAt(us, `${box}?uploads`)).length]).toEqual([6, 2]);
      await pass(c, 1);
      expect([await keysAt(us, box), await keysAt(us, `${box}?uploads`)]).toEqual([["small", "untagged"], ["parts"]]);
    }),
);

it("with versioning an object gets one marker, old versions count from their successor, and a lone marker goes", () =>
  withWorker(2, async ([eu], c) => {
    const state = async (): Promise<unknown[]> => {
      const listing = await eu.ask("GET /box?versions");
      return [textsOf(listing, "DeleteMarker").length, ...textsOf(listing, "ETag")];
    };
    await eu.setVersioning("/box", "Enabled");
    for (const body of ["a", "b", "c"]) await eu.ask("PUT /box/k", body);
    await eu.setLifecycle("/box", { NoncurrentVersionExpiration: { NoncurrentDays: 1, NewerNoncurrentVersions: 1 } });
    await pass(c, 2);
    expect(await state()).toEqual([0, md5("c"), md5("b")]);
    await eu.setLifecycle("/box", { ...AFTER_A_DAY, NoncurrentVersionExpiration: { NoncurrentDays: 1 } });
    await pass(c, 0);
    await pass(c, 1);
    expect([await state(), await eu.tries("GET /box/k")]).toEqual([[1, md5("c")], "404 NoSuchKey"]);
    await pass(c, 1);
    expect(await state()).toEqual([0]);
  }));

it("nothing expires by a rule or a tag that was withdrawn behind a cut", () =>
  withWorker(3, async ([eu, us], c) => {
    const tagged = { ID: "tagged", Filter: { Tag: { Key: "a", Value: "b" } }, ...AFTER_A_DAY };
    const logs = { ID: "logs", Prefix: "logs/", ...AFTER_A_DAY };
    await eu.setLifecycle("/box", tagged, logs);
    await eu.ask("PUT /box/logs/1", "a");
    for (const key of ["due", "saved"]) await eu.ask(`PUT /box/${key}`, "a", { "x-amz-tagging": "a=b" });
    await inCut(c, async () => {
      await eu.setLifecycle("/box", tagged);
      await eu.ask("DELETE /box/saved?tagging");
      await us.setLifecycle("/box", tagged, logs);
      await us.setTags("/box/saved", { a: "b" });
      await pass(c, 2);
      expect(await keysAt(us)).toHaveLength(3);
    });
    await pass(c, 0);
    expect(await keysAt(us)).toEqual(["logs/1", "saved"]);
  }));

it("an old version that becomes the current one while it is being removed stays", () =>
  withWorker(6, async ([eu], c) => {
    await eu.setVersioning("/box", "Enabled");
    await eu.ask("PUT /box/k", "old");
    const newer = (await eu.ask("PUT /box/k", "new")).headers.get("x-amz-version-id");
    await eu.setLifecycle("/box", { NoncurrentVersionExpiration: { NoncurrentDays: 1 } });
    const { commit } = ShardStorage.prototype;
    const spy = vi.spyOn(ShardStorage.prototype, "commit").mockImplementationOnce(async function (
      this: ShardStorage,
      ...all
    ) {
      await this.records.commit(null, [{ bucket: "box", key: "k", ops: [{ path: [newer ?? ""], removeAll: true }] }]);
      return commit.apply(this, all);
    });
    await pass(c, 2);
    spy.mockRestore();
    expect((await eu.ask("GET /box/k")).text).toBe("old");
  }));

it("one clock that is ahead expires nothing, and neither does an upload at a node whose clock is behind", () =>
  withWorker(4, async ([eu], c) => {
    await eu.setLifecycle("/box", AFTER_A_DAY);
    await pass(c, -3, ["eu"]);
    await eu.ask("PUT /box/k", "a");
    await pass(c, 3, ["eu"]);
    for (const name of c.names) {
      await pass(c, 3, [name]);
      await pass(c, -3, [name]);
    }
    await pass(c, 1);
    expect(await keysAt(eu)).toEqual(["k"]);
  }));

it("a rule that can't have its meant effect changes nothing", () =>
  withWorker(5, async ([eu]) => {
    const table: [string, Xml][] = [
      ["501 NotImplemented", { Transition: { Days: 1, StorageClass: "GLACIER" } }],
      ["400 MalformedXML", { Filter: { prefix: "logs/" } }],
      ["400 MalformedXML", { Filter: "logs/" }],
      ["400 MalformedXML", { Filter: { Prefix: ["a", "b"] } }],
      ["400 InvalidArgument", { Prefix: "logs/", Filter: {} }],
      ["400 InvalidArgument", { Expiration: undefined }],
      ["400 InvalidArgument", { Expiration: { Days: 0 } }],
      ["400 InvalidArgument", { Expiration: { Days: 2 ** 31 } }],
      ["400 InvalidArgument", { Expiration: { Date: "2030-01-01T12:00:00Z" } }],
      ["400 InvalidArgument", { Expiration: { ExpiredObjectDeleteMarker: true }, Filter: { ObjectSizeLessThan: 9 } }],
      ["400 MaxMessageLengthExceeded", { Prefix: "p".repeat(2 ** 18) }],
    ];
    for (const [expected, rule] of table)
      expect(await eu.setLifecycle("/box", { ...AFTER_A_DAY, ...rule })).toBe(expected);
    expect(await eu.setLifecycle("/box", ...Array(1_001).fill(AFTER_A_DAY))).toBe("400 MalformedXML");
    expect(await eu.tries("GET /box?lifecycle")).toBe("404 NoSuchLifecycleConfiguration");
    expect(await eu.setLifecycle("/box", ...Array(1_000).fill(AFTER_A_DAY))).toBe("200");
  }));
