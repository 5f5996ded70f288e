// All benchmarks, with their sizes and flags. The benchmark NAME is the file NAME.ts, which exports `run`.

export interface Entry {
  /** The flag `--warm-up N` sets the size `warmUp`. */
  readonly sizes: Readonly<Record<string, readonly [full: number, quick: number]>>;
  /** Flags that are no sizes. */
  readonly options?: Readonly<Record<string, { readonly type: "string" | "boolean"; readonly multiple?: boolean }>>;
  /** The name of its only argument. */
  readonly argument?: string;
}

const TEXT = { type: "string" } as const;
const TEXTS = { type: "string", multiple: true } as const;
const SWITCH = { type: "boolean" } as const;

/** V8 compiles a node's code for about so many writes. A time would mean other counts on other machines. */
const WARM_UP = [100_000, 2_000] as const;
const CLUSTER_WARM_UP = [60_000, 1_000] as const;
/** A node flushes a write after 10 s at the latest. */
const SETTLE_SECONDS = [11, 1] as const;

export const CATALOG = {
  wan: {
    sizes: {
      seconds: [15, 1],
      faultSeconds: [10, 1],
      faultRegions: [2, 1],
      perSecond: [5, 3],
      sightings: [9, 1],
      warmUp: [1_000, 10],
    },
    options: { publish: SWITCH },
  },
  failover: { sizes: { seconds: [10, 1], perSecond: [20, 6], warmUp: [1_000, 10] } },
  scaling: {
    // A node flushes every 10 s, so `seconds` is a multiple of that.
    sizes: { nodes: [9, 4], perSecond: [200, 20], seconds: [20, 1], leadSeconds: [10, 1], warmUp: [8_000, 50] },
  },
  import: { sizes: { rounds: [1, 1], recordsMax: [1_000_000, 10_000] } },
  http: {
    sizes: {
      stored: WARM_UP,
      clusterStored: [40_000, 500],
      requests: [48_000, 960],
      turns: [8, 2],
      settleSeconds: SETTLE_SECONDS,
      restSeconds: [36, 1],
    },
  },
  redis: {
    sizes: {
      keys: [4_000, 100],
      warmUp: [80_000, 2_000],
      requests: [20_000, 2_000],
      turnSeconds: [2, 1],
      turns: [4, 1],
      // Each of these turns waits for two flushes.
      limiterTurns: [1, 1],
      settleSeconds: SETTLE_SECONDS,
    },
  },
  secured: { sizes: { stored: [20_000, 1_000], warmUp: WARM_UP, turns: [10, 2], turnSeconds: [3, 1] } },
  flood: { sizes: { seconds: [60, 3], rounds: [3, 1], packetsPerSecond: [20_000, 20_000], warmUp: [1_000, 200] } },
  storage: { sizes: { rounds: [3, 1], rows: [60_000, 4_000] } },
  visibility: { sizes: { writes: [2_000, 40], warmUp: [10_000, 200] } },
  swim: {
    sizes: {
      crashes: [4_000, 100],
      crashesWithoutLifeguard: [500, 50],
      deaths: [25, 2],
      lossyHours: [24, 1],
      lossyHoursUdp: [2, 1],
      stalls: [600, 50],
      slowSeeds: [4, 1],
      slowMinutes: [3, 1],
      cuts: [5, 1],
      // Nine minutes are whole push/pull intervals of pools of 100 and 5,000: 90 and 270 s.
      idleMinutes: [9, 2],
    },
  },
  regions: { sizes: { nodesMin: [3, 3], nodesMax: [100, 9], troubleNodesMin: [100, 9], seconds: [10, 5] } },
  control: {
    // With fewer than 2,000 `writesMin`, the p99 of one writer says nothing.
    sizes: { rounds: [3, 1], failovers: [12, 2], seconds: [10, 2], warmUp: [10_000, 500], writesMin: [2_000, 50] },
    options: { node: TEXTS },
  },
  quorum: { sizes: { seconds: [120, 6], warmUp: [3_000, 300] } },
  unique: { sizes: { keys: [15, 1], warmUp: [1_000, 10], settleSeconds: SETTLE_SECONDS } },
  aging: {
    sizes: { runs: [26_000, 1_000], stored: [50_000, 2_000], nodes: [3, 3], starts: [3, 1], seconds: [15, 2] },
  },
  join: { sizes: { records: [400_000, 10_000], warmUp: [10_000, 200] }, options: { data: TEXT } },
  "small-machine": {
    sizes: {
      records: [1_000_000, 10_000],
      seconds: [600, 4],
      clients: [64, 64],
      memoryMib: [256, 256],
      semiSpaceMib: [16, 16],
    },
    options: { wrap: TEXT },
  },
  sizing: { sizes: { writes: [10_000, 200], shardsMax: [128, 16], settleSeconds: SETTLE_SECONDS } },
  quiet: { sizes: { seconds: [600, 20] } },
  editors: { sizes: { edits: [200, 20] } },
  killed: { sizes: { kills: [100, 3] } },
  conflicts: {
    sizes: {
      conflicts: [100_000, 2_000],
      pages: [200, 20],
      settled: [1_000, 100],
      warmUp: WARM_UP,
      turns: [8, 2],
      turnSeconds: [3, 1],
    },
  },
  queries: {
    sizes: {
      recordsMax: [1_000_000, 5_000],
      aloneSeconds: [10, 1],
      queries: [2_000, 100],
      queryWarmUp: [4_000, 100],
      changes: [300, 30],
      warmUp: WARM_UP,
      turns: [8, 2],
      turnSeconds: [3, 1],
    },
  },
  documents: {
    sizes: { editsMax: [10_000_000, 10_000], alone: [2_000, 200] },
    options: { trace: TEXT, node: TEXTS },
  },
  homes: {
    sizes: { nodesMax: [9, 3], records: [20_000, 1_000], warmUp: CLUSTER_WARM_UP, turns: [3, 1], seconds: [4, 1] },
    options: { nodes: TEXT },
  },
  routing: {
    sizes: {
      clients: [252, 36],
      warmUp: [40_000, 1_000],
      turns: [3, 1],
      writes: [10_000, 500],
      drainSeconds: [12, 1],
      idleSeconds: [5, 1],
    },
  },
  gateways: {
    sizes: {
      changes: [200, 20],
      watches: [2_000, 200],
      warmUp: [50_000, 2_000],
      seconds: [4, 1],
      kills: [5, 1],
    },
  },
  "key-server": { sizes: { certificates: [100_000, 1_000], lookups: [3_000, 50] } },
  "small-objects": { sizes: { perSecond: [1_000, 100], seconds: [5, 1], warmUp: [10_000, 100] } },
  objects: {
    sizes: { uploadMb: [10_000, 100], objects: [1_000_000, 10_000], seconds: [4, 1] },
    options: { only: TEXT },
  },
  persons: {
    // A stream has one heartbeat in 15 s.
    sizes: { persons: [1_000, 100], warmUp: [20_000, 200], writes: [3_000, 100], idleSeconds: [15, 2] },
    options: { changes: SWITCH, "live-query": SWITCH },
  },
  schemas: { sizes: { writes: [20_000, 2_000], rounds: [9, 3] } },
  large: { sizes: { warmUp: [20_000, 200], adds: [2_000, 50], settleSeconds: SETTLE_SECONDS } },
  before: {
    sizes: {
      rounds: [5, 1],
      nodes: [3, 3],
      stored: [20_000, 1_000],
      // V8 gives the garbage of a start back to the system within 80 s, and that takes processor time.
      startSeconds: [90, 2],
      idleSeconds: [60, 3],
      warmUp: CLUSTER_WARM_UP,
      seconds: [20, 3],
      settleSeconds: [5, 1],
    },
    options: { package: SWITCH, puts: SWITCH, workload: TEXT },
    argument: "CHECKOUT",
  },
} as const satisfies Record<string, Entry>;

/** The benchmarks that have a table in the manual, the most important first. `figures` runs them with their full sizes,
 *  which are chosen so that all together take about 24 minutes on two cores. */
export const PUBLISHED: readonly BenchName[] = [
  "http",
  "failover",
  "scaling",
  "join",
  "key-server",
  "small-objects",
  "redis",
  "visibility",
  "import",
  "large",
  "sizing",
  "wan",
  "aging",
];

export type BenchName = keyof typeof CATALOG;
export type Sizes<Name extends BenchName> = Readonly<Record<keyof (typeof CATALOG)[Name]["sizes"], number>>;
