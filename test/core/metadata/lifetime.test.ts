import { expect, it } from "vitest";
import { keysNeededIn } from "../../../src/cluster/placement/shards/bucket-keys.ts";
import { decodeState, encodeState } from "../../../src/core/metadata/codec.ts";
import { hasDerivedKey } from "../../../src/core/metadata/default-key.ts";
import { DROPPED_KEYS_MAX, droppedNames } from "../../../src/core/metadata/dropped-keys.ts";
import { SHARD_NUMBER_MAX, SHORT_SHARD_NUMBER_MAX } from "../../../src/core/metadata/homes.ts";
import { MAX } from "../../../src/core/metadata/schemas.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { present } from "../../../src/kernel/assert.ts";
import { countKeys } from "../../../src/replica/encryption/key-wrapping.ts";
import { Cluster } from "./cluster.ts";

const KEY = { fingerprint: "0".repeat(64), wrapped: "A".repeat(80) };

function clusterWith(parts: Partial<ControlState>): Cluster {
  const cluster = new Cluster("eu");
  cluster.control = { ...cluster.control, state: { ...cluster.state, ...parts } };
  return cluster;
}

const encrypt = (cluster: Cluster, bucket: string): Cluster => cluster.ok("set-bucket-key", { bucket, ...KEY });
const end = (cluster: Cluster, bucket: string): Cluster =>
  cluster.ok("end-drop", { bucket, since: null, outcome: "done" });
const drop = (cluster: Cluster, bucket: string): Cluster => end(cluster.ok("drop-bucket", { bucket }), bucket);

it("encrypted buckets come and go for ever, the state stays bounded, and the number of keys only rises", () => {
  const cluster = clusterWith({});
  const count = (): number => countKeys(keysNeededIn(cluster.state, "everywhere"), cluster.state.keyReleases?.revision);
  for (let i = 0; i < 2 * MAX.bucketKeys + 10; i++) {
    encrypt(cluster, `b${i}`);
    if (i % 2 === 1) cluster.ok("set-bucket-key", { bucket: `b${i}`, ...KEY, wrapped: null });
    const before = count();
    drop(cluster, `b${i}`);
    expect(Math.sign(count() - before)).toBe(i < DROPPED_KEYS_MAX ? 0 : 1);
  }
  expect(droppedNames(cluster.state)).toHaveLength(DROPPED_KEYS_MAX + 2);
  expect(decodeState(encodeState(cluster.state))).toEqual(cluster.state);
});

it.each([4, 5])("at feature level %i, a place is free only from level 5 on, when the drop is done", (featureLevel) => {
  const cluster = clusterWith({ featureLevel });
  for (let i = 0; i < MAX.bucketKeys; i++) encrypt(cluster, `b${i}`);
  const isFree = (bucket: string): boolean => cluster.try("set-bucket-key", { bucket, ...KEY }).ok;
  cluster.ok("drop-bucket", { bucket: "b0" });
  expect(isFree("more")).toBe(false);
  cluster.ok("end-drop", { bucket: "b0", since: null, outcome: "cancelled" });
  expect(isFree("more")).toBe(false);
  drop(cluster, "b0");
  expect([isFree("more"), isFree("b0")]).toEqual([featureLevel === 5, featureLevel === 4]);
});

it("an expired key takes a step only with a drop that began after its last one, and ends under the default key", () => {
  const cluster = clusterWith({});
  for (let i = 0; i < DROPPED_KEYS_MAX; i++) drop(encrypt(cluster, `b${i}`), `b${i}`);
  encrypt(cluster, "last").ok("set-default-key", { ...KEY, existing: [] });
  const step = (): unknown[] => [
    cluster.state.bucketKeys.get("b0")?.expired,
    droppedNames(cluster.state).includes("b0"),
    hasDerivedKey(cluster.state, "b0"),
  ];
  for (const [bucket, expected] of [
    ["last", [true, true, false]],
    ["other", [undefined, true, true]],
    ["other", [undefined, false, true]],
  ] as const) {
    drop(cluster.ok("drop-bucket", { bucket: "slow" }), bucket);
    end(cluster, "slow");
    expect(step()).toEqual(expected);
    expect(cluster.try("set-bucket-key", { bucket: "b0", ...KEY }).ok).toBe(false);
  }
  expect(present(cluster.state.keyReleases, "a key has expired").closed).toEqual([]);
});

it.each([
  [4, SHORT_SHARD_NUMBER_MAX],
  [5, SHARD_NUMBER_MAX],
])("at feature level %i, the last shard number is %i", (featureLevel, last) => {
  const cluster = clusterWith({ featureLevel, sharding: { made: last - 1, version: 0, mapVersion: 0 } });
  const regions = [{ region: "eu", copies: 1 }];
  const settings = { buckets: [], regions, shards: 1, outside: "send-on" as const, together: null };
  cluster.ok("set-home", { home: "one", settings, holders: [["n1"]] });
  expect(cluster.try("set-home", { home: "two", settings, holders: [["n1"]] })).toMatchObject({ slug: "table-full" });
});
