import { InputError, InternalError } from "../../kernel/assert.ts";
import type { Rng } from "../../kernel/rng.ts";
import { sleep } from "../async/sleep.ts";
import {
  type Address,
  type Env,
  formatAddress,
  type Network,
  type Stream,
  type StreamUse,
  type Timers,
} from "./env.ts";
import { ShapedStream, type Shaper } from "./shaped-stream.ts";

// Fault injection for real networks, as a decorator of the Env.

/** Rules for what this node's network lets through. Pairs of regions have no direction. Only pairs with our own region matter here. */
export interface NetworkRules {
  /** Nothing passes between these regions, in either direction. */
  readonly cut: readonly (readonly [string, string])[];
  /** By pair, such as "eu-us": how much later our data arrives in that region. This delays one direction only. */
  readonly delayMs: Readonly<Record<string, number>>;
  /** By pair, such as "eu-us": the share of our datagrams that is lost. A plain number applies to all pairs. */
  readonly lossPercent: Readonly<Record<string, number>> | number;
}

export interface ShapedNetwork {
  readonly network: Network;
  /** Replaces all rules at once. Throws InputError "bad-network-rules" and changes nothing if a rule is wrong. */
  apply(rules: NetworkRules): void;
  rules(): NetworkRules;
  /** Sets the region of an accepted stream's peer, once the peer has identified itself. */
  attribute(stream: Stream, region: string): void;
}

export interface ShapingParts {
  /** The region of this node. */
  readonly self: string;
  readonly timers: Timers;
  readonly rng: Rng;
  /** Returns the region of an address, if it is known. The result is not cached. Rules don't apply to unknown regions. */
  readonly regionOf: (address: Address) => string | undefined;
}

const DELAY_MS_MAX = 60_000;
/** The most datagrams that can be delayed at once. Further datagrams are dropped, as in any full queue. */
const DELAYED_DATAGRAMS_MAX = 10_000;

/** Shapes the network of a node's Env. @param self the node's region */
export function shapeEnv(env: Env, self: string, regionOf: ShapingParts["regionOf"]): ShapedNetwork {
  return shapeNetwork(env.network, { self, timers: env.timers, rng: env.rng.fork(), regionOf });
}

/** Wraps a network so that rules can partition it, delay data and drop datagrams. Dev mode uses this to show network partitions on one
 *  machine. HTTP from clients passes unchanged. As in real life, a partition is silent: connecting times out, and streams buffer their
 *  bytes (shaped-stream.ts) until the partition heals. */
export function shapeNetwork(network: Network, parts: ShapingParts): ShapedNetwork {
  const rulebook = new Rulebook(parts);
  return {
    network: {
      bindDatagrams: (local, onPacket) => bindShaped(network, parts, rulebook, local, onPacket),
      connect: (to, timeoutMs, use) => connectShaped({ network, parts, rulebook }, to, timeoutMs, use),
      listen: (local, onStream, use) =>
        network.listen(local, (stream) => onStream(rulebook.shape(stream, () => undefined)), use),
      serveHttp: (...args) => network.serveHttp(...args),
      resolve: (name, limits) => network.resolve(name, limits),
      resolveServices: (name, limits) => network.resolveServices(name, limits),
      httpGet: (request) => network.httpGet(request),
    },
    apply: (rules) => rulebook.apply(rules),
    rules: () => rulebook.rules,
    attribute(stream, region) {
      if (!(stream instanceof ShapedStream)) throw new InternalError("only streams of this network can be attributed");
      stream.attribute(region);
    },
  };
}

/** The current rules as seen from our own region, and the streams to notify when the rules change. */
class Rulebook implements Shaper {
  readonly timers: Timers;
  readonly #self: string;
  readonly #streams = new Set<ShapedStream>();
  #rules: NetworkRules = { cut: [], delayMs: {}, lossPercent: 0 };
  #cutRegions = new Set<string>();
  #delays = new Map<string, number>();
  #losses = new Map<string, number>();

  constructor(parts: ShapingParts) {
    this.timers = parts.timers;
    this.#self = parts.self;
  }

  get rules(): NetworkRules {
    return this.#rules;
  }

  apply(rules: NetworkRules): void {
    checkRules(rules);
    const self = this.#self;
    this.#rules = rules;
    this.#cutRegions = new Set(rules.cut.flatMap(([a, b]) => (a === self ? [b] : b === self ? [a] : [])));
    this.#delays = new Map(Object.entries(rules.delayMs));
    this.#losses = new Map(typeof rules.lossPercent === "number" ? [] : Object.entries(rules.lossPercent));
    // Iterate over a copy: a stream that can't continue closes, which removes it from the set.
    for (const stream of [...this.#streams]) stream.rulesChanged();
  }

  isCut(region: string | undefined): boolean {
    return region !== undefined && this.#cutRegions.has(region);
  }

  delayMs(region: string | undefined): number {
    return this.#ofPair(this.#delays, region);
  }

  lossPercent(region: string | undefined): number {
    const { lossPercent } = this.#rules;
    return typeof lossPercent === "number" ? lossPercent : this.#ofPair(this.#losses, region);
  }

  #ofPair(values: Map<string, number>, region: string | undefined): number {
    if (values.size === 0 || region === undefined) return 0;
    return values.get(`${this.#self}-${region}`) ?? values.get(`${region}-${this.#self}`) ?? 0;
  }

  shape(stream: Stream, region: () => string | undefined): ShapedStream {
    const shaped = new ShapedStream(stream, region, this);
    this.#streams.add(shaped);
    return shaped;
  }

  forget(stream: ShapedStream): void {
    this.#streams.delete(stream);
  }
}

interface Shaping {
  readonly network: Network;
  readonly parts: ShapingParts;
  readonly rulebook: Rulebook;
}

async function connectShaped(
  { network, parts, rulebook }: Shaping,
  to: Address,
  timeoutMs: number,
  use: StreamUse | undefined,
): Promise<Stream> {
  const { regionOf, timers } = parts;
  const roundTripMs = Math.min(timeoutMs, 2 * rulebook.delayMs(regionOf(to)));
  if (roundTripMs > 0) await sleep(timers, roundTripMs);
  const leftMs = timeoutMs - roundTripMs;
  if (leftMs > 0 && !rulebook.isCut(regionOf(to))) {
    return rulebook.shape(await network.connect(to, leftMs, use), () => regionOf(to));
  }
  await sleep(timers, leftMs);
  throw new Error(`cannot connect to ${formatAddress(to)}: no answer within ${Math.round(timeoutMs)} ms`);
}

async function bindShaped(
  network: Network,
  { regionOf, timers, rng }: ShapingParts,
  rulebook: Rulebook,
  local: Address,
  onPacket: (bytes: Uint8Array, from: Address) => void,
): ReturnType<Network["bindDatagrams"]> {
  const socket = await network.bindDatagrams(local, (bytes, from) => {
    if (!rulebook.isCut(regionOf(from))) onPacket(bytes, from);
  });
  let delayed = 0;
  const send = (to: Address, bytes: Uint8Array): void => {
    const region = regionOf(to);
    const lossPercent = rulebook.lossPercent(region);
    if (rulebook.isCut(region) || (lossPercent > 0 && rng.unit() * 100 < lossPercent)) return;
    const waitMs = rulebook.delayMs(region);
    if (waitMs === 0) {
      socket.send(to, bytes);
      return;
    }
    if (delayed === DELAYED_DATAGRAMS_MAX) return;
    delayed++;
    timers.after(waitMs, () => {
      delayed--;
      if (!rulebook.isCut(region)) socket.send(to, bytes);
    });
  };
  return {
    local: socket.local,
    receiveBufferBytes: socket.receiveBufferBytes,
    send,
    close: () => socket.close(),
    ...(socket.traffic && { traffic: socket.traffic.bind(socket) }),
  };
}

function checkRules(rules: NetworkRules): void {
  for (const [pair, ms] of Object.entries(rules.delayMs)) checkNumber(`delayMs of ${pair}`, ms, DELAY_MS_MAX);
  const { lossPercent } = rules;
  const losses = typeof lossPercent === "number" ? { "all pairs": lossPercent } : lossPercent;
  for (const [pair, percent] of Object.entries(losses)) checkNumber(`lossPercent of ${pair}`, percent, 100);
}

function checkNumber(name: string, value: number, max: number): void {
  if (!(value >= 0 && value <= max)) {
    throw new InputError("bad-network-rules", `${name} is ${value}; give a number from 0 to ${max}`);
  }
}
