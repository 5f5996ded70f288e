// Draws the mix of each round from the seed. The mixes depend on nothing else, but the timing of real processes varies.

import { type Rng, seededRng, shuffle } from "../../../src/kernel/rng.ts";
import { type BackgroundLoad, type ClientLoad, CONNECTIONS_MAX } from "./load.ts";
import { BACKGROUND_LOADS, CLIENT_LOADS } from "./loads/all.ts";
import { NODE_NAMES } from "./nodes.ts";
import { PACES, type Pace } from "./pace.ts";
import { formatBytes } from "./values.ts";

export interface PlanOptions {
  readonly seed: number;
  /** The memory limit of each node, in MiB. */
  readonly profile: 256 | 512;
  /** The names of the loads to draw from. The default is all loads of the profile. */
  readonly loads?: readonly string[] | undefined;
  /** These two lower what was drawn, and leave the mixes as they are. */
  readonly valueBytesMax?: number | undefined;
  readonly clientsMax?: number | undefined;
}

export interface Draw<Load> {
  readonly name: string;
  readonly load: Load;
  readonly bytes: number;
  readonly isInHome: boolean;
  readonly seed: number;
}

export interface ClientDraw extends Draw<ClientLoad> {
  readonly clients: Readonly<Record<Pace, number>>;
  /** The index of the node of all clients, or null if they are spread over the nodes. */
  readonly node: number | null;
}

export interface Mix {
  /** From 1. */
  readonly round: number;
  readonly ofClients: readonly ClientDraw[];
  readonly inBackground: readonly Draw<BackgroundLoad>[];
  /** The index of the node that may be restarted. */
  readonly restartable: number;
}

/** The parts of a load's clients that are slow, and that are stalled. */
const LAGGING_SHARES = [
  [0, 0],
  [1, 0],
  [0, 1],
  [1 / 3, 1 / 3],
] as const;
const FAST_MIN = 2;

export function loadsOf(profile: PlanOptions["profile"]): string[] {
  const all = Object.entries({ ...CLIENT_LOADS, ...BACKGROUND_LOADS });
  return all.filter(([, { needs512 }]) => profile === 512 || !needs512).map(([name]) => name);
}

export function* mixesOf(options: PlanOptions): Generator<Mix, never> {
  const { seed, profile, loads = loadsOf(profile), valueBytesMax = Number.POSITIVE_INFINITY } = options;
  const rng = seededRng(seed);
  const [ofClients, inBackground] = [new Deck(CLIENT_LOADS, loads, rng), new Deck(BACKGROUND_LOADS, loads, rng)];
  const draw = <Load extends ClientLoad | BackgroundLoad>([name, load]: readonly [string, Load]): Draw<Load> => ({
    name,
    load,
    bytes: Math.min(valueBytesMax, drawBytes(rng, load.bytesMax)),
    isInHome: rng.below(4) === 0 && load.mayBeInHome === true,
    seed: rng.u32(),
  });
  for (let round = 1; ; round++) {
    // Loads that choose one node choose the same one, so that their needs add up.
    const [focus, restartable] = [rng.below(NODE_NAMES.length), rng.below(NODE_NAMES.length)];
    const wanted = ofClients
      .deal(2 + rng.below(4))
      .map((card) => ({ ...draw(card), count: drawCount(rng, card[1].clientsMax) }));
    const connectionsAt = (port: ClientLoad["port"]): number =>
      wanted.reduce((sum, { load, count }) => sum + (load.port === port ? count * (load.connections ?? 1) : 0), 0);
    yield {
      round,
      restartable,
      ofClients: wanted.map(({ count, ...drawn }) => {
        const allowed = Math.floor(count * Math.min(1, CONNECTIONS_MAX / connectionsAt(drawn.load.port)));
        const clients = drawPaces(rng, Math.min(allowed, options.clientsMax ?? allowed));
        return { ...drawn, clients, node: rng.below(3) === 0 ? null : focus };
      }),
      inBackground: inBackground.deal(1 + rng.below(3), (a, b) => !(a.restarts && b.restarts)).map(draw),
    };
  }
}

/** Deals each load once before it deals any again, so that a few rounds have all of them. */
class Deck<Load> {
  readonly #all: readonly (readonly [string, Load])[];
  readonly #rng: Rng;
  #left: (readonly [string, Load])[] = [];

  constructor(loads: Readonly<Record<string, Load>>, names: readonly string[], rng: Rng) {
    this.#all = Object.entries(loads).filter(([name]) => names.includes(name));
    this.#rng = rng;
  }

  /** Up to `count` different loads. */
  deal(count: number, goTogether: (a: Load, b: Load) => boolean = () => true): (readonly [string, Load])[] {
    if (this.#left.length < count) this.#left.push(...shuffle([...this.#all], this.#rng));
    const hand: (readonly [string, Load])[] = [];
    this.#left = this.#left.filter((card) => {
      const fits = hand.length < count && hand.every((held) => held !== card && goTogether(held[1], card[1]));
      if (fits) hand.push(card);
      return !fits;
    });
    return hand;
  }
}

/** Each order of magnitude is equally likely. */
const between = (rng: Rng, min: number, max: number): number => Math.round(min * (max / min) ** rng.unit());

/** Mostly large values, because they are what ends a node. */
function drawBytes(rng: Rng, max: number): number {
  const choice = rng.below(10);
  if (choice < 3) return max;
  if (choice < 7) return between(rng, max / 64, max);
  return choice < 9 ? between(rng, 1, max) : 1;
}

function drawCount(rng: Rng, max: number): number {
  return rng.below(4) === 0 ? max : between(rng, 4, max);
}

function drawPaces(rng: Rng, count: number): Record<Pace, number> {
  const others = Math.max(0, count - FAST_MIN);
  const [slow = 0, stalled = 0] =
    LAGGING_SHARES[rng.below(LAGGING_SHARES.length)]?.map((share) => Math.floor(share * others)) ?? [];
  return { fast: FAST_MIN + others - slow - stalled, slow, stalled };
}

/** One line for each load. */
export function describeMix({ ofClients, inBackground, restartable }: Mix): string[] {
  const start = ({ name, bytes, isInHome }: Draw<unknown>): string =>
    `${name}: values of ${formatBytes(bytes)}${isInHome ? " in a home" : ""}`;
  return [
    ...ofClients.map((draw) => {
      const clients = PACES.filter((pace) => draw.clients[pace] > 0).map((pace) => `${draw.clients[pace]} ${pace}`);
      return `${start(draw)}; ${clients.join(", ")} at ${draw.node === null ? "all nodes" : NODE_NAMES[draw.node]}`;
    }),
    ...inBackground.map((draw) => start(draw) + (draw.load.restarts ? `; of ${NODE_NAMES[restartable]}` : "")),
  ];
}
