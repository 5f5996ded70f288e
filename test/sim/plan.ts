import type { Layout } from "../../crdt/index.ts";
import type { ProfileName } from "../../gossip/swim/profile.ts";
import { type Rng, seededRng, shuffle } from "../../src/kernel/rng.ts";
import { LAYOUT } from "../../src/replica/replica.ts";
import { AIMED_FAULTS, type AimedFault, isAimed } from "./aimed-faults.ts";
import type { Habits } from "./client.ts";
import type { NodeSpec } from "./cluster.ts";
import { THREE_REGIONS } from "./cluster.ts";
import { PROMISES, type PromiseName } from "./customers.ts";
import { drawHome, drawOutline, HOME_FAULTS, type HomePlan } from "./home-plan.ts";
import { type MixName, withMix } from "./mixes.ts";
import { drawMoveOutline, drawMoves, type MoveOutline, type MovePlan } from "./move-plan.ts";
import { drawNear } from "./near-limits.ts";
import type { HotKey, Near } from "./workload.ts";
import { drawKeys, pick } from "./workload.ts";

/** Kinds of trouble. Each seed switches on a random subset with random strengths: some bugs show only where others
 *  don't get in the way (swarm testing, Groce et al. 2012). */
export const FAULTS = [
  "noise",
  "cut",
  "one-way",
  "flap",
  "reset",
  "crash",
  "crash-in-commit",
  "restart",
  "stall",
  "rollback",
  "fsync",
  "damage",
  "lost-sums",
  "clock",
  "slow-disk",
  "full-disk",
  "emptied",
  "limits",
  "away",
  "wrong-clock",
  "leave",
  "remove",
] as const;
export type Fault = (typeof FAULTS)[number] | (typeof HOME_FAULTS)[number] | AimedFault | "upgrade";
/** With those that only seeds with a home, or only mixes, have. */
export const ALL_FAULTS: readonly Fault[] = [...FAULTS, ...HOME_FAULTS, ...AIMED_FAULTS, "upgrade"];

/** Everything that a seed decides before its run begins. */
export interface Plan {
  readonly seed: number;
  readonly small: boolean;
  readonly mix: MixName | undefined;
  readonly nodes: readonly NodeSpec[];
  readonly keys: readonly HotKey[];
  readonly clients: readonly { readonly home: string; readonly habits: Habits }[];
  readonly hours: Hours;
  /** How long clients and faults are at work. */
  readonly busyMs: number;
  /** Fault → mean time between two of them. */
  readonly faults: ReadonlyMap<Fault, number>;
  readonly layout: Layout;
  readonly pace: Pace;
  /** How often the checkers look at living nodes. */
  readonly observeEveryMs: number;
  readonly historyMs: number;
  readonly queuedWrites: number;
  /** Where records come near them; null: as configured. */
  readonly near: Near | null;
  /** Next to nothing: rows are read from the store each time. */
  readonly cacheBytes: number;
  /** Gossip is encrypted, and clients show tokens. */
  readonly isSecured: boolean;
  /** What customers rely on (customers.ts). */
  readonly promises: readonly PromiseName[];
  /** Null: all data lives on every node. */
  readonly home: HomePlan | null;
  /** Null: each bucket stays where it is. */
  readonly moves: MovePlan | null;
  /** How many runs the cluster has had before the clients begin. */
  readonly pastRuns: number;
}

/** Clients come in waves: a few hundred requests spread evenly over ten minutes would hardly ever meet. */
export interface Hours {
  readonly cycleMs: number;
  /** Of each cycle, from its begin on. */
  readonly rushMs: number;
  /** Clients think so many times longer outside. */
  readonly slack: number;
  /** Unless they are behind this pace: time-outs of a bad seed must not make it an empty one. */
  readonly operationsPerMs: number;
}

/** How often nodes talk while nothing happens: most of a long run's events. */
export interface Pace {
  readonly heartbeatMs: number;
  readonly syncIntervalMs: number;
  readonly gossip: ProfileName;
}

export interface PlanOptions {
  readonly seed: number;
  /** Some seconds and requests, for a suite that must be short, instead of ten minutes and some hundred. */
  readonly small?: boolean;
  /** Defaults for the other options (mixes.ts). */
  readonly mix?: MixName;
  readonly nodes?: number;
  readonly regions?: number;
  readonly busyMs?: number;
  /** Only these, all of them; a random subset otherwise. */
  readonly faults?: readonly Fault[];
  /** These, beside those that the seed draws. */
  readonly moreFaults?: readonly Fault[];
  /** Seeds draw slow heartbeats, which cost less. But stability takes three of them, and a detour five. */
  readonly heartbeatMs?: number;
  readonly clients?: number;
  /** Every fifth seed is. */
  readonly secured?: boolean;
  /** Half of them, as the seed draws, unless told. */
  readonly promises?: readonly PromiseName[];
  /** Half of the seeds have a home, unless told. */
  readonly homes?: boolean;
  /** In each region of the home. */
  readonly copies?: number;
  /** In half of the seeds with a home the clients' bucket moves, unless told. True gives each seed a home. */
  readonly moves?: boolean | "reshard";
  /** One in seven seeds has thousands, unless told. */
  readonly pastRuns?: number;
  /** Ends the busy time early, all before being as without it: where a failure is cut short. */
  readonly untilMs?: number;
}

/** Promises, each with the trouble that strains it most. Some faults show only to one kind of customers, in trouble that seeds seldom draw together. */
const STRAINS: readonly (readonly [PromiseName, ...Fault[]])[] = [
  ["changes", "cut"],
  ["carts", "cut"],
  ["quorums", "emptied"],
  ["bounds", "cut", "away"],
  ["values", "away"],
  ["changes", "wrong-clock"],
  ["counts", "cut", "flap"],
  ["changes", "crash", "emptied"],
];
/** Each fourth small seed is about one of them alone. */
const STRAINED_EACH = 4;
/** One small seed in so many also has persons with rules. */
const PERSONS_EACH = 6;
const PERSONS_AT = 3;

const LONG_HISTORY_MS = 24 * 3_600_000;
/** In a run, on average: the first one soon, so that there are writes on both sides. */
const AWAY_TIMES = 8;
/** At most, on average: an aimed fault also waits for its event, and for the node to be back. */
const AIMED_TIMES = 12;
/** A change of holders is over within a second or two, and some faults show only when changes follow each other. */
const HOLDERS_MORE = 2;
/** Each shard has links of its own, so a second with a home costs more. */
const BUSY_WITH_HOME = 0.6;
const BUSY_WITH_MOVES = 0.33;
const BRIEF_PACE: Pace = { heartbeatMs: 2_000, syncIntervalMs: 4_000, gossip: "geo" };
/** One in so many small seeds has devices, whose queues may take half a minute longer to empty. */
const DEVICES_EACH = 16;
const DEVICES_AT = 7;
/** One in so many has reads with a bound on their staleness. */
const BOUNDED_EACH = 8;
const BOUNDED_AT = 6;
/** One in so many seeds begins with an old cluster. */
const OLD_EACH = 7;
const OLD_AT = 4;
const isAway = (fault: Fault): boolean => fault === "away";

export function drawPlan(given: PlanOptions): Plan {
  const options = withMix(given);
  const rng = seededRng(options.seed);
  const ofHome = drawOutline(options.seed, Boolean(options.moves) || options.homes);
  const ofMoves = ofHome && drawMoveOutline(options.seed, ofHome, options.moves);
  const outline = ofMoves ?? ofHome;
  const nodes = drawNodes(rng, { ...outline, ...options });
  // Drawn in any case: to ask for what a seed draws anyway changes nothing.
  const small = options.small ?? false;
  const drawnBusyMs = small ? 12_000 + rng.below(20_000) : 600_000 + rng.below(60_000);
  const isBrief = small && ofMoves !== null;
  const busyMs = options.busyMs ?? Math.round(drawnBusyMs * (isBrief ? BUSY_WITH_MOVES : outline ? BUSY_WITH_HOME : 1));
  const [strained, ...strain] = (small && !ofMoves && strainOf(options)) || [];
  const drawnPromises = strained ? [strained] : small ? drawPromises(options.seed, ofMoves) : [];
  const promises = options.promises ?? drawnPromises;
  const drawnFaults = shuffle([...FAULTS], rng).slice(0, rng.below(6));
  const usual = ofMoves ? [...ofMoves.strains, ...drawnFaults.slice(0, 1)] : strained ? strain : drawnFaults;
  const chosen = options.faults ?? [...new Set([...usual, ...(outline?.faults ?? []), ...(options.moreFaults ?? [])])];
  const drawnClients = 2 + rng.below(3);
  const clients = Array.from({ length: options.clients ?? drawnClients }, (_, i) => ({
    home: (nodes[i % nodes.length] as NodeSpec).name,
    habits: drawHabits(rng),
  }));
  const drawnPace = isBrief ? BRIEF_PACE : drawPace(rng, small, nodes.length);
  const pace = { ...drawnPace, heartbeatMs: options.heartbeatMs ?? drawnPace.heartbeatMs };
  const { near, keys } = chosen.includes("limits") ? drawNear(rng) : { near: null, keys: [] };
  const { copies } = options;
  const home = outline && drawHome(options.seed, { ...outline, ...(copies && { copies }) }, nodes, promises);
  return {
    seed: options.seed,
    small,
    mix: options.mix,
    nodes,
    keys: [...drawKeys(rng), ...keys],
    near,
    clients,
    hours: small ? smallHours(nodes.length) : drawHours(rng, busyMs, clients),
    busyMs: Math.min(busyMs, options.untilMs ?? busyMs),
    faults: new Map(chosen.map((fault) => [fault, drawEveryMs(rng, fault, busyMs, isBrief)])),
    // Few and small: what else costs is to hash and save what is empty. Now and then the real one.
    layout: rng.below(isBrief ? 200 : 40) === 0 ? LAYOUT : { partitionBits: rng.below(4), leafBits: 1 + rng.below(4) },
    pace,
    observeEveryMs: isBrief ? 1_000 : small ? 4_000 : 15_000,
    historyMs: drawHistoryMs(rng, small, chosen.some(isAway), isBrief ? 13 : 5),
    queuedWrites: rng.below(4) === 0 ? 3 : 1_000,
    cacheBytes: rng.below(3) === 0 ? 1 : 2 ** 20,
    isSecured: options.secured ?? options.seed % 5 === 0,
    promises,
    home,
    moves: ofMoves && home && drawMoves(ofMoves, home),
    pastRuns: options.pastRuns ?? (options.seed % OLD_EACH === OLD_AT ? 2_000 + (options.seed % 1_000) : 0),
  };
}

function drawEveryMs(rng: Rng, fault: Fault, busyMs: number, isBrief: boolean): number {
  if (fault === "upgrade") return busyMs;
  if (isAimed(fault)) return busyMs / AIMED_TIMES;
  const times = isAway(fault) ? AWAY_TIMES : 1 + rng.below(isBrief ? 2 : 8);
  return busyMs / times / (fault === "holders" && !isBrief ? HOLDERS_MORE : 1);
}

function strainOf({ seed, promises, faults }: PlanOptions): (typeof STRAINS)[number] | undefined {
  if (promises || faults || seed % STRAINED_EACH !== 0) return undefined;
  return STRAINS[(seed / STRAINED_EACH) % STRAINS.length];
}

/** Half of them, each time others: all at once cost three times as much, and hide each other's violations. Long runs have only those that are
 *  named: with these they take minutes, and gigabytes. */
function drawPromises(seed: number, moves: MoveOutline | null): readonly PromiseName[] {
  const rng = seededRng(seed + 0x9a17);
  const drawn = PROMISES.filter((name) => !["rules", "devices", "staleness", "followers"].includes(name));
  const persons = seed % PERSONS_EACH === PERSONS_AT ? (["rules"] as const) : [];
  const devices = seed % DEVICES_EACH === DEVICES_AT ? (["devices"] as const) : [];
  const bounded = seed % BOUNDED_EACH === BOUNDED_AT ? (["staleness"] as const) : [];
  if (moves) return [...(moves.hasCustomers ? [pick(drawn, rng), ...persons] : []), ...devices, ...bounded];
  return [...drawn.filter(() => rng.below(2) === 0), ...persons, ...devices, ...bounded];
}

/** Short enough for a region to be away for longer, where one is to be.
 *  @param twoIn of so many other seeds two have a short history */
function drawHistoryMs(rng: Rng, small: boolean, isShort: boolean, twoIn: number): number {
  const isLong = rng.below(twoIn) < twoIn - 2 && !isShort;
  const shortMs = 2_000 + rng.below(isShort ? 3_000 : 8_000);
  return isLong ? LONG_HISTORY_MS : shortMs * (small ? 1 : 4);
}

/** A request costs as many events as there are nodes, and links more than that. */
const smallHours = (nodes: number): Hours => ({
  cycleMs: 8_000,
  rushMs: nodes > 3 ? 3_000 : 8_000,
  slack: 10,
  operationsPerMs: 0,
});
/** Operations in a long run, on average. */
const OPERATIONS = 505;
const RUSH_SHARE = 0.85;
/** What a request takes besides thinking, roughly. */
const ANSWER_MS = 60;

function drawHours(rng: Rng, busyMs: number, clients: Plan["clients"]): Hours {
  const cycles = 6 + rng.below(15);
  const perMs = clients.reduce((sum, { habits }) => sum + operationsOf(habits) / (habits.thinkMs + ANSWER_MS), 0);
  const rushMs = Math.min(busyMs, (OPERATIONS * RUSH_SHARE) / perMs);
  const idlePerMs = (OPERATIONS * (1 - RUSH_SHARE)) / Math.max(1, busyMs - rushMs);
  return {
    cycleMs: busyMs / cycles,
    rushMs: rushMs / cycles,
    slack: Math.max(1, perMs / idlePerMs),
    operationsPerMs: OPERATIONS / busyMs,
  };
}

/** A batch counts as several; to settle a conflict there must be one. */
function operationsOf({ batchPercent, resolvePercent }: Habits): number {
  return 1 + (2.5 * batchPercent - resolvePercent) / 100;
}

/** As in production only in small runs: with four nodes, ten minutes of it are 180,000 events. */
function drawPace(rng: Rng, small: boolean, nodes: number): Pace {
  const isBrisk = rng.below(10) === 0;
  const syncIntervalMs = 1_000 * 2 ** rng.below(3);
  const gossip = (["lan", "local", "geo"] as const)[rng.below(3)] ?? "lan";
  if (small && nodes > 3) return { heartbeatMs: 5_000, syncIntervalMs: 2 * syncIntervalMs, gossip: "geo" };
  if (small) return { heartbeatMs: isBrisk ? 1_000 : 2_000, syncIntervalMs, gossip };
  if (isBrisk) return { heartbeatMs: 5_000, syncIntervalMs: 4 * syncIntervalMs, gossip };
  return { heartbeatMs: 15_000, syncIntervalMs: 10 * syncIntervalMs, gossip: "geo" };
}

/** Three nodes mostly; four or five share regions. */
function drawNodes(rng: Rng, { nodes, regions }: Pick<PlanOptions, "nodes" | "regions">): NodeSpec[] {
  const drawn = [3, 3, 3, 3, 3, 3, 3, 3, 4, 5][rng.below(10)] ?? 3;
  const count = nodes ?? drawn;
  return Array.from({ length: count }, (_, i) => {
    const region = (THREE_REGIONS[i % Math.min(3, regions ?? 3)] as NodeSpec).region;
    const name = i < 3 && (regions ?? 3) === 3 ? region : `${region}${i}`;
    return { name, region, clock: { offsetMs: rng.below(400) - 200, driftPpm: rng.below(200) - 100 } };
  });
}

function drawHabits(rng: Rng): Habits {
  return {
    thinkMs: 150 + rng.below(600),
    timeoutMs: 800 + rng.below(2_000),
    readPercent: 10 + rng.below(40),
    contextPercent: rng.below(80),
    batchPercent: rng.below(20),
    resolvePercent: rng.below(8),
    strayPercent: rng.below(60),
    hasSession: rng.below(3) > 0,
  };
}
