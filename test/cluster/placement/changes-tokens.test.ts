import { createHash } from "node:crypto";
import { expect, it } from "vitest";
import { VersionVector } from "../../../crdt/index.ts";
import { allShards } from "../../../src/cluster/placement/shard-map.ts";
import { SHARD_NUMBER_MAX, SHARDS_OF_HOME_MAX } from "../../../src/core/metadata/homes.ts";
import { homeToken, openHomeToken } from "../../../src/db/tokens/feed-token.ts";
import {
  formsOf,
  fromShort,
  type ReportedPosition,
  readPlaces,
  shardPositionOf,
} from "../../../src/db/tokens/shard-positions.ts";
import { Tokens } from "../../../src/db/tokens/tokens.ts";
import { present } from "../../../src/kernel/assert.ts";
import { parseActorId } from "../../../src/kernel/ids.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { newestState, nodesIn, sendJson, settled } from "../../sim/homes.ts";
import { withRealLayout } from "../../sim/real-layout.ts";
import { del, Follower, put } from "../../sim/scenarios/kit.ts";
import { startOne } from "../control-plane/clusters.ts";
import { snapshots, withHome, writeMany } from "./streams-kit.ts";

withRealLayout();

// Tokens of homes whose vectors are too many for one token. HOME_SHARDS=256 tries the largest home.

const SHARDS = Number(process.env.HOME_SHARDS ?? 32);
const sha256 = (bytes: Uint8Array): Uint8Array => createHash("sha256").update(bytes).digest();
const tokens = new Tokens({ sha256, salt: new Uint8Array(16), clusterId: "test" });
const SCOPE = { bucket: "b", prefix: "" };

function seenOf(runs: number, seq: number) {
  const actors = Array.from({ length: runs }, (_, i) =>
    parseActorId(`node@${(1e12 + i).toString(36).padStart(9, "0")}.00000000`),
  );
  return Array.from({ length: 64 }, (_, partition) => ({
    partition,
    vector: new VersionVector(actors.map((actor) => [actor, seq])),
  }));
}

function toldOf(runs: number, seq: number, ahead = seenOf(0, 0).slice(0, 0)): ReportedPosition {
  const reached = { seen: seenOf(runs, seq), ahead, endsMs: 2e12, latestMs: 0 };
  return { place: shardPositionOf(sha256, { reached, policies: 2 ** 32 - 1 }), teller: 0xffff };
}

/** The token with these places, and what it says. */
function through(all: readonly ReportedPosition[]) {
  const token = [...formsOf(SHARD_NUMBER_MAX, all)].map((form) => homeToken(tokens, SCOPE, form)).find((one) => one);
  const places = readPlaces(openHomeToken(tokens, SCOPE, present(token ?? undefined, "a form fits")), SHARD_NUMBER_MAX);
  return {
    chars: token?.length,
    kinds: places?.map(({ teller }) => (teller === undefined ? "full" : "short")),
    places,
  };
}

it("a token of the largest home has at most 8,000 characters after 250 restarts and 10^15 writes in each shard", () => {
  const told = toldOf(250, 2 ** 36);
  const { chars, places } = through(Array.from({ length: SHARDS_OF_HOME_MAX }, () => told));
  expect(chars).toBeLessThanOrEqual(8_000);
  expect(places?.at(-1)).toMatchObject({ start: { dots: 64_000 * 2 ** 34 }, teller: 0xffff });
  expect(fromShort(sha256, told.place, seenOf(250, 2 ** 36))).not.toBeNull();
  expect(fromShort(sha256, told.place, seenOf(125, 2 ** 37))).toBeNull();
});

it("a token has full places if they fit, and never a short one for a reader that knows more than its holder", () => {
  const [small, ahead] = [toldOf(3, 100), toldOf(3, 100, seenOf(1, 200))];
  expect(through([small, small]).kinds).toEqual(["full", "full"]);
  expect(through([ahead, ...Array.from({ length: 15 }, () => small)]).kinds?.slice(0, 2)).toEqual(["full", "short"]);
  expect(through(Array.from({ length: 16 }, () => ahead)).places).toBeNull();
});

const isShort = ({ token }: Follower): boolean => (token?.length ?? 8_000) < 100 + 20 * SHARDS;

async function restart(c: SimCluster, node: string, meanwhile = (): void => {}): Promise<void> {
  await c.stop(node);
  meanwhile();
  await startOne(c, node);
  await settled(c);
}

it("a reader with a short token gets what changed, ended or shows otherwise, and a snapshot if the logs went back", () =>
  withHome(
    1,
    { shards: SHARDS, regions: { eu: 2 } },
    async (c) => {
      const reader = new Follower();
      const holders = c.names.filter((node) => node !== "us1");
      const told = async (node: string): Promise<string[]> => {
        await settled(c);
        await reader.follow(c, node, 2_000);
        return reader.told.sort();
      };
      const all = new Map([...(await writeMany(c, "eu1", "a", 700)), ...(await writeMany(c, "eu2", "b", 700))]);
      for (const one of holders) for (const other of holders) if (one < other) c.kernel.cut(one, other);
      for (const [i, node] of holders.entries()) await put(c, node, "price", 9 - i);
      c.heal();
      await put(c, "us1", "brief", 1, "?ttl=15s");
      await told("us1");
      expect([reader.records.size, isShort(reader)]).toEqual([all.size + 2, true]);

      await del(c, "eu1", "a1");
      await put(c, "eu2", "a2", 2);
      await restart(c, "eu1");
      expect(await told("eu1")).toEqual(["deleted a1 undefined", "record a2 2"]);
      await c.kernel.sleep(10_000);
      expect(await told("us1")).toEqual(["deleted brief undefined"]);
      expect((await sendJson(c, "us1", "PUT", "/v1/policies/b", { show: "max" })).status).toBe(200);
      expect(await told("eu2")).toContain("record price 9");

      // The holders lose a write that the reader knows, and then take another one in its place.
      const folders = allShards(newestState(c)).map(({ name }) => `/data/shards/${name}`);
      const diskOf = (node: string) => present(c.member(node).node, `${node} has run`).disk;
      const images = holders.map((node) => folders.map((folder) => diskOf(node).snapshot(folder)));
      await put(c, "us1", "a3", "lost");
      expect(await told("us1")).toContain('record a3 "lost"');
      for (const [i, node] of holders.entries()) {
        c.crash(node);
        for (const [k, image] of images[i]?.entries() ?? []) if (image) diskOf(node).restore(folders[k] ?? "", image);
      }
      for (const node of holders) await startOne(c, node);
      await settled(c);
      await put(c, "us1", "a3", "instead");
      await told("us1");
      expect([snapshots(reader), reader.records.get("a3"), reader.records.size]).toEqual([1, "instead", all.size]);
    },
    { nodes: nodesIn({ eu: Math.max(2, SHARDS / 64), us: 1 }) },
  ));
