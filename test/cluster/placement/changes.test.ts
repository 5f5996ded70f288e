import { describe, expect, it, vi } from "vitest";
import { allShards } from "../../../src/cluster/placement/shard-map.ts";
import { present } from "../../../src/kernel/assert.ts";
import { fromUtf8, utf8 } from "../../../src/kernel/bytes.ts";
import { bearer, type SimCluster } from "../../sim/cluster.ts";
import { heldAt, newestState, runningAt, sendJson, setHome, settled, takeSteps } from "../../sim/homes.ts";
import { beginMove, moved, movesEnded, phaseOf } from "../../sim/moves.ts";
import { del, Follower, put, said } from "../../sim/scenarios/kit.ts";
import { startOne } from "../control-plane/clusters.ts";
import { EU, openSocket, shardOf, snapshots, withHome, write, writeMany } from "./streams-kit.ts";

const ask = (c: SimCluster, node: string, query = "", headers: Record<string, string> = {}) =>
  c.request(node, { method: "GET", path: `/v1/changes?bucket=b${query}`, headers });

/** Collects the text of a stream. */
async function listen(...asked: Parameters<typeof ask>): Promise<{ text: string; isEnded: boolean }> {
  const reader = present((await ask(...asked)).body, "a stream has a body").getReader();
  const heard = { text: "", isEnded: false };
  const read = async (): Promise<void> => {
    for (let next = await reader.read(); !next.done; next = await reader.read()) heard.text += fromUtf8(next.value);
    heard.isEnded = true;
  };
  void read().catch(() => {}); // the simulation is over
  await asked[0].kernel.sleep(1_500);
  return heard;
}

describe("the changes of a bucket in a home", () => {
  it("come from all shards at any node, and go on at another node with only what is new", () =>
    withHome(1, {}, async (c) => {
      const [all, reader] = [new Map<string, unknown>(), new Follower()];
      await write(c, "us1", "old", 20, all);
      await settled(c);
      await reader.follow(c, "us1", 1_000);
      expect([reader.records, snapshots(reader), allShards(newestState(c)).length]).toEqual([all, 1, 4]);
      for (const node of c.names) {
        await write(c, "eu1", node, 1, all);
        await del(c, "eu2", `old${c.names.indexOf(node)}`);
        await settled(c);
        await reader.follow(c, node, 1_000);
        expect(reader.told.sort()).toEqual([`deleted old${c.names.indexOf(node)} undefined`, `record ${node}0 0`]);
      }
    }));

  it("go on without a snapshot when the holders die in turn", () =>
    withHome(2, {}, async (c) => {
      const [all, reader] = [new Map<string, unknown>(), new Follower()];
      const following = reader.follow(c, "us1", 35_000);
      await write(c, "us1", "a", 10, all);
      await settled(c);
      c.crash("eu1", "machine");
      await write(c, "eu2", "b", 10, all);
      await startOne(c, "eu1");
      await settled(c);
      c.crash("eu2", "machine");
      await write(c, "eu1", "c", 10, all);
      await following;
      expect([reader.records, snapshots(reader)]).toEqual([all, 1]);
    }));

  it("go on without a snapshot when the only holder hands the shard to another node", () =>
    withHome(3, { shards: 1, regions: { eu: 1 } }, async (c) => {
      const [all, reader, shard] = [new Map<string, unknown>(), new Follower(), shardOf(c, "a")];
      const [holder, next] = heldAt(c, "eu1", shard) ? ["eu1", "eu2"] : ["eu2", "eu1"];
      const following = reader.follow(c, holder, 15_000);
      await write(c, "us1", "a", 5, all);
      await takeSteps(c, { step: "come", shard: shard.number, node: next, instead: holder });
      await settled(c);
      await write(c, "us1", "b", 5, all);
      await following;
      expect([reader.records, snapshots(reader)]).toEqual([all, 1]);
    }));

  it("have a token only where each atomic batch is whole, while all shards are written to", () =>
    withHome(4, { together: "/" }, async (c) => {
      const reader = new Follower();
      const groups = ["a", "b", "c", "d", "e", "f"];
      const halves: unknown[] = [];
      let tokens = 0;
      reader.onToken = () => {
        tokens += 1;
        for (const group of groups) {
          const values = [0, 1, 2].map((i) => String(reader.records.get(`${group}/${i}`)).slice(0, 3));
          if (new Set(values).size > 1) halves.push(values);
        }
      };
      const following = reader.follow(c, "us1", 5_000);
      const writeGroup = async (group: string, at: number): Promise<void> => {
        for (let round = 100; round < 112; round++) {
          // One batch is longer than a piece.
          const value = `${round}`.padEnd(round % 4 === at % 4 ? 150_000 : 3);
          const items = [0, 1, 2].map((i) => ({ action: "put", bucket: "b", key: `${group}/${i}`, value }));
          expect((await sendJson(c, "eu1", "POST", "/v1/batch?atomic", { items })).status).toBe(200);
          await c.kernel.sleep(100 + 17 * at);
        }
      };
      await Promise.all([following, ...groups.map(writeGroup)]);
      expect([halves, tokens > 5, reader.records.get("a/2")]).toEqual([[], true, "111"]);
    }));

  it("come as events that go on from Last-Event-ID, and over the socket for streams", () =>
    withHome(5, {}, async (c) => {
      await put(c, "us1", "old", 1);
      const first = await listen(c, "us1", "&since=now");
      const [, token = ""] = /^id: (.*)\nevent: token\ndata: \{\}\n\n$/.exec(first.text) ?? [];
      await put(c, "us1", "new", 2);
      const again = await listen(c, "eu2", "&since=now", { "last-event-id": token });
      expect(again.text).toMatch(/^event: record\ndata: .*"new".*\n\nid: .*\nevent: token\n/);
      await c.kernel.sleep(16_000);
      expect(first.text).toMatch(/"new".*: still here\n\n$/s);
      let carried = "";
      const socket = await openSocket(c, "us1", "/v1/streams", (message) => {
        carried += fromUtf8(message);
      });
      socket.send(utf8(JSON.stringify({ id: 1, path: `/v1/changes?bucket=b&since=${token}` })));
      await c.kernel.sleep(1_000);
      expect(carried).toMatch(/"status":200.*"new".*event: token/s);
      for (const query of [`&prefix=x&since=${token}`, `&since=${token.slice(0, -2)}`, "&since=~", "&since=abc"])
        expect(await said(await ask(c, "us1", query))).toMatch(/^400 .*bad-feed/);
    }));

  it("are read no faster than the reader reads", () =>
    withHome(6, { regions: { eu: 1 } }, async (c) => {
      const all = await writeMany(c, "eu1", "k", 250, "x".repeat(30_000));
      const replicas = c.names.flatMap((node) => runningAt(c, node).placement.shards.all.map(({ replica }) => replica));
      const scans = replicas.map((replica) => vi.spyOn(replica, "scan"));
      const pieces = async (): Promise<number> => {
        await c.kernel.sleep(3_000);
        return scans.reduce((sum, { mock }) => sum + mock.calls.length, 0);
      };
      let unread = 0;
      await openSocket(c, "us1", "/v1/streams", ({ length }) => {
        unread += length;
      }).then((socket) => socket.send(utf8(JSON.stringify({ id: 1, path: "/v1/changes?bucket=b" }))));
      // All records fill 28 pieces of 256 KiB. Each of the 4 shards has two at the node that merges them, and one in the making.
      expect(await pieces()).toBeLessThanOrEqual(16);
      expect(unread).toBeLessThan(2 ** 19);
      const reader = new Follower();
      await reader.follow(c, "us1", 4_000);
      expect(reader.records.size).toBe(all.size);
    }));

  it("end when the reader's right is withdrawn", () =>
    withHome(
      7,
      {},
      async (c) => {
        const allow = (bucketPrefix: string) =>
          sendJson(c, "us1", "PUT", "/v1/roles/viewer", { grants: [{ verb: "read", bucketPrefix }] });
        await allow("b");
        const { secret } = JSON.parse(
          await (await sendJson(c, "us1", "POST", "/v1/tokens", { roles: ["viewer"] })).text(),
        );
        const heard = await listen(c, "us1", "", bearer(secret));
        expect([heard.text, heard.isEnded]).toEqual([expect.stringContaining("event: token"), false]);
        await allow("other");
        await c.until(() => heard.isEnded, 10_000, "the stream ends");
        expect((await ask(c, "us1", "", bearer(secret))).status).toBe(403);
      },
      { secured: true },
    ));

  it("end and are refused when no holder is reached, and when the home refuses the node", () =>
    withHome(8, {}, async (c) => {
      const cutOff = await listen(c, "us1");
      c.cutRegion("eu");
      await c.until(() => cutOff.isEnded, 90_000, "the stream ends");
      expect(await said(await ask(c, "us1"))).toMatch(/^503 .*no-holder.*eu1, eu2/);
      c.heal();
      await c.kernel.sleep(10_000);
      const outside = await listen(c, "us1");
      expect(outside.text).toContain("event: token");
      await setHome(c, "eu", { ...EU, outside: "refuse" });
      await c.until(() => outside.isEnded, 1_000, "the stream ends");
      expect(await said(await ask(c, "us1"))).toMatch(/^421 .*lives-elsewhere/);
    }));
});

describe("the changes of a bucket that moves", () => {
  it("begin anew in each home, also in the first one of the cluster, and have none of the old home's deletions", () =>
    withHome(9, null, async (c) => {
      const [all, reader] = [new Map<string, unknown>(), new Follower()];
      await write(c, "us1", "k", 8, all);
      let following = reader.follow(c, "us1", 600_000);
      await setHome(c, "eu", { ...EU, buckets: [] });
      await setHome(c, "small", { ...EU, buckets: [], shards: 1 });
      for (const home of ["eu", "small", "everywhere"]) {
        await moved(c, "eu1", home);
        await following;
        expect([reader.records, snapshots(reader), reader.told.length]).toEqual([all, 1, 1 + all.size]);
        following = reader.follow(c, "us1", 600_000);
        // A record that is written during the snapshot may be sent twice.
        await c.kernel.sleep(1_000);
        await write(c, "us1", home, 1, all);
        await c.kernel.sleep(1_000);
        expect([reader.records, snapshots(reader)]).toEqual([all, 1]);
      }
    }));

  it("have no deletion of the old home at a node that hears of the switch late", () =>
    withHome(10, { buckets: [] }, async (c) => {
      await write(c, "us1", "k", 4, new Map());
      const heard = await listen(c, "us1");
      const { plane } = runningAt(c, "us1");
      const stop = plane.onChange(() => {
        const { state } = plane;
        if (state?.moves.get("b")?.phase !== "closing") return;
        stop();
        vi.spyOn(plane, "state", "get").mockReturnValue(state);
      });
      await beginMove(c, "eu1", "eu");
      await c.until(() => phaseOf(c) === "clearing", 60_000, "the switch");
      await c.kernel.sleep(10_000);
      expect(heard.isEnded).toBe(false);
      vi.restoreAllMocks();
      await movesEnded(c);
      expect([heard.isEnded, heard.text]).toEqual([true, expect.not.stringContaining("deleted")]);
    }));
});
