import type { Batch, Publication, Receipt } from "./calls.ts";

// Decides which messages go to which node, by which route, and when they are given up. It has no clock and does no I/O.
//
// The messages are numbered in one queue, in which each destination has a position. A destination has one batch in flight. If its
// receipt is overdue, the batch is repeated by the other route, and the receiver skips the numbers that it has passed.
//
// A receiver forgets those numbers when it restarts, and a batch can wait in a socket for long. So each batch has a lease, which
// names the receiver's run and a time on the receiver's own clock. The first contact is an empty batch, whose receipt tells both.

/** A message is dropped for a destination that has accepted nothing for this time since the message was published. */
export const GIVE_UP_MS = 5_000;
/** A batch has at least this time for its way, even if its first message is about to be dropped. */
export const TRANSIT_MS = 2_000;
/** After this time without a response, the other route is tried too. */
export const HEDGE_MS = 1_000;
/** The pause of a route after a failure, and between two questions to a node that has no Redis port. */
const FAILED_PAUSE_MS = 250;
const NO_PORT_PAUSE_MS = 1_000;
/** A batch ends with the message that reaches this size. More: faster over long distances; less: less delay for other traffic. */
export const BATCH_BYTES: number = 2 ** 18;
/** What a message takes in memory besides its strings. */
const ENTRY_BYTES = 160;
/** The queue's limit is this part of what Redis may take of the node's account, up to a maximum. */
export const QUEUE: { readonly share: number; readonly bytesMax: number } = { share: 1 / 8, bytesMax: 32 * 2 ** 20 };
/** Publishers wait while a reachable destination is behind by this part of the queue's limit. */
export const BACKLOG_SHARE = 1 / 8;

export type Route = "direct" | "detour";

export interface Peer {
  readonly node: string;
  /** In the order of preference. */
  readonly routes: readonly Route[];
  /** True if this node has no link to the peer, and gossip doesn't report it as alive. */
  readonly seemsDown: boolean;
}

export interface Attempt {
  readonly node: string;
  readonly route: Route;
  readonly atMs: number;
  /** The number of the next message to be published, when the attempt began. */
  readonly end: number;
  readonly batch: Pick<Batch, "first" | "lease"> & { readonly publications: readonly Publication[] };
}

interface Entry {
  readonly publication: Publication;
  readonly atMs: number;
  /** The size of all earlier messages. */
  readonly offset: number;
}

class Destination {
  /** The first message that is neither accepted nor dropped, and the first that was never sent. */
  next: number;
  unsent = 0;
  /** The receiver's run, and when that run began on this node's clock, or a little later. */
  run: { readonly id: number; readonly startedMs: number } | null = null;
  hasPort = true;
  acceptedMs = Number.NEGATIVE_INFINITY;
  /** The attempt whose receipt is expected. */
  awaited: Attempt | null = null;
  /** When each route is free again. A route has one attempt at a time, so that repeats don't pile up on a slow link. */
  readonly freeAtMs: Record<Route, number> = { direct: Number.NEGATIVE_INFINITY, detour: Number.NEGATIVE_INFINITY };
  /** The routes that have failed since the last response. */
  readonly failed = new Set<Route>();

  constructor(next: number) {
    this.next = next;
  }
}

export class Outbox {
  readonly #bytesMax: number;
  readonly #onDropped: (count: number) => void;
  readonly #entries = new Map<number, Entry>();
  #destinations = new Map<string, Destination>();
  /** The numbers of the oldest entry, of the first that `poll` has not seen, and of the next one. */
  #first = 0;
  #polled = 0;
  #end = 0;
  #endOffset = 0;
  /** The position of the slowest destination that is reachable. */
  #slowest = 0;

  constructor(bytesMax: number, onDropped: (count: number) => void) {
    this.#bytesMax = bytesMax;
    this.#onDropped = onDropped;
  }

  /** The memory of the messages. */
  get bytes(): number {
    return this.#bytesFrom(this.#first);
  }

  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  /** True if all reachable destinations have all messages. */
  get isSent(): boolean {
    return this.#slowest === this.#end;
  }

  /** True while publishers must wait. */
  get isFull(): boolean {
    return this.#bytesFrom(this.#slowest) >= BACKLOG_SHARE * this.#bytesMax;
  }

  add(publication: Publication, nowMs: number): void {
    this.#entries.set(this.#end++, { publication, atMs: nowMs, offset: this.#endOffset });
    this.#endOffset += ENTRY_BYTES + publication[1].length + publication[2].length;
    while (this.bytes > this.#bytesMax) this.#entries.delete(this.#first++);
  }

  /** Returns what to send now. To be called after `add` and `settle`, and regularly until the outbox is empty. */
  poll(peers: readonly Peer[], nowMs: number): Attempt[] {
    const [known, attempts] = [this.#destinations, [] as Attempt[]];
    let oldest = this.#end;
    this.#destinations = new Map();
    this.#slowest = this.#end;
    for (const peer of peers) {
      const to = known.get(peer.node) ?? new Destination(this.#polled);
      this.#destinations.set(peer.node, to);
      this.#expire(to, nowMs);
      const attempt = this.#attempt(peer, to, nowMs);
      if (attempt) attempts.push(attempt);
      oldest = Math.min(oldest, to.next);
      const isDown = to.failed.size === 2 || (peer.seemsDown && nowMs - to.acceptedMs > HEDGE_MS);
      if (to.hasPort && !isDown) this.#slowest = Math.min(this.#slowest, to.next);
    }
    while (this.#first < oldest) this.#entries.delete(this.#first++);
    this.#polled = this.#end;
    return attempts;
  }

  /** Takes the outcome of an attempt. Null is the response of a node without a Redis port. */
  settle(attempt: Attempt, outcome: Receipt | null | "failed", nowMs: number): void {
    const { node, route, batch } = attempt;
    const to = this.#destinations.get(node);
    if (!to) return;
    this.#expire(to, nowMs);
    if (to.awaited === attempt) to.awaited = null;
    to.freeAtMs[route] = nowMs + (outcome === "failed" ? FAILED_PAUSE_MS : 0);
    if (outcome === "failed") return void to.failed.add(route);
    to.failed.clear();
    to.hasPort = outcome !== null;
    if (outcome === null) {
      // The node may restart with a port at any time, so later messages wait for the next question.
      to.next = Math.max(to.next, attempt.end);
      to.run = null;
      return;
    }
    const startedMs = nowMs - outcome.uptimeMs;
    // An earlier run may have delivered these messages without a receipt.
    if (outcome.run !== to.run?.id) this.#dropWhile(to, ({ atMs }) => to.next < to.unsent && atMs < startedMs);
    to.run = { id: outcome.run, startedMs };
    if (!outcome.isAccepted) return;
    to.next = Math.max(to.next, batch.first + batch.publications.length);
    to.acceptedMs = nowMs;
    if (to.awaited && to.awaited.batch.first < to.next) to.awaited = null;
  }

  #attempt({ node, routes }: Peer, to: Destination, nowMs: number): Attempt | null {
    const oldest = this.#entries.get(to.next);
    const route = routes.find((each) => to.freeAtMs[each] <= nowMs);
    if (!oldest || !route || (to.awaited && nowMs - to.awaited.atMs < HEDGE_MS)) return null;
    if (!to.hasPort && nowMs - oldest.atMs < NO_PORT_PAUSE_MS) return null;
    const publications: Publication[] = [];
    for (let at = to.next; to.run; at++) {
      const entry = this.#entries.get(at);
      if (!entry || entry.offset - oldest.offset >= BATCH_BYTES) break;
      publications.push(entry.publication);
      to.unsent = Math.max(to.unsent, at + 1);
    }
    const untilMs = Math.max(expiryOf(oldest, to), nowMs + TRANSIT_MS);
    const lease = to.run && { run: to.run.id, untilMs: untilMs - to.run.startedMs };
    to.freeAtMs[route] = Number.POSITIVE_INFINITY;
    to.awaited = { node, route, atMs: nowMs, end: this.#end, batch: { first: to.next, publications, lease } };
    return to.awaited;
  }

  #expire(to: Destination, nowMs: number): void {
    this.#dropWhile(to, () => false);
    if (this.#dropWhile(to, (entry) => expiryOf(entry, to) <= nowMs) > 0) to.failed.add("direct").add("detour");
  }

  /** Also drops the messages for which the queue had no room. Returns the number of dropped messages. */
  #dropWhile(to: Destination, isDropped: (entry: Entry) => boolean): number {
    const from = to.next;
    to.next = Math.max(to.next, this.#first);
    while (to.next < this.#end && isDropped(this.#entries.get(to.next) as Entry)) to.next += 1;
    if (to.hasPort) this.#onDropped(to.next - from);
    return to.next - from;
  }

  #bytesFrom(number: number): number {
    return this.#endOffset - (this.#entries.get(Math.max(number, this.#first))?.offset ?? this.#endOffset);
  }
}

function expiryOf({ atMs }: Entry, { acceptedMs }: Destination): number {
  return Math.max(atMs, acceptedMs) + GIVE_UP_MS;
}
