import type { HomeSettings } from "../../../src/core/metadata/homes.ts";
import { MOVES_MAX } from "../../../src/core/metadata/moves.ts";
import type { Cluster, Fields } from "./cluster.ts";
import { type Case, filled, four, refused } from "./refusal-case.ts";

const REGION = { region: "eu", copies: 1 };
const SETTINGS: HomeSettings = { buckets: ["eu-"], regions: [REGION], shards: 1, outside: "send-on", together: null };
const home = (name: string, settings: Partial<HomeSettings> = {}): Fields<"set-home"> => ({
  home: name,
  settings: { ...SETTINGS, ...settings },
  holders: [["n1"]],
});
const REMOVAL = { home: "eu", settings: null, holders: [] };
const MOVE = { bucket: "b", to: "eu" };

const withHome = (): Cluster => four().ok("set-home", home("eu"));
const moving = (): Cluster => withHome().ok("move-bucket", MOVE);
const allMoving = (): Cluster => filled(withHome(), MOVES_MAX, "move-bucket", (i) => ({ ...MOVE, bucket: `b${i}` }));
const toShards = (shards: number): Fields<"reshard"> => ({ home: "eu", shards, holders: Array(shards).fill(["n1"]) });
const resharding = (): Cluster => withHome().ok("reshard", toShards(2));
const draining = (): Cluster => withHome().ok("drain", { member: "n1" });

export const ofHomes: readonly Case[] = [
  refused("no-such-home", "there is no home to remove", /home ls/, four, "set-home", REMOVAL),
  refused("bad-home", "a region is named twice", /twice/, four, "set-home", home("eu", { regions: [REGION, REGION] })),
  refused("home-fixed", "the shards are to change", /can't change/, withHome, "set-home", home("eu", { shards: 2 })),
  refused("home-reshards", "the home is being resharded", /--shards 1/, resharding, "reshard", toShards(4)),
  refused("table-full", "a node can't hold both generations", /128/, withHome, "reshard", toShards(128)),
  refused("prefix-taken", "another home has the prefix", /home eu/, withHome, "set-home", home("west")),
  refused("outside-home", "a holder is in another region", /region us/, withHome, "change-holders", {
    steps: [{ step: "come", shard: 1, node: "n2", instead: null }],
  }),
  refused("holds-shards", "a member would leave with a shard", /drain/, draining, "leave", {
    member: "n1",
    cluster: "birds",
  }),
  refused("home-in-use", "a bucket moves to the home", /bucket b/, moving, "set-home", REMOVAL),
  refused("no-such-move", "the bucket doesn't move", /bucket b/, withHome, "change-move", {
    bucket: "b",
    step: "pause",
  }),
  refused("bucket-moves", "the bucket moves already", /cancel/, moving, "move-bucket", MOVE),
  refused("same-home", "the bucket lives there", /already/, withHome, "move-bucket", { bucket: "eu-b", to: "eu" }),
  refused("table-full", "too many buckets would move", /at most 8/, allMoving, "move-bucket", MOVE),
];
