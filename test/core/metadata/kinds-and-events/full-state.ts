import type { Home } from "../../../../src/core/metadata/homes.ts";
import type { ControlState } from "../../../../src/core/metadata/state.ts";
import type { Column } from "../../../../src/core/metadata/tables.ts";

/** The same type without optional fields, at any depth. A grant is a rule on keys here, and such a rule can't have `exact`. */
type Full<T> =
  T extends ReadonlyMap<string, infer V>
    ? ReadonlyMap<string, Full<V>>
    : T extends { readonly bucketPrefix: string }
      ? Required<Omit<T, "exact">>
      : T extends object
        ? { [K in keyof T]-?: Full<T[K]> }
        : T;

const HASH = "a".repeat(64);
const INSTANCE = "b".repeat(32);
const set = { by: "ada", reason: "why", atMs: 5 };
const policy = {
  show: "region-order" as const,
  regions: ["eu"],
  settle: true,
  fields: { seen: "max" as const },
  w: "quorum",
  r: "quorum",
};
const grants = [
  {
    verb: "write" as const,
    bucketPrefix: "shop",
    keyPattern: "cart/{sub}/",
    fields: [{ field: "owner", is: "{sub}" }],
  },
];
const begun = { since: 20, startedAtMs: 5 };
const one = <V>(key: string, value: V): ReadonlyMap<string, V> => new Map([[key, value]]);
const home: Full<Home> = {
  home: "eu",
  version: 10,
  first: 3,
  publicHash: true,
  buckets: ["eu-"],
  regions: [{ region: "eu", copies: 1 }],
  shards: 1,
  outside: "refuse",
  together: "/",
  segment: 2,
  holders: [
    {
      holds: ["eu1"],
      unopened: ["eu1"],
      awaitsRestore: true,
      placed: { node: "eu1", cause: "operator", atMs: 5 },
      former: [{ node: "eu2", since: 9 }],
      change: { kind: "going", node: "eu1", since: 11, cause: "drain" },
    },
  ],
};

/** An agreed state in which every field has a value that a new cluster lacks. A new field, also in an entry of a table, doesn't compile
 *  until it stands here, and fields.test.ts then follows it through each event. */
export const FULL_STATE: Full<ControlState> = {
  version: 90,
  cluster: { id: "old", name: "birds", incarnation: 2, saltProof: HASH },
  founding: INSTANCE,
  partitionBits: 5,
  featureLevel: 2,
  members: one("eu1", {
    id: "eu1",
    region: "eu",
    zone: "a",
    weight: 50,
    addresses: { client: "h:1", gossip: "h:2", peer: "h:3" },
    protocol: { min: 1, max: 3 },
    state: "active",
    afterDrain: null,
    role: "voter",
    instance: INSTANCE,
    joinedAtMs: 5,
    actorsAfterMs: 4,
    certificate: { key: HASH, authority: HASH, generation: 1, fromMs: 5, untilMs: 6 },
  }),
  followers: one("edge", {
    id: "edge",
    region: "af",
    joinedAtMs: 5,
    version: 4,
    certificate: { key: HASH, authority: HASH, generation: 1, fromMs: 5, untilMs: 6 },
  }),
  removed: { ids: one("eu0", { id: "eu0", how: "left", by: "ada", atMs: 5, version: 3, region: "eu" }), floorMs: 2 },
  placement: { kind: "everywhere", minOwners: 2 },
  homes: new Map([
    ["eu", home],
    ["eu_2", { ...home, home: "eu_2", first: 4, buckets: [] }],
  ]),
  sharding: {
    made: 4,
    resharding: { from: "eu", to: "eu_2", ...begun, isClosed: true },
    reshardings: 2,
    retired: [{ first: 1, atMs: 5 }],
    version: 11,
    mapVersion: 10,
    reads: "by-load",
    halt: { kind: "paused", since: 12 },
    newcomers: ["eu1"],
    asked: [{ shard: 3, from: "eu1", to: "eu2" }],
  },
  pins: one("moved", { bucket: "moved", home: "eu" }),
  moves: one("moving", {
    bucket: "moving",
    from: "everywhere",
    to: "eu",
    ...begun,
    phase: "copying",
    phaseSince: 21,
    coordinator: "eu1",
    attempt: 21,
    isPaused: true,
    isReady: true,
  }),
  endedMoves: [{ bucket: "moved", from: "everywhere", to: "eu", ...begun, outcome: "done", endedAtMs: 6 }],
  buckets: one("shop", {
    bucket: "shop",
    version: 30,
    type: "map",
    requiresContext: true,
    quotaBytes: 1_000,
    historyMs: 2_000,
    ttlMs: 3_000,
    unique: ["user/"],
  }),
  declaredBucketsOnly: true,
  drops: [{ bucket: "dropping", ...begun, by: "ada", reason: "why" }],
  endedDrops: [{ bucket: "dropped", ...begun, outcome: "done", endedAtMs: 6 }],
  policies: one("shop/cart", {
    bucket: "shop",
    prefix: "cart",
    version: 41,
    policy,
    ...set,
    history: [{ version: 40, policy, ...set }],
  }),
  schemas: one("shop/cart", {
    bucket: "shop",
    prefix: "cart",
    versions: [
      { version: 43, text: '{"type":"object"}', ...set },
      { version: 42, text: "true", ...set },
    ],
  }),
  tables: one("carts", {
    table: "carts",
    version: 50,
    declaration: {
      bucket: "shop",
      prefix: "cart",
      // No column can have both a default and a segment.
      columns: [
        { name: "n", type: "text", path: ["n"], defaultJson: '"none"' },
        { name: "owner", type: "text", path: [], segment: 2 },
      ] as Column[] as Full<Column>[],
      indexes: [["n"]],
    },
  }),
  joinTokens: one("join", {
    token: "join",
    hash: HASH,
    uses: 2,
    usesLeft: 1,
    region: "eu",
    expiresAtMs: 9_000,
    by: "ada",
    atMs: 5,
  }),
  roles: one("app", {
    role: "app",
    grants,
    set: { version: 61, ...set },
    history: [{ grants, set: { version: 60, ...set } }],
  }),
  apiTokens: one("token", {
    token: "token",
    hash: HASH,
    label: "app",
    roles: ["app"],
    expiresAtMs: 9_000,
    by: "ada",
    atMs: 5,
  }),
  issuers: one("login", {
    issuer: "login",
    version: 70,
    url: "https://login.test",
    keysUrl: "https://login.test/keys",
    audiences: ["shop"],
    roles: ["app"],
    rolesClaim: "groups",
    skewMs: 7,
  }),
  keys: one("gossip", { key: "gossip", kind: "gossip", location: "file", fingerprint: HASH }),
  foldsSinceMs: 50,
  keyReleases: { revision: 3, closed: [{ bucket: "gone", since: 60 }] },
  defaultKey: { fingerprint: HASH, wrapped: "B".repeat(80), exempt: ["eu-secret", "shop"], revision: 2 },
  bucketKeys: one("eu-secret", {
    bucket: "eu-secret",
    fingerprint: HASH,
    wrapped: "A".repeat(80),
    homes: ["eu"],
    dropped: 200,
    expired: true,
  }),
  limits: one("app", { who: "app", reads: 1, writes: 2, streams: 3, bytes: 4, connections: 5 }),
  texts: one("access", {
    name: "access",
    versions: [
      { version: 81, content: { format: "yaml", text: "open: false" }, ...set },
      { version: 80, content: { format: "yaml", text: "open: true" }, ...set },
    ],
  }),
  endedRuns: one("eu1", { node: "eu1", beforeMs: 4, sum: "c".repeat(16), entries: 8, edition: 9 }),
  autopilot: { on: false, deadAfterMs: 2_000, stabiliseMs: 1, votersMax: 3, removeAfterMs: 8 * 86_400_000 },
  restoredFrom: { cluster: "older", atMs: 4 },
  security: {
    version: 85,
    authorities: [{ key: HASH, certificate: "AAAA", bridge: "AAAA", trusted: true }],
    gossipKeys: { now: HASH, next: HASH, last: HASH },
    generation: 1,
    plain: false,
  },
};
