import { expect, it } from "vitest";
import { configFor } from "../../../src/cluster/backup/restore/restorer.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { sendJson, setHome } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { put } from "../../sim/scenarios/kit.ts";
import { archiveIn, backUpNow, Restorer, withBackups } from "./backups-kit.ts";

// Restores as of a time before something changed: where a bucket lives, or who may read it.

const SELDOM = { everyMs: 3_600_000, tuning: () => ({}) };

/** Writes records that expire, and moves their bucket into a home and back. Returns a moment before the move, with its digest.
 *  @param isBackedUp false: the node stops before it has made a backup after that moment */
async function movedAndBack(
  c: SimCluster,
  restorer: Restorer,
  isBackedUp: boolean,
): Promise<{ atMs: number; digest: string }> {
  await setHome(c, "eu", { buckets: ["eu-"], regions: { eu: 1 }, shards: 1 });
  await backUpNow(c, "eu1");
  for (let i = 0; i < 40; i++) await put(c, "eu1", `k${i}`, i, "?ttl=5h");
  await c.kernel.sleep(3_000);
  const then = { atMs: restorer.nowMs, digest: c.replica("eu1").status().digest };
  await c.kernel.sleep(3_000);
  if (isBackedUp) await backUpNow(c, "eu1");
  await moved(c, "eu1", "eu");
  // Another run writes the bucket back, as another node does in a larger cluster.
  await c.stop("eu1");
  c.start("eu1");
  await c.kernel.sleep(5_000);
  await moved(c, "eu1", "everywhere");
  await backUpNow(c, "eu1");
  return then;
}

it("the entries of a move back are no part of an earlier moment, although they have its times", () =>
  withBackups(
    1,
    { eu: 1 },
    async (c) => {
      const restorer = new Restorer(c);
      const { atMs, digest } = await movedAndBack(c, restorer, true);
      const archive = archiveIn(c, "eu");
      const [ofBucket] = await restorer.restoring.planBucket(archive, atMs, "b");
      expect(await restorer.digestOf(present(ofBucket, "it lived everywhere"))).toBe(digest);
      expect(await restorer.digestOf(await restorer.restoring.plan(archive, atMs, { region: "eu" }))).toBe(digest);
    },
    SELDOM,
  ));

it("such a moment is refused if no backup was made before the move back", () =>
  withBackups(
    1,
    { eu: 1 },
    async (c) => {
      const restorer = new Restorer(c);
      const { atMs } = await movedAndBack(c, restorer, false);
      const planned = (ms: number) => restorer.restoring.planBucket(archiveIn(c, "eu"), ms, "b");
      const refusal = await planned(atMs).then(String, String);
      expect(refusal).toContain("bucket b has moved away and back since that time");
      expect(await planned(Date.parse(refusal.split(" ").at(-1) ?? ""))).toHaveLength(1);
    },
    SELDOM,
  ));

it("a restore names the buckets that got their home only later", () =>
  withBackups(
    2,
    { eu: 1 },
    async (c) => {
      const restorer = new Restorer(c);
      await put(c, "eu1", "k", 1);
      await backUpNow(c, "eu1");
      const archive = archiveIn(c, "eu");
      const atMs = present(await archive.newest(), "it was made").atMs;
      await setHome(c, "eu", { buckets: ["eu-"], regions: { eu: 1 }, shards: 1 });
      await moved(c, "eu1", "eu");
      await backUpNow(c, "eu1");
      const plan = await restorer.restoring.plan(archive, atMs, { region: "us" });
      const { leftOut } = await restorer.restoring.directory(plan, configFor(restorer.freshFolder(), plan), {});
      expect(leftOut).toContainEqual(expect.stringMatching(/only later, and are not confined now: b, eu-\*\./));
    },
    SELDOM,
  ));

it("a revocation is in the place of each region within a minute", () =>
  withBackups(
    3,
    { eu: 2, us: 1 },
    async (c) => {
      const made = await sendJson(c, "eu1", "POST", "/v1/tokens", { roles: ["reader"], label: "leak" });
      const { token } = (await made.json()) as { token: string };
      await c.kernel.sleep(1_000);
      for (const node of ["eu1", "us1"]) await backUpNow(c, node);
      const { restoring } = new Restorer(c);
      const knownIn = async (region: string): Promise<boolean> =>
        (await restoring.plan(archiveIn(c, region), Number.POSITIVE_INFINITY)).newest.apiTokens.has(token);
      expect([await knownIn("eu"), await knownIn("us")]).toEqual([true, true]);
      await (await c.request("eu1", { method: "DELETE", path: `/v1/tokens/${token}` })).text();
      await c.kernel.sleep(60_000);
      expect([await knownIn("eu"), await knownIn("us")]).toEqual([false, false]);
    },
    SELDOM,
  ));
