import { assert, assertNever, present } from "../../src/kernel/assert.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import { type Endpoint, endpointKey } from "../wire/address.ts";

// Seed discovery as a pure state machine; drivers/seed-finder.ts does its I/O.

/** The most seeds that are passed on. More are useless, because any seed that responds knows all members. The limit also bounds how many
 *  connections a hostile response can cause. */
export const SEEDS_MAX = 64;
/** Pause after the first failure; it doubles from there. Longer: if the registry starts together with the pool, the pool forms
 *  later. Shorter: a registry that is down gets more requests from each node. */
const RETRY_MS_MIN = 1_000;
/** Pause between two requests to a working source, and the longest pause after failures: a broken source gets no more requests than a
 *  working one, and no source is abandoned. Longer: members that moved are found later. Shorter: more load on registries and DNS. */
const REFRESH_MS = 30_000;

export type LookupId = number;
/** Groups of addresses, the best group first. If there are too many addresses, the last are dropped. */
export type Ranked = readonly (readonly Endpoint[])[];

export type DiscoveryEvent =
  /** The first event, sent once. */
  | { readonly kind: "start" }
  /** A source returned these addresses. A response without addresses counts as a failure. */
  | { readonly kind: "found"; readonly ask: LookupId; readonly named: Ranked }
  | { readonly kind: "failed"; readonly ask: LookupId; readonly reason: string }
  | { readonly kind: "timer"; readonly token: number };

export type DiscoveryEffect =
  /** Look up this source, and report the result once, as `found` or `failed` with the same id. */
  | { readonly kind: "ask"; readonly ask: LookupId; readonly source: number }
  | { readonly kind: "set-timer"; readonly token: number; readonly delayMs: number }
  /** The list of seeds has changed to this one. */
  | { readonly kind: "seeds"; readonly seeds: readonly Endpoint[] }
  /** A source returned different addresses than before, or responds again after failures. */
  | { readonly kind: "answered"; readonly source: number; readonly addresses: readonly Endpoint[] }
  /** A source failed, for a different reason than the last time. */
  | { readonly kind: "unanswered"; readonly source: number; readonly reason: string; readonly kept: number };

/** The state of a source. */
export interface SourceView {
  readonly state: "idle" | "asking" | "found" | "failed";
  /** The error since the source's last good response; null if the last request succeeded. */
  readonly lastError: string | null;
  /** The addresses in the source's last good response, kept while the source fails. */
  readonly addresses: readonly Endpoint[];
  /** In the machine's time; null while a request is under way. */
  readonly nextTryMs: number | null;
  readonly answers: number;
  readonly failures: number;
}

interface Source {
  ask: LookupId | null;
  token: number | null;
  nextTryMs: number | null;
  /** Failures in a row. */
  misses: number;
  lastError: string | null;
  addresses: readonly Endpoint[];
  answers: number;
  failures: number;
}

/** Finds the first members by polling DNS and registries, so that a pool recovers from a network partition of any length without
 *  help. Has no clock and no sockets: events go in, effects come out. Late responses and old timers cause no effects. */
export class Discovery {
  readonly #fixed: readonly Endpoint[];
  readonly #sources: readonly Source[];
  readonly #rng: Rng;
  #seedKeys: string;
  #lastId = 0;
  #nowMs = 0;
  #effects: DiscoveryEffect[] = [];

  /** @param fixed seeds that are configured as addresses; the host has them already
   *  @param sources the number of sources to poll; they are numbered from 0 */
  constructor(fixed: readonly Endpoint[], sources: number, rng: Rng) {
    this.#fixed = fixed;
    this.#rng = rng;
    this.#sources = Array.from({ length: sources }, () => ({
      ask: null,
      token: null,
      nextTryMs: null,
      misses: 0,
      lastError: null,
      addresses: [],
      answers: 0,
      failures: 0,
    }));
    this.#seedKeys = keysOf(this.#union());
  }

  step(event: DiscoveryEvent, nowMs: number): DiscoveryEffect[] {
    this.#nowMs = nowMs;
    switch (event.kind) {
      case "start":
        assert(this.#lastId === 0, "start is the first event and comes once");
        for (const source of this.#sources) this.#request(source);
        break;
      case "timer":
        this.#timer(event.token);
        break;
      case "found":
        this.#onFound(event.ask, event.named);
        break;
      case "failed":
        this.#onFailed(event.ask, event.reason);
        break;
      default:
        assertNever(event);
    }
    return this.#effects.splice(0);
  }

  view(source: number): SourceView {
    const { ask, misses, lastError, addresses, nextTryMs, answers, failures } = this.#at(source);
    const state = ask !== null ? "asking" : misses > 0 ? "failed" : answers > 0 ? "found" : "idle";
    return { state, lastError, addresses, nextTryMs, answers, failures };
  }

  #at(source: number): Source {
    return present(this.#sources[source], "sources are known by their numbers");
  }

  #request(source: Source): void {
    this.#lastId += 1;
    source.ask = this.#lastId;
    source.token = null;
    source.nextTryMs = null;
    this.#effects.push({ kind: "ask", ask: source.ask, source: this.#sources.indexOf(source) });
  }

  #timer(token: number): void {
    const source = this.#sources.find((candidate) => candidate.token === token);
    if (source) this.#request(source);
  }

  #onFound(ask: LookupId, named: Ranked): void {
    const source = this.#sources.find((candidate) => candidate.ask === ask);
    if (!source) return;
    const addresses = normalize(named);
    // A registry returns an empty list right after a restart, or when a network partition has cut it off from all members. If we forgot
    // all addresses then, we could never find the members again.
    if (addresses.length === 0) {
      this.#onFailed(ask, "the source returned no addresses");
      return;
    }
    const hasChanged = source.answers === 0 || source.misses > 0 || keysOf(addresses) !== keysOf(source.addresses);
    source.ask = null;
    source.answers += 1;
    source.misses = 0;
    source.lastError = null;
    source.addresses = addresses;
    if (hasChanged) this.#effects.push({ kind: "answered", source: this.#sources.indexOf(source), addresses });
    this.#wait(source, REFRESH_MS);
    this.#emitSeeds();
  }

  #onFailed(ask: LookupId, reason: string): void {
    const source = this.#sources.find((candidate) => candidate.ask === ask);
    if (!source) return;
    const kept = source.addresses.length;
    if (source.lastError !== reason)
      this.#effects.push({ kind: "unanswered", source: this.#sources.indexOf(source), reason, kept });
    source.ask = null;
    source.failures += 1;
    source.lastError = reason;
    this.#wait(source, Math.min(REFRESH_MS, RETRY_MS_MIN * 2 ** Math.min(16, source.misses)));
    source.misses += 1;
  }

  /** Shortens the pause at random by up to a half, so that nodes which were started together soon poll at different times. */
  #wait(source: Source, ms: number): void {
    const delayMs = ms * (0.5 + 0.5 * this.#rng.unit());
    this.#lastId += 1;
    source.token = this.#lastId;
    source.nextTryMs = this.#nowMs + delayMs;
    this.#effects.push({ kind: "set-timer", token: source.token, delayMs });
  }

  #emitSeeds(): void {
    const seeds = this.#union();
    const keys = keysOf(seeds);
    if (keys === this.#seedKeys) return;
    this.#seedKeys = keys;
    this.#effects.push({ kind: "seeds", seeds });
  }

  /** Configured addresses come first, then one address from each source in turn, so that a registry that returns thousands of
   *  addresses doesn't displace the other sources. */
  #union(): readonly Endpoint[] {
    const all = new Map(this.#fixed.map((address) => [endpointKey(address), address]));
    const longest = Math.max(0, ...this.#sources.map(({ addresses }) => addresses.length));
    for (let rank = 0; rank < longest; rank++)
      for (const { addresses } of this.#sources) {
        const address = addresses[rank];
        if (address && !all.has(endpointKey(address))) all.set(endpointKey(address), address);
      }
    return [...all.values()].slice(0, SEEDS_MAX);
  }
}

/** Removes duplicates and keeps at most SEEDS_MAX. The result doesn't depend on the order in the response, because DNS servers
 *  rotate their records. */
function normalize(named: Ranked): readonly Endpoint[] {
  const unique = new Map<string, Endpoint>();
  for (const rank of named)
    for (const address of sorted(rank)) if (unique.size < SEEDS_MAX) unique.set(endpointKey(address), address);
  return sorted([...unique.values()]);
}

function sorted(addresses: readonly Endpoint[]): readonly Endpoint[] {
  return [...addresses].sort((a, b) => (endpointKey(a) < endpointKey(b) ? -1 : 1));
}

function keysOf(addresses: readonly Endpoint[]): string {
  return addresses.map(endpointKey).join("\n");
}
