import type { GivenSince, Held, Op, Row, Side } from "../../../crdt/index.ts";
import { boundedIn, compareDots, dotKey, lastSeq, parseDotKey, samePath, VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { callRpc, type Outgoing, type RequestOf } from "../../runtime/transport/rpc.ts";
import type { RowKey } from "../../storage/store.ts";
import type { DiskSpaceMonitor } from "../limits/disk-space.ts";
import type { Peers } from "../peers/peers.ts";
import { SyncBarrier } from "../peers/sync-barrier.ts";
import { SHARE } from "../sync/messages.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { WriteRequest } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { isTransient } from "../types/transient-errors.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Accepted } from "../write/jobs.ts";
import type { Pipeline } from "../write/pipeline.ts";
import type { ShareDemand } from "./share-demand.ts";
import type { Counter } from "./share-handoff.ts";
import { sumOf, waitingIn } from "./share-shortage.ts";

// Both sides of a transfer between two nodes: one node requests a part of a bounded counter, and the other gives it.

/** How long a write waits for other nodes' shares. Longer: more writes succeed on slow links; shorter: refused clients know sooner. */
export const FIND_MS = 2_000;
const RPC_TIMEOUT_MS = 1_000;
/** How long to wait for the requesting node's share to arrive here. Its push is in flight. */
export const KNOWN_MS = 500;
const POLL_MS = 50;
const DIALS_UNTIL_DOWN = 2;

export interface ShareExchangeOptions {
  readonly env: Env;
  readonly owners: ReplicaSet;
  readonly pipeline: Pipeline;
  readonly waiting: VectorWaiters;
  readonly room: DiskSpaceMonitor;
  readonly peers: Pick<Peers, "outgoing" | "showed" | "peerListener">;
}

export class ShareExchange {
  readonly #options: ShareExchangeOptions;
  readonly #demand: ShareDemand;
  readonly #isLeaving: () => boolean;
  readonly #syncBarrier: SyncBarrier;
  readonly #inFlight = new Map<string, Promise<boolean>>();

  constructor(options: ShareExchangeOptions, demand: ShareDemand, isLeaving: () => boolean) {
    this.#options = options;
    this.#demand = demand;
    this.#isLeaving = isLeaving;
    this.#syncBarrier = new SyncBarrier(options);
    options.peers.peerListener.rpc.handle(SHARE, (request) => this.#give(request));
  }

  /** The number of requests that wait for other nodes. */
  get inFlight(): number {
    return this.#inFlight.size;
  }

  /** May this node count in this share now? */
  readonly isOwn = ({ run }: Held): boolean => this.#options.pipeline.runs.mayCountFor(run);

  /** How much this node wants to hold: an even share, so that it can sell in a partition. But a run that hasn't heard from all owners
   *  takes no more than it has needed so far, because each further restart freezes what it holds. */
  target(counter: Counter, held: readonly Held[], side: Side): bigint {
    const { owners, pipeline } = this.#options;
    const all = sumOf(held, side);
    const even = all > 0n ? all / BigInt(Math.max(1, owners.all.length)) : 0n;
    const needed = pipeline.runs.isLevel() ? even : this.#demand.touch(counter)[side];
    return needed < even ? needed : even;
  }

  /** Resolves with true when all owners have received the requests that gave these rights. */
  async confirmRights(counter: Counter, rights: readonly GivenSince[], timeoutMs = RPC_TIMEOUT_MS): Promise<boolean> {
    if (rights.length === 0) return false;
    const requests = rights.map(({ since }) => since);
    return this.#once(`${idOf(counter, "down")} ${requests.map(dotKey)}`, () =>
      this.#syncBarrier.ofAll(this.#options.pipeline.place(counter).partition, requests, timeoutMs),
    );
  }

  /** The rights in this node's shares that some owner has not received yet. */
  unconfirmed(counter: Counter, held: readonly Held[], side: Side): GivenSince[] {
    const rights = waitingIn(held.filter(this.isOwn), side);
    if (rights.length === 0) return rights;
    const { runs } = this.#options.pipeline;
    const { partition } = this.#options.pipeline.place(counter);
    return rights.filter(({ since }) => !runs.hasAllHeard(partition, since));
  }

  /** Concurrent callers with the same id share one request. */
  #once(id: string, request: () => Promise<boolean>): Promise<boolean> {
    const known = this.#inFlight.get(id);
    if (known) return known;
    const pending = request()
      .catch((error: unknown) => {
        if (isTransient(error)) return false;
        throw error;
      })
      .finally(() => this.#inFlight.delete(id));
    this.#inFlight.set(id, pending);
    return pending;
  }

  // ---- requesting

  /** Resolves with true if a transfer arrived, or if the shares of earlier runs may be used now. */
  find(counter: Counter, side: Side, least: bigint, held: readonly Held[]): Promise<boolean> {
    return this.#once(`${idOf(counter, side)} ${least > 0n}`, () => this.requestShares(counter, side, least, held));
  }

  async requestShares(counter: Counter, side: Side, least: bigint, held: readonly Held[]): Promise<boolean> {
    const others = this.givers(held, side);
    if (sumOf(others, side) < least) return false;
    if (await this.#regainEarlierShares(others)) return true;
    const isOpen = (share: Held): boolean => this.isOwn(share) && !share.isClosed;
    const open = held.filter(isOpen);
    const hasShares = others.every(({ id }) => open.some((share) => share.id === id));
    const own = hasShares ? open : (await this.#createShares(counter)).filter(isOpen);
    own.sort((a, b) => compareDots(a.name, b.name)); // a merge never closes the first share
    const wished = this.#isLeaving() ? 0n : this.target(counter, held, side);
    const body = { ...counter, side, least: String(least), wished: String(wished) };
    const untilMs = this.#options.env.clock.monotonicMs() + FIND_MS;
    others.sort((a, b) => Number((b[side] ?? 0n) - (a[side] ?? 0n)));
    for (const { node, id } of new Map(others.map((share) => [`${share.node} ${share.id}`, share])).values()) {
      if (this.#options.env.clock.monotonicMs() >= untilMs) return false;
      const peer = this.#options.peers.outgoing.find((candidate) => candidate.node === node);
      const to = own.find((share) => share.id === id)?.name;
      if (to && peer?.isUp && (await this.#requestFrom(peer, counter, { ...body, to: dotKey(to) }))) return true;
    }
    return false;
  }

  givers(held: readonly Held[], side: Side): Held[] {
    return held.filter((share) => (share[side] ?? 0n) > 0n && !this.isOwn(share));
  }

  /** After a start, waits briefly until the peers have confirmed that this node has lost no writes of its earlier runs. */
  async #regainEarlierShares(held: readonly Held[]): Promise<boolean> {
    const { pipeline, peers, env } = this.#options;
    const own = held.filter(({ run }) => pipeline.runs.isOwn(run));
    if (own.length === 0 || pipeline.runs.isLevel()) return false;
    const untilMs = env.clock.monotonicMs() + RPC_TIMEOUT_MS;
    const mayCome = (): boolean =>
      env.clock.monotonicMs() < untilMs &&
      peers.outgoing.every(({ shownAtStart, failedDials }) => shownAtStart !== null || failedDials < DIALS_UNTIL_DOWN);
    while (!pipeline.runs.isLevel() && mayCome()) await sleep(env.timers, POLL_MS);
    return own.some(this.isOwn);
  }

  /** Creates a share for this node, so that other nodes can give to it. Resolves with all shares. */
  async #createShares(counter: Counter): Promise<readonly Held[]> {
    const [result] = await this.#options.pipeline.write([
      transferRequest(counter, { path: counter.path, slot: { op: "hold" } }),
    ]);
    return !result || result instanceof Error ? [] : heldAt(result.row, counter.path);
  }

  async #requestFrom(peer: OutboundPeer, counter: Counter, body: Outgoing<RequestOf<typeof SHARE>>): Promise<boolean> {
    try {
      const given = await callRpc(peer, SHARE, body, RPC_TIMEOUT_MS);
      if (!given) return false;
      const { actor, seq } = parseDotKey(given.dot);
      const { partition } = this.#options.pipeline.place(counter);
      const seen = [{ partition, vector: new VersionVector([[actor, seq]]) }];
      return (await this.#options.waiting.wait(seen, RPC_TIMEOUT_MS)).length === 0;
    } catch (error) {
      if (error instanceof LinkError || error instanceof InputError) return false; // the next one may have some
      throw error;
    }
  }

  // ---- giving

  async #give({
    bucket,
    key,
    path,
    to,
    side,
    least,
    wished,
  }: RequestOf<typeof SHARE>): Promise<{ dot: string } | null> {
    this.#options.owners.mustServe();
    const { actor, seq } = parseDotKey(to);
    const { partition } = this.#options.pipeline.place({ bucket, key });
    await this.#options.waiting.wait([{ partition, vector: new VersionVector([[actor, seq]]) }], KNOWN_MS);
    const counter = { bucket, key, path };
    const give = async (isLast: boolean): Promise<Accepted | null> => {
      const amounts = { least: BigInt(least), wished: BigInt(wished) };
      const slot = { op: "give", to: { actor, seq }, side, ...amounts, isLast } as const;
      const request = transferRequest(counter, { path, slot });
      this.#options.room.admit(request);
      const [result] = await this.#options.pipeline.write([request]);
      return result && !(result instanceof Error) ? result : null;
    };
    let given = await give(false);
    const rights = given && !given.entry ? this.unconfirmed(counter, heldAt(given.row, path), side) : [];
    if (rights.length > 0) {
      const isFree = await this.confirmRights(counter, rights, KNOWN_MS);
      if (isFree || this.#isLeaving()) given = await give(!isFree);
    }
    const entry = given?.entry;
    return entry && "adds" in entry ? { dot: dotKey({ actor: entry.actor, seq: lastSeq(entry) }) } : null;
  }
}

export function idOf({ bucket, key, path }: Counter, side: Side): string {
  return JSON.stringify([bucket, key, path, side]);
}

export function heldAt(row: Row, path: readonly string[]): readonly Held[] {
  return boundedIn(row).find((counter) => samePath(counter.path, path))?.held ?? [];
}

function transferRequest({ bucket, key }: RowKey, op: Op): WriteRequest {
  return { bucket, key, ops: [op], seen: "blind", author: "starling", reason: "nodes share a counter's bounds" };
}
