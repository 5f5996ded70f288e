import type { Dot, GivenSince, Held, Op, Row, Side } from "../../../crdt/index.ts";
import { boundedIn, dotKey, lastSeq, OutOfBounds, parseDotKey, samePath, VersionVector } from "../../../crdt/index.ts";
import { InputError, present } from "../../core/kernel/assert.ts";
import { type NodeId, parseNodeId } from "../../core/kernel/ids.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { callRpc, type Outgoing, type RequestOf } from "../../runtime/transport/rpc.ts";
import type { RowKey, Store, StoreState } from "../../storage/store.ts";
import type { DiskSpaceMonitor } from "../limits/disk-space.ts";
import type { Peers } from "../peers/peers.ts";
import { SyncBarrier } from "../peers/sync-barrier.ts";
import type { RowReader } from "../read/reader.ts";
import { isAuxRow } from "../rows/aux-rows.ts";
import { SHARE, TAKE_SHARE } from "../sync/messages.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { WriteRequest } from "../types/records.ts";
import { RefusedItem } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { NOBODY } from "../types/share-owners.ts";
import { ignoreTransient, isTransient } from "../types/transient-errors.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Accepted } from "../write/jobs.ts";
import type { Pipeline, Published } from "../write/pipeline.ts";
import { mayMissShares, withSeenCounts } from "./moved-shares.ts";
import { OrphanShares } from "./orphan-shares.ts";
import { type Counter, EscrowHandoff, type Passed } from "./share-handoff.ts";

// Escrow transfers for counters with bounds (crdt/escrow-counter.ts). A node may use only its own share, so it asks others for more. If
// that fails, the refusal tells the client where the rest is.

/** How long a write waits for what other nodes hold. Longer: more is sold while links are slow; shorter: refused clients know sooner. */
const FIND_MS = 2_000;
const ASK_MS = 1_000;
/** How long to wait until the asking node's share is known here: its push is under way. */
const KNOWN_MS = 500;
/** After nobody gave anything, nobody is asked ahead of need for this time. */
const QUIET_MS = 2_000;
/** For how many counters others are asked at a time, ahead of need. For further counters they are asked when a write needs it. */
const AHEAD_MAX = 64;
const SIDES = ["down", "up"] as const;
const LOOK_MS = 50;
const DIALS_UNTIL_AWAY = 2;

export interface EscrowTransfersOptions {
  readonly node: NodeId;
  readonly env: Env;
  readonly owners: ReplicaSet;
  readonly pipeline: Pipeline;
  readonly waiting: VectorWaiters;
  readonly room: DiskSpaceMonitor;
  readonly peers: Pick<Peers, "outgoing" | "showed" | "peerListener">;
  readonly reader: Pick<RowReader, "scan">;
  readonly store: Pick<Store, "buckets" | "readLogOf">;
  readonly saved: Pick<StoreState, "settings">;
  readonly isReplaying?: boolean;
}

/** The name of a note that is kept once there was a share: a node without it need not look for shares when it leaves. */
const ANY_NOTE = "counters.shared";

/** Moves what nodes hold of counters with bounds to the nodes that use it: ahead of need, or while a write waits for it. */
export class EscrowTransfers {
  readonly #o: EscrowTransfersOptions;
  readonly #asking = new Map<string, Promise<boolean>>();
  /** Counters for which others were asked in vain, and until when they aren't asked again (monotonic ms). */
  readonly #quietUntilMs = new Map<string, number>();
  readonly handoff: EscrowHandoff;
  readonly #orphanShares: OrphanShares;
  readonly #syncBarrier: SyncBarrier;
  #hasAny: boolean;

  constructor(options: EscrowTransfersOptions) {
    this.#o = options;
    const { env, reader, store, saved } = options;
    this.#orphanShares = new OrphanShares(options.node, store, options.pipeline);
    this.#syncBarrier = new SyncBarrier(options);
    this.#hasAny = saved.settings.has(ANY_NOTE);
    this.handoff = new EscrowHandoff({
      env,
      reader,
      buckets: async () => (this.#hasAny ? (await store.buckets()).filter(this.#hasRecords) : []),
      sharesIn: (row) => this.#passedIn(row),
      pass: (share) => this.#pass(share),
    });
    options.peers.peerListener.rpc.handle(TAKE_SHARE, (request, { node }) => this.#take(request, parseNodeId(node)));
    options.pipeline.runs.others = () => (options.owners.notServing === null ? options.peers.outgoing : null);
    options.pipeline.runs.mayBeMore = () => options.owners.mayBeMore();
    options.peers.peerListener.rpc.handle(SHARE, (request) => this.#give(request));
  }

  /** Like `Pipeline.write`. A request that is refused because others hold the rest is tried again with what they give. */
  async write(sent: readonly WriteRequest[], isAtomic = false): Promise<(Accepted | Error)[]> {
    const { store, pipeline } = this.#o;
    const requests =
      this.#hasAny && sent.some(mayMissShares)
        ? await Promise.all(sent.map((request) => withSeenCounts(store, pipeline, request)))
        : sent;
    const { wasLevel } = pipeline.runs;
    const results = await pipeline.write(requests, isAtomic);
    for (const [at, request] of requests.entries()) this.#lookAhead(request, results[at]);
    if (!shortageIn(results)) return results;
    if (isAtomic) return this.#insist(requests, true, results, wasLevel);
    return Promise.all(
      results.map(async (result, at) => {
        if (!(result instanceof OutOfBounds)) return result;
        const [again] = await this.#insist(
          [present(requests[at], "a result is of a request")],
          false,
          [result],
          wasLevel,
        );
        return again ?? result;
      }),
    );
  }

  /** @param wasLevel false if the shares of earlier runs may still have been out of use when the requests were refused */
  async #insist(
    requests: readonly WriteRequest[],
    isAtomic: boolean,
    refused: readonly (Accepted | Error)[],
    wasLevel: boolean,
  ): Promise<(Accepted | Error)[]> {
    const { clock } = this.#o.env;
    const untilMs = clock.monotonicMs() + FIND_MS;
    const { runs } = this.#o.pipeline;
    let [results, hadOwn] = [[...refused], wasLevel];
    for (let short = shortageIn(results); short; short = shortageIn(results)) {
      const { bucket, key } = present(requests[short.at], "one of them was refused");
      const { path, side, lacking, held } = short.refusal;
      const counter = { bucket, key, path };
      const hasFound =
        clock.monotonicMs() < untilMs &&
        ((await this.#frees(counter, waitingIn(held.filter(this.#isOwn), side))) ||
          (await this.#find(counter, side, lacking, held)) ||
          (!hadOwn && runs.wasLevel));
      hadOwn = runs.wasLevel;
      // A named request may have counted at the node that was asked. If so, its entry has arrived meanwhile.
      if (hasFound || requests.some(({ mark }) => mark)) results = await this.#o.pipeline.write(requests, isAtomic);
      if (!hasFound) return results.map((result) => explained(result, this.#isOwn, this.#whyNot));
    }
    return results;
  }

  /** May this node count in this share now? */
  readonly #isOwn = ({ run }: Held): boolean => this.#o.pipeline.runs.mayCountFor(run);

  /** Why a node isn't asked for the rest. */
  readonly #whyNot = (node: NodeId): string => {
    const isUp = this.#o.peers.outgoing.some((peer) => peer.node === node && peer.isUp);
    return isUp ? "" : node === this.#o.node ? " (from before it started)" : " (out of reach)";
  };

  /** Resolves with true when all owners have heard of the requests that gave these rights. */
  async #frees(counter: Counter, rights: readonly GivenSince[], timeoutMs = ASK_MS): Promise<boolean> {
    if (rights.length === 0) return false;
    const requests = rights.map(({ since }) => since);
    return this.#once(`${idOf(counter, "down")} ${requests.map(dotKey)}`, () =>
      this.#syncBarrier.ofAll(this.#o.pipeline.place(counter).partition, requests, timeoutMs),
    );
  }

  /** The rights in this node's shares of which not all owners have heard. */
  #unheard(counter: Counter, held: readonly Held[], side: Side): GivenSince[] {
    const rights = waitingIn(held.filter(this.#isOwn), side);
    if (rights.length === 0) return rights;
    const { runs } = this.#o.pipeline;
    const { partition } = this.#o.pipeline.place(counter);
    return rights.filter(({ since }) => !runs.hasAllHeard(partition, since));
  }

  /** All who want the same share one question. */
  #once(id: string, ask: () => Promise<boolean>): Promise<boolean> {
    const known = this.#asking.get(id);
    if (known) return known;
    const asking = ask()
      .catch((error: unknown) => {
        if (isTransient(error)) return false;
        throw error;
      })
      .finally(() => this.#asking.delete(id));
    this.#asking.set(id, asking);
    return asking;
  }

  // ---- asking

  /** Resolves with true if something came, or if the shares of earlier runs may be used now. */
  #find(counter: Counter, side: Side, least: bigint, held: readonly Held[]): Promise<boolean> {
    return this.#once(`${idOf(counter, side)} ${least > 0n}`, () => this.#ask(counter, side, least, held));
  }

  async #ask(counter: Counter, side: Side, least: bigint, held: readonly Held[]): Promise<boolean> {
    const others = this.#givers(held, side);
    if (sumOf(others, side) < least) return false;
    if (await this.#regains(others)) return true;
    const to = held.find(this.#isOwn)?.name ?? (await this.#begin(counter));
    if (!to) return false;
    const wished = this.handoff.isGoing ? 0n : this.#evenShare(held, side);
    const body = { ...counter, to: dotKey(to), side, least: String(least), wished: String(wished) };
    const untilMs = this.#o.env.clock.monotonicMs() + FIND_MS;
    for (const { node } of others.sort((a, b) => Number((b[side] ?? 0n) - (a[side] ?? 0n)))) {
      if (this.#o.env.clock.monotonicMs() >= untilMs) return false;
      const peer = this.#o.peers.outgoing.find((one) => one.node === node);
      if (peer?.isUp && (await this.#hasGiven(peer, counter, body))) return true;
    }
    return false;
  }

  #givers(held: readonly Held[], side: Side): Held[] {
    return held.filter((share) => (share[side] ?? 0n) > 0n && !this.#isOwn(share));
  }

  /** After a start, waits a moment until the others have shown that nothing of this node's earlier runs was forgotten. */
  async #regains(held: readonly Held[]): Promise<boolean> {
    const { pipeline, peers, env } = this.#o;
    const own = held.filter(({ run }) => pipeline.runs.isOwn(run));
    if (own.length === 0 || pipeline.runs.isLevel()) return false;
    const untilMs = env.clock.monotonicMs() + ASK_MS;
    const mayCome = (): boolean =>
      env.clock.monotonicMs() < untilMs &&
      peers.outgoing.every(({ shownAtStart, failedDials }) => shownAtStart !== null || failedDials < DIALS_UNTIL_AWAY);
    while (!pipeline.runs.isLevel() && mayCome()) await sleep(env.timers, LOOK_MS);
    return own.some(this.#isOwn);
  }

  /** Begins a share of this node, so that others can give to it. */
  async #begin(counter: Counter): Promise<Dot | null> {
    const [result] = await this.#o.pipeline.write([asked(counter, { path: counter.path, slot: { op: "hold" } })]);
    if (!result || result instanceof Error) return null;
    return heldAt(result.row, counter.path).find(this.#isOwn)?.name ?? null;
  }

  async #hasGiven(peer: OutboundPeer, counter: Counter, body: Outgoing<RequestOf<typeof SHARE>>): Promise<boolean> {
    try {
      const given = await callRpc(peer, SHARE, body, ASK_MS);
      if (!given) return false;
      const { actor, seq } = parseDotKey(given.dot);
      const { partition } = this.#o.pipeline.place(counter);
      const seen = [{ partition, vector: new VersionVector([[actor, seq]]) }];
      return (await this.#o.waiting.wait(seen, ASK_MS)).length === 0;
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
    this.#o.owners.mustServe();
    const { actor, seq } = parseDotKey(to);
    const { partition } = this.#o.pipeline.place({ bucket, key });
    await this.#o.waiting.wait([{ partition, vector: new VersionVector([[actor, seq]]) }], KNOWN_MS);
    const counter = { bucket, key, path };
    const give = async (isLast: boolean): Promise<Accepted | null> => {
      const amounts = { least: BigInt(least), wished: BigInt(wished) };
      const slot = { op: "give", to: { actor, seq }, side, ...amounts, isLast } as const;
      const request = asked(counter, { path, slot });
      this.#o.room.admit(request);
      const [result] = await this.#o.pipeline.write([request]);
      return result && !(result instanceof Error) ? result : null;
    };
    let given = await give(false);
    const rights = given && !given.entry ? this.#unheard(counter, heldAt(given.row, path), side) : [];
    if (rights.length > 0) {
      const isFree = await this.#frees(counter, rights, KNOWN_MS);
      if (isFree || this.handoff.isGoing) given = await give(!isFree);
    }
    const entry = given?.entry;
    return entry && "adds" in entry ? { dot: dotKey({ actor: entry.actor, seq: lastSeq(entry) }) } : null;
  }

  // ---- going for good

  /** False for a bucket whose key is destroyed, too: nobody reads what is left of it. */
  readonly #hasRecords = ({ bucket }: Pick<RowKey, "bucket">): boolean =>
    !isAuxRow({ bucket }) && !this.#o.owners.destroyed.has(bucket);

  #passedIn({ bucket, key, row }: RowKey & { readonly row: Row }): Passed[] {
    return boundedIn(row).flatMap(({ path, held }) => this.#toPass({ bucket, key, path }, held));
  }

  /** What there is to pass on. Shares of earlier runs are included: soon after a start it can't be said yet whether they may be passed
   *  on. */
  #toPass(counter: Counter, held: readonly Held[]): Passed[] {
    const { runs } = this.#o.pipeline;
    const own = held.filter((share) => this.#isOwn(share) || (runs.isOwn(share.run) && !runs.isLevel()));
    return SIDES.filter((side) => sumOf(own, side) > 0n).map((side) => ({ ...counter, side }));
  }

  /** Passes a share on when others know what was just written. */
  #passSoon(share: Passed): void {
    this.#o.env.timers.after(KNOWN_MS, () => void this.#pass(share).catch(ignoreTransient));
  }

  async #pass({ bucket, key, path, side }: Passed): Promise<boolean> {
    for (const peer of this.#o.peers.outgoing) {
      if (!peer.isUp) continue;
      try {
        if (await callRpc(peer, TAKE_SHARE, { bucket, key, path, side }, FIND_MS)) return true;
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
    }
    return false;
  }

  /** Called by a node that is leaving. This node then asks it for all that it holds. */
  async #take({ side, ...counter }: RequestOf<typeof TAKE_SHARE>, from: NodeId): Promise<boolean> {
    if (this.handoff.isGoing) return false;
    const row = await this.#o.pipeline.rows.read(counter);
    const held = row ? heldAt(row, counter.path) : [];
    const theirs = held.filter(({ node }) => node === from);
    const own = held.filter(this.#isOwn);
    return this.#ask(counter, side, sumOf(theirs, side), [...theirs, ...own]);
  }

  // ---- ahead of need

  /** To be called after a write, which may have taken from this node's share. */
  #lookAhead({ bucket, key, ops }: WriteRequest, result: Accepted | Error | undefined): void {
    if (!result || result instanceof Error) return;
    for (const op of ops) {
      if (!("slot" in op) || (op.slot.op !== "increment" && op.slot.op !== "bound")) continue;
      const [counter, held] = [{ bucket, key, path: op.path }, heldAt(result.row, op.path)];
      if (!this.handoff.isGoing) this.#refill(counter, held);
      else for (const share of this.#toPass(counter, held)) this.#passSoon(share);
    }
  }

  /** To be called after a commit. If there is a counter of which this node has no share yet, it gets one. Shares that outlived their
   *  counter are removed. */
  committed({ rows, log }: Published): void {
    for (const working of rows) {
      const counters = boundedIn(working.row);
      if (counters.length === 0) continue;
      if (!this.#hasAny) void this.#o.pipeline.remember([{ name: ANY_NOTE, value: "yes" }]).catch(() => false);
      this.#hasAny = true;
      if (this.#o.isReplaying) continue;
      void this.#orphanShares.takeAway(working, log).catch(ignoreTransient);
      const { bucket, key } = working.place;
      if (this.handoff.isGoing) continue;
      for (const { path, held } of counters) this.#refill({ bucket, key, path }, held, true);
    }
  }

  /** Asks others for some if less than half of an even share is left here. For a new counter, or one to which this node owes something,
   *  it asks though it hasn't counted in it. */
  #refill(counter: Counter, held: readonly Held[], isNew = false): void {
    if (held.length === 0 || this.#asking.size >= AHEAD_MAX) return;
    const own = held.filter(this.#isOwn);
    if (isNew && !this.#o.pipeline.runs.isLevel()) return;
    for (const side of SIDES) {
      const has = sumOf(own, side);
      if (isNew && own.length > 0 && has >= 0n) continue;
      const unheard = this.#unheard(counter, held, side);
      if (unheard.length > 0 && 2n * (has - sumOf(unheard, side)) < this.#evenShare(held, side))
        void this.#askAhead(counter, side, () => this.#frees(counter, unheard));
      const [owed, ofOthers] = [has < 0n ? -has : 0n, sumOf(this.#givers(held, side), side)];
      if (owed > 0n || 2n * has < this.#evenShare(held, side))
        void this.#askAhead(counter, side, () => this.#find(counter, side, owed < ofOthers ? owed : ofOthers, held));
    }
  }

  #evenShare(held: readonly Held[], side: Side): bigint {
    const all = sumOf(held, side);
    return all > 0n ? all / BigInt(Math.max(1, this.#o.owners.all.length)) : 0n;
  }

  async #askAhead(counter: Counter, side: Side, ask: () => Promise<boolean>): Promise<void> {
    const { clock } = this.#o.env;
    const id = idOf(counter, side);
    if ((this.#quietUntilMs.get(id) ?? 0) > clock.monotonicMs()) return;
    this.#quietUntilMs.delete(id);
    if (await ask()) return;
    this.#quietUntilMs.set(id, clock.monotonicMs() + QUIET_MS);
    const [oldest] = this.#quietUntilMs.keys();
    if (oldest !== undefined && this.#quietUntilMs.size > AHEAD_MAX) this.#quietUntilMs.delete(oldest);
  }
}

/** Could this write count in a counter with bounds? Only such writes need what other nodes hold. */
export function mayNeedShares({ ops }: WriteRequest): boolean {
  for (const op of ops) if (!("removeAll" in op || ("slot" in op && op.slot.op === "assign"))) return true;
  return false;
}

function idOf({ bucket, key, path }: Counter, side: Side): string {
  return JSON.stringify([bucket, key, path, side]);
}

function heldAt(row: Row, path: readonly string[]): readonly Held[] {
  return boundedIn(row).find((counter) => samePath(counter.path, path))?.held ?? [];
}

function asked({ bucket, key }: RowKey, op: Op): WriteRequest {
  return { bucket, key, ops: [op], seen: "blind", author: "starling", reason: "nodes share a counter's bounds" };
}

/** A write was refused because this node lacks some of a counter with bounds. */
interface Shortage {
  /** The index of the refused request among those that were made together. */
  readonly at: number;
  readonly refusal: OutOfBounds;
}

function shortageIn(results: readonly (Accepted | Error)[]): Shortage | null {
  for (const [at, result] of results.entries()) {
    if (result instanceof OutOfBounds) return { at, refusal: result };
    if (result instanceof RefusedItem && result.refusal instanceof OutOfBounds)
      return { at: result.at, refusal: result.refusal };
  }
  return null;
}

/** Adds to a refusal who holds the rest, and why that couldn't be had.
 *  @param isOwn may the writer use that share? */
function explained(
  result: Accepted | Error,
  isOwn: (share: Held) => boolean,
  whyNot: (node: NodeId) => string,
): Accepted | Error {
  if (result instanceof RefusedItem) {
    const refusal = explained(result.refusal, isOwn, whyNot);
    return refusal instanceof Error ? new RefusedItem(result.at, refusal) : result;
  }
  if (!(result instanceof OutOfBounds)) return result;
  const { held, side } = result;
  const names = held.flatMap((share) => {
    const waits = sumOf(share.waiting, side);
    const amount = isOwn(share) ? waits : (share[side] ?? 1n);
    if (amount <= 0n) return [];
    if (share.run === NOBODY) return `nobody ${amount} (it may have been sold already)`;
    return `${share.node} ${amount}${waits > 0n ? " until all nodes have heard of it" : whyNot(share.node)}`;
  });
  return names.length === 0 ? result : new OutOfBounds(result, `; the rest is held by ${names.join(", ")}`);
}

function waitingIn(held: readonly Held[], side: Side): GivenSince[] {
  return held.flatMap(({ waiting }) => waiting.filter((rights) => rights[side] > 0n));
}

function sumOf(held: readonly Partial<Record<Side, bigint | null>>[], side: Side): bigint {
  return held.reduce((sum, { [side]: amount }) => sum + (amount ?? 0n), 0n);
}
