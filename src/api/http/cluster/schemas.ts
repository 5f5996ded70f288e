import { z } from "@hono/zod-openapi";
import { CAUSES } from "../../../core/metadata/rebalancing.ts";
import { vectorOfPartition } from "../records/schemas.ts";
import { homesSummary, load, ownShard } from "./load-schemas.ts";

// Schemas of the responses about members, their health and replication, and long operations.

const count = z.int().min(0);

/** A shard's transfer, which drains and rebalancing both show. */
export const transfer = z
  .object({
    shard: z.string(),
    from: z.string().nullable(),
    to: z.string().nullable(),
    state: z.enum(["copying", "handing-over", "planned"]),
    cause: z.enum(CAUSES).nullable(),
    why: z.string(),
    waits: z.string().nullable(),
    bytes: count,
    bytesLeft: count,
  })
  .openapi("Transfer");

const known = count.nullable().openapi({ description: "Null if this isn't known." });
const time = z.string().openapi({ format: "date-time" });
const ms = z.number().nullable();
const state = z.enum(["healthy", "degraded", "unavailable"]);
const disk = z.enum(["ample", "low", "scarce", "full"]).openapi({
  description:
    "low: imports are refused. scarce: only deletes and conflict resolutions are accepted. full: only reads are accepted.",
});
const obstacle = z.object({ slug: z.string(), message: z.string() });

const check = z
  .object({
    name: z.string(),
    ok: z.boolean(),
    warning: z.boolean().optional().openapi({
      description: "True if the check passes, but has found a state that should not last, such as maintenance.",
    }),
    detail: z.string(),
  })
  .openapi("Check");
// `lag.nullable()` would make the named schema itself nullable, which breaks some generators of clients. A union with null doesn't.
const lag = z
  .object({ link: z.string(), to: known, from: known, stalenessMs: known.optional(), via: z.string().optional() })
  .openapi("Lag", {
    description:
      "`to`: entries that the other node is missing. `from`: entries that the other node has and the responding node is missing. `stalenessMs`: the responding node provably has all of the other node's writes that are older than this. `via`: the relay or detour from which the responding node receives these writes; absent if there is none.",
  });
const condition = z
  .object({
    asOf: time,
    ready: z.boolean(),
    disk,
    behindEntries: known,
    load: load.optional(),
    digest: z.string().optional(),
    audit: z.object({ line: z.int(), hash: z.string() }).optional(),
    checks: z.array(z.object({ name: z.string(), detail: z.string() })),
  })
  .openapi("Condition", {
    description: "What the node last reported about itself, with the health checks that fail there.",
  });

const labels = z
  .record(z.string(), z.string())
  .optional()
  .openapi({ description: "The node's setting `node.labels`." });

export const node = z
  .object({
    id: z.string(),
    region: z.string().nullable(),
    zone: z.string().nullable(),
    labels,
    state: z.enum(["alive", "suspect", "dead", "left", "unknown"]),
    self: z.boolean().optional(),
    owner: z.boolean(),
    role: z.enum(["voter", "learner", "none"]),
    leader: z.boolean().optional(),
    memberState: z.enum(["joining", "active", "draining", "maintenance"]).nullable(),
    afterDrain: z.enum(["leave", "remove"]).nullable(),
    joinedAt: time.nullable(),
    shardsNotReady: count.optional(),
    objectsMissingFiles: count.optional(),
    certificateExpiresAt: time.optional(),
    departure: z.object({ lagEntries: known }).optional(),
    actor: z.string().nullable(),
    addresses: z.object({
      gossip: z.string().nullable(),
      client: z.string().nullable(),
      peer: z.string().nullable(),
    }),
    incarnation: count.nullable(),
    since: time.nullable(),
    rttMs: ms,
    estimatedRttMs: ms,
    directLoss: ms,
    phi: ms,
    gray: z.array(z.enum(["silent", "slow", "lossy"])).optional(),
    accusers: z.array(z.string()),
    version: z.string().nullable(),
    lag: z.union([lag, z.null()]).optional(),
    detours: z
      .array(z.object({ from: z.string(), via: z.string() }))
      .nullable()
      .optional()
      .openapi({
        description:
          "Up to 64 writers to which this member has no working link, each with the node from which it receives their writes. Null if the responding node has no contact with this member.",
      }),
    condition: z.union([condition, z.null()]).optional(),
  })
  .openapi("Node");
export const nodes = z.object({ nodes: z.array(node) }).openapi("Nodes");

const follower = z
  .object({
    id: z.string(),
    region: z.string(),
    joinedAt: time,
    certificateExpiresAt: time.optional(),
    linked: z.boolean().nullable().openapi({
      description:
        "Whether the follower has a link to this node. A follower reports for itself whether it has an upstream, and null for other followers.",
    }),
    labels,
    condition: z.union([condition, z.null()]),
  })
  .openapi("Follower");

const sameData = z
  .object({
    answer: z.boolean().nullable().openapi({ description: "Null if this isn't known." }),
    asOf: time
      .nullable()
      .optional()
      .openapi({ description: "The time of the oldest comparison on which the answer is based." }),
    since: time
      .nullable()
      .optional()
      .openapi({ description: "Since when this isn't known; null if it was never known." }),
    peers: z.array(
      z.object({
        node: z.string(),
        region: z.string(),
        answer: z.boolean().nullable(),
        heard: time.nullable().openapi({ description: "When the node last responded." }),
        compared: time.nullable(),
        digest: z.string().nullable().openapi({ description: "The digest that the node reported at `digestAsOf`." }),
        digestAsOf: time.nullable(),
      }),
    ),
  })
  .openapi("SameData", { description: "Whether all owners have the same data, as far as this node knows." });

export const status = z
  .object({
    state,
    cluster: z.object({ id: z.string(), name: z.string() }),
    node: z.string(),
    region: z.string(),
    version: z.string(),
    dev: z
      .boolean()
      .optional()
      .openapi({ description: "True if network partitions between the nodes can be simulated." }),
    memory: z
      .object({ limitBytes: count, source: z.enum(["setting", "cgroup", "machine"]) })
      .optional()
      .openapi({ description: "The memory that this node may use. Its caches and budgets derive from it." }),
    leader: z.string().nullable(),
    term: count,
    quorum: z.object({ voters: count, needed: count, reached: z.boolean() }),
    config: z.object({ version: count.nullable(), hash: z.string().nullable() }),
    nodes: z.array(node),
    followers: z.array(follower).optional(),
    stats: z.object({ commitIndex: count, lastLogIndex: count, snapshotIndex: z.int() }),
    partitions: count,
    records: count,
    digest: z.string(),
    converged: z.boolean().openapi({
      description: "True if all owners are known to have the same data. `sameData` also says what isn't known.",
    }),
    homes: homesSummary.optional(),
    sameData,
    clock: z.object({
      suspect: z.boolean(),
      clocks: count,
      offsetMs: ms,
      uncertaintyMs: ms,
      apart: z.object({ peer: z.string(), offsetMs: z.number(), uncertaintyMs: z.number() }).optional().openapi({
        description:
          "Present if this node knows only one other clock, and the two differ by more than `clock.max_drift`.",
      }),
    }),
    checks: z.array(check),
  })
  .openapi("ClusterStatus");
export const health = z.object({ state, version: z.string(), checks: z.array(check) }).openapi("ClusterHealth");
export const readiness = z
  .object({
    ready: z.boolean(),
    for: z.enum(["read", "write"]),
    warning: z.string().optional(),
    waitsFor: z.string().optional(),
    failed: z.string().optional(),
    disk,
  })
  .openapi("Readiness");

export const sync = z
  .object({
    node: z.string(),
    digest: z.string().openapi({ description: "Equal on all nodes that have the same data." }),
    records: count,
    converged: z.boolean().openapi({
      description: "True if all owners are known to have the same data. `sameData` also says what isn't known.",
    }),
    shards: z.array(ownShard).optional(),
    sameData,
    queuedWrites: count,
    earlyEntries: count,
    peers: z.array(
      z.object({
        node: z.string(),
        region: z.string(),
        link: z.enum(["up", "connecting", "refused", "down"]),
        reason: z.string().optional(),
        address: z.string().nullable(),
        since: time.optional(),
        lastSync: time.nullable(),
        differences: known,
        sumDifferences: known,
        lag: z.union([lag, z.null()]),
        sentBytes: count,
        receivedBytes: count,
        rttMs: ms,
      }),
    ),
  })
  .openapi("Sync");

export const debug = z
  .object({
    node: z.string(),
    at: time,
    version: z.string(),
    settings: z.record(z.string(), z.string()),
    pages: z.record(z.string(), z.string()).openapi({ description: "the responses of other calls, by their paths" }),
    log: z.array(z.string()).openapi({ description: "the last lines" }),
  })
  .openapi("DebugPage");

export const reach = z
  .object({
    node: z.string(),
    reach: z.array(
      z.object({
        from: z.string(),
        to: z.string(),
        state: z.enum(["reachable", "partly", "unreachable", "unknown"]),
        members: count,
        accused: z.array(z.string()),
        accusers: z.array(z.string()),
      }),
    ),
    note: z.string().optional().openapi({ description: "Names the pairs of regions whose state is unknown." }),
  })
  .openapi("Reach");
export const roundTrip = z
  .object({ from: z.string(), to: z.string(), estimatedMs: ms, measuredMs: ms })
  .openapi("RoundTrip");

export const gossipKeys = z
  .object({
    key: z.string().optional(),
    complete: z.boolean(),
    members: count,
    answered: count,
    silent: z.array(z.string()),
    refused: z.array(z.object({ node: z.string(), reason: z.string() })),
    keys: z.array(z.object({ key: z.string(), members: count, using: count })),
  })
  .openapi("GossipKeys", { description: "The gossip keys, by their fingerprints." });
export const seedSources = z
  .object({
    node: z.string(),
    items: z.array(
      z.object({
        source: z.string(),
        state: z.enum(["idle", "asking", "found", "failed"]),
        lastError: z.string().nullable(),
        addresses: z.array(z.string()),
        nextTryInMs: ms,
        answers: count,
        failures: count,
      }),
    ),
  })
  .openapi("SeedSources");

const repair = {
  damagedLeaves: count.optional(),
  healedLeaves: count.optional(),
  repairedRows: count.optional(),
};
export const operation = z
  .object({
    id: z.string(),
    kind: z.enum(["repair", "drain", "decommission", "delete"]),
    state: z.enum(["running", "done", "failed", "cancelled"]),
    node: z.string().optional(),
    bucket: z.string().optional(),
    prefix: z.string().optional(),
    segment: count.optional(),
    name: z.string().optional(),
    waitsFor: z.array(z.string()).optional().openapi({
      description: "The nodes that a deletion needs, and that are unreachable or have not confirmed it yet.",
    }),
    started: time.nullable(),
    finished: time.nullable(),
    progress: z.object({
      done: count.optional(),
      total: count.optional(),
      unit: z.string().optional(),
      lagEntries: known.optional(),
      shardsLeft: count.optional(),
      bytesLeft: count.optional(),
      transfers: z.array(transfer).optional(),
    }),
    problems: z.array(z.string()),
    note: z.string().optional(),
    ...repair,
  })
  .openapi("Operation");

const namedRecords = z.object({ count, records: z.array(z.object({ bucket: z.string(), key: z.string() })) });
export const acceptedLoss = z
  .object({
    dryRun: z.boolean(),
    leaves: count,
    lost: namedRecords,
    fromPeers: namedRecords,
    unnamed: count,
    buckets: z.array(z.string()),
    shards: z
      .array(z.string())
      .optional()
      .openapi({ description: "Shards that all their holders have lost. Absent if there are none." }),
    store: z
      .literal(true)
      .optional()
      .openapi({ description: "Present if all nodes have lost the store of the buckets without a home." }),
    problems: z.array(z.string()),
  })
  .openapi("AcceptedLoss");

const rights = z.union([z.int(), z.string()]).openapi({ description: "An integer beyond 2^53 is a string." });

export const reclaimedStock = z
  .object({
    dryRun: z.boolean(),
    count,
    counters: z
      .array(
        z.object({
          bucket: z.string(),
          key: z.string(),
          path: z.array(z.string()),
          node: z.string(),
          down: rights,
          up: rights,
        }),
      )
      .openapi({
        description:
          "For each counter and each node that takes over shares of it: how far these shares may go down and up.",
      }),
  })
  .openapi("ReclaimedStock");

export const partition = z
  .object({
    partition: count,
    bits: count,
    owners: z.array(z.string()),
    records: count,
    digest: z.string(),
    vector: vectorOfPartition,
    floor: vectorOfPartition,
    damagedLeaves: count,
  })
  .openapi("Partition");
export const partitions = z.object({ partitions: z.array(partition) }).openapi("Partitions");

export const network = z
  .object({
    cut: z.array(z.array(z.string())),
    delayMs: z.record(z.string(), z.number()),
    lossPercent: z.union([z.number(), z.record(z.string(), z.number())]),
  })
  .openapi("NetworkRules");

const changedSettings = z.array(z.object({ name: z.string(), before: z.string(), after: z.string() }));
export const reloaded = z
  .object({ node: z.string(), changed: changedSettings, waiting: changedSettings })
  .openapi("Reloaded", {
    description: "The settings in `changed` apply at once, and those in `waiting` after a restart",
  });

export const memberChange = z.object({ node: z.string(), state: z.string(), version: count }).openapi("MemberChange", {
  description: "The change, and the version of the configuration in which it was committed.",
});
export const cancelled = z.union([memberChange, operation]);

/** The response to a request with `?dryRun`. */
const trial = {
  node: z.string(),
  dryRun: z.literal(true),
  possible: z.boolean(),
  obstacles: z.array(obstacle),
};
export const leavingTrial = z.object({ ...trial, outcome: z.string() }).openapi("LeavingTrial");
export const leaving = operation.extend({ version: count }).openapi("Leaving");
const mayBeLost = z.object({
  lastHeardAt: time.nullable(),
  entriesKnownMissing: known,
  shards: z.array(z.string()).optional(),
  sentence: z.string(),
});
export const removal = z
  .union([
    z.object({ removed: z.string(), mayBeLost, version: count }).openapi("Removed"),
    z.object({ ...trial, mayBeLost }).openapi("RemovalTrial"),
  ])
  .openapi("Removal");
export const joined = z
  .object({
    cluster: z.object({ id: z.string(), name: z.string(), salt: z.string(), label: z.string() }),
    partitionBits: count,
    leafBits: count,
    version: count,
    seeds: z.array(z.string()),
    upstreams: z.record(z.string(), z.string()).optional().describe("for a follower: the peer addresses of members"),
    lostShards: z.array(z.string()).optional().describe("the shards of which only the replaced member had a copy"),
    security: z.object({ certificate: z.string(), authority: z.string(), gossipKeys: z.array(z.string()) }).optional(),
    clients: z.enum(["open", "tokens"]).optional().describe("whether this member requires a token from its clients"),
    auto: z.literal(true).optional().describe("set if the member's security.clients is auto, so the issuers decide"),
  })
  .openapi("Joined");

export const upgrade = z
  .object({
    version: count,
    featureLevel: count,
    knownToAll: count,
    knownToSome: count,
    obstacles: z.array(obstacle.extend({ node: z.string() })),
    nodes: z.array(
      z.object({
        id: z.string(),
        region: z.string(),
        configuredRegion: z
          .string()
          .optional()
          .describe("the node's `node.region`, if that isn't the committed region"),
        state: z.string(),
        version: z.string().nullable(),
        protocol: z.object({ min: count, max: count }),
      }),
    ),
  })
  .openapi("Upgrade");
export const finalized = z
  .object({
    featureLevel: count,
    version: count.optional(),
    dryRun: z.boolean().optional(),
    possible: z.boolean().optional(),
    obstacles: z.array(obstacle).optional(),
  })
  .openapi("Finalized");
