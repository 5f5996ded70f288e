import type { GivenSince, Held, Op, Row, Side } from "../../../crdt/index.ts";
import { boundedIn, compareDots, dotKey, lastSeq, parseDotKey, samePath, VersionVector } from "../../../crdt/index.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { withTimeout } from "../../runtime/async/timeout.ts";
import type { Env } from "../../runtime/env/env.ts";
import { LinkError, RemoteError } from "../../runtime/transport/link.ts";
import { callRpc, type Outgoing, type RequestOf } from "../../runtime/transport/rpc.ts";
import type { RowKey } from "../../storage/store.ts";
import type { ExpiryFilter } from "../expiry/expiry-filter.ts";
import type { DiskSpaceMonitor } from "../limits/disk-space.ts";
import type { Peers } from "../peers/peers.ts";
import { SyncBarrier } from "../peers/sync-barrier.ts";
import { SHARE } from "../sync/messages.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { ClientWrite } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Accepted } from "../write/jobs.ts";
import type { Pipeline } from "../write/pipeline.ts";
import type { ShareDemand } from "./share-demand.ts";
import type { Counter } from "./share-handoff.ts";
import { sumOf, waitingIn } from "./share-shortage.ts";
import { StockOpener } from "./stock-opener.ts";

// Both sides of a transfer between two nodes: one node requests a part of a bounded counter, and the other gives it.

/** How long a write waits for other nodes' shares. Longer: more writes succeed on slow links; shorter: refused clients
 *  know sooner. */
export const FIND_MS = 2_000;
const RPC_TIMEOUT_MS = 1_000;
/** How long to wait for the requesting node's share to arrive here. Its push is in flight. */
export const KNOWN_MS = 500;
const POLL_MS = 50;
const DIALS_UNTIL_DOWN = 2;

/** How a request for rights has ended.
 *  - `received`: this node has more rights now.
 *  - `pending`: a retry may succeed. A transfer is on its way, or a node that holds rights has not decided on the
 *    request yet.
 *  - `refused`: each node that holds rights has declined, or is unreachable. */
export type Outcome = "received" | "pending" | "refused";

export interface ShareExchangeOptions {
  readonly env: Env;
  readonly owners: ReplicaSet;
  readonly pipeline: Pipeline;
  readonly expiryFilter: Pick<ExpiryFilter, "show">;
  readonly waiting: VectorWaiters;
  readonly room: DiskSpaceMonitor;
  readonly peers: Pick<Peers, "outgoing" | "showed" | "countsIn" | "peerListener">;
}

export class ShareExchange {
  readonly #options: ShareExchangeOptions;
  readonly #demand: ShareDemand;
  readonly #isLeaving: () => boolean;
  readonly #syncBarrier: SyncBarrier;
  readonly opener: StockOpener;
  readonly #inFlight = new Map<string, Promise<Outcome>>();
  /** False until this node has reached its peers after a start. Before that, a peer without a link may still be
   *  reachable. */
  isReady: () => boolean = () => true;

  constructor(options: ShareExchangeOptions, demand: ShareDemand, isLeaving: () => boolean) {
    this.#options = options;
    this.#demand = demand;
    this.#isLeaving = isLeaving;
    this.#syncBarrier = new SyncBarrier(options);
    this.opener = new StockOpener(options);
    options.peers.peerListener.rpc.handle(SHARE, (request) => this.#give(request));
  }

  /** The number of requests that wait for other nodes. */
  get inFlight(): number {
    return this.#inFlight.size;
  }

  /** May this node count in this share now? */
  readonly isOwn = ({ run }: Held): boolean => this.#options.pipeline.runs.mayCountFor(run);

  /** How much this node asks for beyond what a write lacks: its target, if it holds less than half of that. */
  wished(counter: Counter, held: readonly Held[], side: Side): bigint {
    const target = this.target(counter, held, side);
    return 2n * sumOf(held.filter(this.isOwn), side) < target ? target : 0n;
  }

  /** How much this node wants to hold: an even share, so that it can sell in a partition. But a run that hasn't heard
   *  from all owners takes no more than it has needed so far, because each further restart freezes what it holds. */
  target(counter: Counter, held: readonly Held[], side: Side): bigint {
    const { owners, pipeline } = this.#options;
    const all = sumOf(held, side);
    const even = all > 0n ? all / BigInt(Math.max(1, owners.all.length)) : 0n;
    const needed = pipeline.runs.isCaughtUp() ? even : this.#demand.touch(counter)[side];
    return needed < even ? needed : even;
  }

  /** Waits until all owners have received the requests that gave these rights. */
  async confirmRights(counter: Counter, rights: readonly GivenSince[], timeoutMs = RPC_TIMEOUT_MS): Promise<Outcome> {
    if (rights.length === 0) return "refused";
    const requests = rights.map(({ since }) => since);
    const { partition } = this.#options.pipeline.place(counter);
    return this.#once(`${idOf(counter, "down")} ${requests.map(dotKey)}`, async () =>
      (await this.#syncBarrier.ofAll(partition, requests, timeoutMs)) ? "received" : "refused",
    );
  }

  /** The rights in this node's shares that some owner has not received yet. */
  unconfirmed(counter: Counter, held: readonly Held[], side: Side): GivenSince[] {
    const rights = waitingIn(held.filter(this.isOwn), side);
    if (rights.length === 0) return rights;
    const { pipeline } = this.#options;
    const { partition } = pipeline.place(counter);
    return rights.filter(({ since }) => !pipeline.stability.isStableAmongOwners(partition, since));
  }

  /** Concurrent callers with the same id share one request. */
  #once(id: string, request: () => Promise<Outcome>): Promise<Outcome> {
    const known = this.#inFlight.get(id);
    if (known) return known;
    const outcome = request()
      .catch((error: unknown): Outcome => ignoreTransient(error) ?? "pending")
      .finally(() => this.#inFlight.delete(id));
    this.#inFlight.set(id, outcome);
    return outcome;
  }

  // ---- requesting

  /** Like `requestShares`, but concurrent callers share one request. So a caller may receive less than `least`. */
  find(counter: Counter, side: Side, least: bigint, held: readonly Held[]): Promise<Outcome> {
    return this.#once(`${idOf(counter, side)} ${least > 0n}`, () => this.requestShares(counter, side, least, held));
  }

  /** Asks the nodes that hold rights, the richest first, until a transfer has arrived. */
  async requestShares(counter: Counter, side: Side, least: bigint, held: readonly Held[]): Promise<Outcome> {
    const others = this.givers(held, side);
    if (await this.#regainEarlierShares(others)) return "received";
    const isOpen = (share: Held): boolean => this.isOwn(share) && !share.isClosed;
    const open = held.filter(isOpen);
    const hasShares = others.every(({ id }) => open.some((share) => share.id === id));
    const own = hasShares ? open : (await this.#createShares(counter)).filter(isOpen);
    own.sort((a, b) => compareDots(a.name, b.name)); // a merge never closes the first share
    const wished = this.#isLeaving() ? 0n : this.wished(counter, held, side);
    const body = { ...counter, side, least: String(least), wished: String(wished) };
    const untilMs = this.#options.env.clock.monotonicMs() + FIND_MS;
    others.sort((a, b) => Number((b[side] ?? 0n) - (a[side] ?? 0n)));
    let isPending = false;
    for (const { node, id } of new Map(others.map((share) => [`${share.node} ${share.id}`, share])).values()) {
      const peer = this.#options.peers.outgoing.find((candidate) => candidate.node === node);
      const to = own.find((share) => share.id === id)?.name;
      if (!to || !peer?.isUp) {
        isPending ||= !this.isReady();
        continue;
      }
      if (this.#options.env.clock.monotonicMs() >= untilMs) return "pending";
      const outcome = await this.#requestFrom(peer, counter, { ...body, to: dotKey(to) });
      if (outcome === "received") return outcome;
      isPending ||= outcome === "pending";
    }
    return isPending ? "pending" : "refused";
  }

  givers(held: readonly Held[], side: Side): Held[] {
    return held.filter((share) => (share[side] ?? 0n) > 0n && !this.isOwn(share));
  }

  /** After a start, waits briefly until the peers have confirmed that this node has lost no writes of its earlier
   *  runs. */
  async #regainEarlierShares(held: readonly Held[]): Promise<boolean> {
    const { pipeline, peers, env } = this.#options;
    const own = held.filter(({ run }) => pipeline.runs.isOwn(run));
    if (own.length === 0 || pipeline.runs.isCaughtUp()) return false;
    const untilMs = env.clock.monotonicMs() + RPC_TIMEOUT_MS;
    const mayCome = (): boolean =>
      env.clock.monotonicMs() < untilMs &&
      peers.outgoing.every(({ shownAtStart, failedDials }) => shownAtStart !== null || failedDials < DIALS_UNTIL_DOWN);
    while (!pipeline.runs.isCaughtUp() && mayCome()) await sleep(env.timers, POLL_MS);
    return own.some(this.isOwn);
  }

  /** Creates a share for this node, so that other nodes can give to it. Resolves with all shares. */
  async #createShares(counter: Counter): Promise<readonly Held[]> {
    const { row } = await this.#write(transferRequest(counter, { path: counter.path, slot: { op: "hold" } }));
    return heldAt(row, counter.path);
  }

  async #write(request: ClientWrite): Promise<Accepted> {
    const [result] = await this.#options.pipeline.write([request]);
    if (result instanceof Error) throw result;
    return present(result, "each request has a result");
  }

  async #requestFrom(peer: OutboundPeer, counter: Counter, body: Outgoing<RequestOf<typeof SHARE>>): Promise<Outcome> {
    try {
      const given = await callRpc(peer, SHARE, body, RPC_TIMEOUT_MS);
      if (!given) return "refused";
      const { actor, seq } = parseDotKey(given.dot);
      const { partition } = this.#options.pipeline.place(counter);
      const seen = [{ partition, vector: new VersionVector([[actor, seq]]) }];
      return (await this.#options.waiting.wait(seen, RPC_TIMEOUT_MS)).length === 0 ? "received" : "pending";
    } catch (error) {
      if (error instanceof RemoteError) return "pending";
      // A peer that doesn't respond in time can't be told from a peer behind a network partition.
      if (error instanceof LinkError || error instanceof InputError) return "refused";
      throw error;
    }
  }

  // ---- giving

  /** Resolves with null if this node has nothing to give. Rejects if it can't decide now, as when the receiver's share
   *  hasn't arrived. */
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
    const give = (isLast: boolean): Promise<Accepted> => {
      const amounts = { least: BigInt(least), wished: BigInt(wished) };
      const slot = { op: "give", to: { actor, seq }, side, ...amounts, isLast } as const;
      const request = transferRequest(counter, { path, slot });
      this.#options.room.admit(request);
      return this.#write(request);
    };
    let given = await give(false);
    const isNeeded = !given.entry && BigInt(least) > 0n;
    const unopened = isNeeded && this.opener.dueIn(heldAt(this.#options.expiryFilter.show(given.row).row, path));
    if (unopened) given = await give(!(await this.#openToGive(counter, unopened)));
    const rights = given.entry ? [] : this.unconfirmed(counter, heldAt(given.row, path), side);
    if (rights.length > 0) {
      const isFree = (await this.confirmRights(counter, rights, KNOWN_MS)) === "received";
      if (isFree || this.#isLeaving()) given = await give(!isFree);
    }
    const { entry } = given;
    return entry && "adds" in entry ? { dot: dotKey({ actor: entry.actor, seq: lastSeq(entry) }) } : null;
  }

  /** Opens a new counter from which another node wants to sell. The attempt goes on after this call has rejected, so that
   *  node asks again. Resolves with false if this node is leaving, and has to hand over the unopened share. */
  async #openToGive(counter: Counter, share: Held): Promise<boolean> {
    const attempt = this.opener.open(counter, share, FIND_MS, !this.#isLeaving());
    const isOpen = await withTimeout(this.#options.env.timers, KNOWN_MS, attempt, () => false);
    if (!isOpen && !this.#isLeaving()) throw new Unavailable("catching-up", "the counter is not open yet");
    return isOpen;
  }
}

export function idOf({ bucket, key, path }: Counter, side: Side): string {
  return JSON.stringify([bucket, key, path, side]);
}

export function heldAt(row: Row, path: readonly string[]): readonly Held[] {
  return boundedIn(row).find((counter) => samePath(counter.path, path))?.held ?? [];
}

function transferRequest({ bucket, key }: RowKey, op: Op): ClientWrite {
  return { bucket, key, ops: [op], seen: "blind", author: "starling", reason: "nodes share a counter's bounds" };
}
