import type { Held, Row, Side } from "../../../crdt/index.ts";
import { boundedIn, OutOfBounds } from "../../../crdt/index.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { type NodeId, parseNodeId } from "../../kernel/ids.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { within } from "../../runtime/async/timeout.ts";
import { callRpc, type RequestOf } from "../../runtime/transport/rpc.ts";
import type { RowKey, Store, StoreState } from "../../storage/store.ts";
import type { RowReader } from "../read/reader.ts";
import { isAuxRow } from "../rows/aux-rows.ts";
import { TAKE_SHARE } from "../sync/messages.ts";
import type { Program, ProgramRows } from "../types/program.ts";
import type { ClientWrite } from "../types/records.ts";
import { ignoreTransient, isTransient } from "../types/transient-errors.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { Accepted, ProgramWrite } from "../write/jobs.ts";
import type { Published } from "../write/pipeline.ts";
import { isLost } from "./lost-shares.ts";
import { mayMissShares, withSeenCounts } from "./moved-shares.ts";
import { sellingNewStock, withNewStocks } from "./new-stock.ts";
import { OrphanShares } from "./orphan-shares.ts";
import { ShareDemand } from "./share-demand.ts";
import {
  FIND_MS,
  heldAt,
  idOf,
  KNOWN_MS,
  type Outcome,
  ShareExchange,
  type ShareExchangeOptions,
} from "./share-exchange.ts";
import { type Counter, EscrowHandoff, type Passed } from "./share-handoff.ts";
import { ShareMerger } from "./share-merger.ts";
import { explainRefusal, shortageIn, sumOf, waitingIn } from "./share-shortage.ts";
import { StockWatch } from "./stock-watch.ts";

// Decides when shares of bounded counters move (crdt/escrow/escrow-counter.ts): for a write that needs more than this node's
// share, as a prefetch, and when the node leaves. share-exchange.ts carries out each transfer.

/** After a request that got nothing, prefetching pauses for this long. */
const QUIET_MS = 2_000;
/** For how many counters shares are prefetched at a time. For further counters, shares are requested when a write needs
 *  them. */
const PREFETCH_MAX = 64;
/** How long a node that stops tries to pass its shares on. Longer: more counters keep their stock; shorter: a faster
 *  restart. */
export const STOP_MS = 3_000;
/** The pause before a node asks again for rights of a counter that is being opened. */
const REOPEN_MS = 50;
const SIDES = ["down", "up"] as const;
const STILL_FETCHING =
  "this node is still fetching its share from the nodes that hold the rest of the counter. Nothing was written: retry, or use another node";
const SELLS_NEW_STOCK =
  "this request sells from a stock that it creates, so another node could sell the same stock meanwhile. Nothing was written: sell in a second request, or create the stock with `sellAlone`";

export interface EscrowTransfersOptions extends ShareExchangeOptions {
  readonly node: NodeId;
  readonly reader: Pick<RowReader, "scan">;
  readonly store: Pick<Store, "buckets" | "readLogOf" | "scanKeys">;
  readonly saved: Pick<StoreState, "settings">;
  readonly isReplaying?: boolean;
}

/** A setting that is saved once any share has existed. A node without it need not scan for shares when it leaves. */
const HAS_SHARES_SETTING = "counters.shared";

/** Aborts a program until this node has asked other nodes for their shares. */
class Shortage extends Unavailable {
  readonly counter: Counter;
  readonly refusal: OutOfBounds;

  constructor(counter: Counter, refusal: OutOfBounds) {
    super("catching-up", STILL_FETCHING);
    this.counter = counter;
    this.refusal = refusal;
  }
}

/** Moves shares of bounded counters to the nodes that use them: as a prefetch, or while a write waits. */
export class EscrowTransfers {
  readonly #options: EscrowTransfersOptions;
  /** Counters for which a prefetch got nothing, and until when prefetching pauses (monotonic ms). */
  readonly #quietUntilMs = new Map<string, number>();
  readonly handoff: EscrowHandoff;
  readonly #orphanShares: OrphanShares;
  readonly exchange: ShareExchange;
  readonly #merger: ShareMerger;
  readonly watch: StockWatch;
  readonly #demand = new ShareDemand();
  #hasAny: boolean;

  constructor(options: EscrowTransfersOptions) {
    this.#options = options;
    const { env, reader, store, saved } = options;
    this.#orphanShares = new OrphanShares(options.node, store, options.pipeline);
    this.exchange = new ShareExchange(options, this.#demand, () => this.handoff.isLeaving);
    this.#merger = new ShareMerger(options);
    this.#hasAny = saved.settings.has(HAS_SHARES_SETTING);
    this.watch = new StockWatch(options, () => this.#hasAny);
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
  }

  start(): void {
    if (this.#hasAny) this.#merger.resume();
    this.watch.check();
  }

  stop(): void {
    this.#merger.stop();
    this.watch.stop();
    this.exchange.opener.stop();
  }

  /** Like `Pipeline.write`. A request that is refused because other nodes hold the rest is retried with what they
   *  give. */
  write(requests: readonly ClientWrite[], isAtomic = false): Promise<(Accepted | Error)[]> {
    const selling = sellingNewStock(requests, isAtomic, this.#options.owners);
    return selling.length > 0 ? this.#writeExcept(selling, requests, isAtomic) : this.#write(requests, isAtomic);
  }

  async #writeExcept(
    selling: readonly ClientWrite[],
    requests: readonly ClientWrite[],
    isAtomic: boolean,
  ): Promise<(Accepted | Error)[]> {
    const others = isAtomic ? [] : requests.filter((request) => !selling.includes(request));
    const results = others.length > 0 ? await this.#write(others, false) : [];
    return requests.map((request) => results[others.indexOf(request)] ?? new InputError("bad-bounds", SELLS_NEW_STOCK));
  }

  async #write(given: readonly ClientWrite[], isAtomic: boolean): Promise<(Accepted | Error)[]> {
    const { store, pipeline } = this.#options;
    const sent = isAtomic ? withNewStocks(given) : given;
    const requests =
      this.#hasAny && sent.some(mayMissShares)
        ? await Promise.all(sent.map((request) => withSeenCounts(store, pipeline, request)))
        : sent;
    const { wasCaughtUp } = pipeline.runs;
    const results = await pipeline.write(requests, isAtomic);
    for (const [at, request] of requests.entries()) this.#afterWrite(request, results[at]);
    if (!shortageIn(results)) return results;
    if (isAtomic) return this.#retryWithTransfers(requests, true, results, wasCaughtUp);
    return Promise.all(
      results.map(async (result, at) => {
        if (!(result instanceof OutOfBounds)) return result;
        const [again] = await this.#retryWithTransfers(
          [present(requests[at], "a result is of a request")],
          false,
          [result],
          wasCaughtUp,
        );
        return again ?? result;
      }),
    );
  }

  /** @param wasCaughtUp false if the shares of earlier runs may still have been out of use when the requests were
   *  refused */
  async #retryWithTransfers(
    requests: readonly ClientWrite[],
    isAtomic: boolean,
    refused: readonly (Accepted | Error)[],
    wasCaughtUp: boolean,
  ): Promise<(Accepted | Error)[]> {
    const { clock } = this.#options.env;
    const untilMs = clock.monotonicMs() + FIND_MS;
    const { runs } = this.#options.pipeline;
    let results = [...refused];
    let hadOwn = wasCaughtUp;
    for (let short = shortageIn(results); short; short = shortageIn(results)) {
      const { bucket, key } = present(requests[short.at], "one of them was refused");
      const outcome = await this.#obtain({ bucket, key, path: short.refusal.path }, short.refusal, untilMs);
      const hasFound = outcome === "received" || (!hadOwn && runs.wasCaughtUp);
      hadOwn = runs.wasCaughtUp;
      // A request with an idempotency key may have been applied at the node that was called. If so, its entry has
      // arrived by now.
      if (hasFound || requests.some(({ idempotencyKey }) => idempotencyKey)) {
        results = await this.#options.pipeline.write(requests, isAtomic);
        for (const [at, request] of requests.entries()) this.#afterWrite(request, results[at]);
      }
      if (hasFound) continue;
      if (outcome === "pending" && shortageIn(results))
        return results.map(() => new Unavailable("catching-up", STILL_FETCHING));
      return results.map((result) => this.#explain(result));
    }
    return results;
  }

  /** Like `Pipeline.runProgram`. If this node's share is too small for a write, the program runs again with what other
   *  nodes give. Only if that is too little, the program sees the refusal. */
  async runProgram({ keys, mayLoad, run }: Program): Promise<ProgramWrite[]> {
    const { pipeline, env } = this.#options;
    const untilMs = env.clock.monotonicMs() + FIND_MS;
    const exhausted = new Set<string>();
    const stoppingIfShort = (rows: ProgramRows): ProgramRows => ({
      ...rows,
      write: (request) => {
        try {
          rows.write(request);
        } catch (error) {
          if (!(error instanceof OutOfBounds)) throw error;
          const counter = { bucket: request.bucket, key: request.key, path: error.path };
          const isFinal = exhausted.has(idOf(counter, error.side));
          throw isFinal ? this.#explain(error) : rows.abort(new Shortage(counter, error));
        }
      },
    });
    for (;;) {
      const { wasCaughtUp } = pipeline.runs;
      try {
        const writes = await pipeline.runProgram({ keys, mayLoad, run: (rows) => run(stoppingIfShort(rows)) });
        for (const { request, accepted } of writes) this.#afterWrite(request, accepted);
        return writes;
      } catch (error) {
        if (!(error instanceof Shortage)) throw error;
        const outcome = await this.#obtain(error.counter, error.refusal, untilMs);
        if (outcome === "received" || (!wasCaughtUp && pipeline.runs.wasCaughtUp)) continue;
        if (outcome === "pending") throw new Unavailable("catching-up", STILL_FETCHING);
        // A program may try thousands of counters, and must not run again for each.
        if (exhausted.size > 0 && env.clock.monotonicMs() >= untilMs) throw this.#explain(error.refusal);
        exhausted.add(idOf(error.counter, error.refusal.side));
      }
    }
  }

  #explain(result: Accepted | Error): Accepted | Error {
    const { isOwn } = this.exchange;
    return explainRefusal(result, { isOwn, isLost: (share) => isLost(share, this.#options), whyNot: this.#whyNot });
  }

  /** Tries to get the rights that a refused write lacks. */
  async #obtain(counter: Counter, { side, lacking, held }: OutOfBounds, untilMs: number): Promise<Outcome> {
    const { exchange } = this;
    const { clock, timers } = this.#options.env;
    const unopened = exchange.opener.dueIn(held);
    if (unopened?.unopened?.[side] && (await exchange.opener.open(counter, unopened, FIND_MS, true))) return "received";
    const isLate = clock.monotonicMs() >= untilMs;
    const waiting = waitingIn(held.filter(exchange.isOwn), side);
    if (!isLate && (await exchange.confirmRights(counter, waiting)) === "received") return "received";
    if (sumOf(exchange.givers(held, side), side) < lacking) return "refused";
    if (isLate) return "pending";
    const find = (): Promise<Outcome> =>
      this.#demand.during(counter, side, lacking, () => exchange.find(counter, side, lacking, held));
    let outcome = await find();
    // The creator of a new counter may need as long to open it as this write waits.
    while (outcome === "pending" && held.some((share) => share.unopened) && clock.monotonicMs() < untilMs) {
      await sleep(timers, REOPEN_MS);
      outcome = await find();
    }
    return outcome;
  }

  /** Why the rest can't be requested from a node. */
  readonly #whyNot = (node: NodeId): string => {
    const isUp = this.#options.peers.outgoing.some((peer) => peer.node === node && peer.isUp);
    return isUp ? "" : node === this.#options.node ? " (from before it started)" : " (out of reach)";
  };

  // ---- leaving the cluster

  /** False for a bucket whose key is destroyed, too: nobody reads what is left of it. */
  readonly #hasRecords = ({ bucket }: Pick<RowKey, "bucket">): boolean =>
    !isAuxRow({ bucket }) && !this.#options.owners.destroyed.has(bucket);

  #passedIn({ bucket, key, row }: RowKey & { readonly row: Row }): Passed[] {
    return boundedIn(row).flatMap(({ path, held }) => this.#toPass({ bucket, key, path }, held));
  }

  /** The shares to hand off. Shares of earlier runs are included, because soon after a start it is unknown whether they
   *  may be used. */
  #toPass(counter: Counter, held: readonly Held[]): Passed[] {
    const { runs } = this.#options.pipeline;
    const own = held.filter((share) => this.exchange.isOwn(share) || (runs.isOwn(share.run) && !runs.isCaughtUp()));
    return SIDES.filter((side) => sumOf(own, side) > 0n).map((side) => ({ ...counter, side }));
  }

  /** To be called before the node stops. While an owner is away, the next run can't spend this run's shares, so they go
   *  to a peer. */
  async passBeforeStop(): Promise<void> {
    const { env, owners, peers, pipeline } = this.#options;
    if (owners.notServing !== null || new Set(peers.outgoing.map(({ isUp }) => isUp)).size < 2) return;
    const sharesOf = async (counter: Counter): Promise<Passed[]> => {
      const row = await pipeline.rows.read(counter);
      return this.#toPass(counter, row ? heldAt(row, counter.path).filter(this.exchange.isOwn) : []);
    };
    const counters = this.#demand.recent();
    if (counters.length > 0) await within(env, STOP_MS, this.handoff.beforeStop(counters, sharesOf));
  }

  /** Hands a share off after a delay, so that other nodes have received the latest write. */
  #passSoon(share: Passed): void {
    this.#options.env.timers.after(KNOWN_MS, () => void this.#pass(share).catch(ignoreTransient));
  }

  async #pass({ bucket, key, path, side }: Passed): Promise<boolean> {
    for (const peer of this.#options.peers.outgoing) {
      if (!peer.isUp) continue;
      try {
        if (await callRpc(peer, TAKE_SHARE, { bucket, key, path, side }, FIND_MS)) return true;
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
    }
    return false;
  }

  /** Called by a node that is leaving. This node then requests everything that the leaving node holds. */
  async #take({ side, ...counter }: RequestOf<typeof TAKE_SHARE>, from: NodeId): Promise<boolean> {
    if (this.handoff.isLeaving) return false;
    const row = await this.#options.pipeline.rows.read(counter);
    const held = row ? heldAt(row, counter.path) : [];
    const leaving = held.filter(({ node }) => node === from);
    const own = held.filter(this.exchange.isOwn);
    return (
      (await this.exchange.requestShares(counter, side, sumOf(leaving, side), [...leaving, ...own])) === "received"
    );
  }

  // ---- prefetching

  /** To be called after a write, which may have taken from this node's share. */
  #afterWrite({ bucket, key, ops }: ClientWrite, result: Accepted | Error | undefined): void {
    if (!result || result instanceof Error) return;
    for (const op of ops) {
      if (!("slot" in op) || (op.slot.op !== "increment" && op.slot.op !== "bound")) continue;
      const counter = { bucket, key, path: op.path };
      const held = heldAt(result.row, op.path);
      if (held.length > 0 && op.slot.op === "increment" && result.entry) this.#demand.counted(counter, op.slot.by);
      if (!this.handoff.isLeaving) this.#refill(counter, held);
      else for (const share of this.#toPass(counter, held)) this.#passSoon(share);
    }
  }

  /** To be called after a commit. If there is a counter of which this node has no share yet, it gets one. Shares that
   *  outlived their counter are removed. */
  committed({ rows, log }: Published): void {
    for (const working of rows) {
      const counters = boundedIn(working.row);
      if (counters.length > 0 && !this.#hasAny) {
        void this.#options.pipeline.remember([{ name: HAS_SHARES_SETTING, value: "yes" }]).catch(() => false);
        this.#hasAny = true;
      }
      if (this.#options.isReplaying) continue;
      // An expired counter may still be stored, but it is no rival of a new one.
      const shown = counters.length === 0 ? working.row : this.#options.expiryFilter.show(working.row).row;
      const live = shown === working.row ? counters : boundedIn(shown);
      this.watch.committed(working.place, live);
      if (counters.length === 0) continue;
      void this.#orphanShares.takeAway(working, log).catch(ignoreTransient);
      const { bucket, key } = working.place;
      this.#merger.committed(working.place, working.row);
      for (const { path, held } of live) {
        this.#demand.touch({ bucket, key, path });
        this.#openSoon({ bucket, key, path }, held);
        if (!this.handoff.isLeaving) this.#refill({ bucket, key, path }, held, true);
      }
    }
  }

  /** Opens a new counter before its first sale, so that all nodes can prefetch their shares. */
  #openSoon(counter: Counter, held: readonly Held[]): void {
    const { opener } = this.exchange;
    const share = opener.dueIn(held);
    if (share && opener.inFlight < PREFETCH_MAX) void opener.open(counter, share, FIND_MS, false);
  }

  /** Requests more if less than half of the target is left here. For a new counter, or a counter in which this node is
   *  in debt, it makes the request even if this node hasn't written to the counter. */
  #refill(counter: Counter, held: readonly Held[], isNew = false): void {
    if (held.length === 0 || this.exchange.inFlight >= PREFETCH_MAX) return;
    if (held.some(({ unopened }) => unopened)) return;
    const own = held.filter(this.exchange.isOwn);
    if (isNew && !this.#options.pipeline.runs.isCaughtUp()) return;
    for (const side of SIDES) {
      const has = sumOf(own, side);
      if (isNew && own.some(({ isOutranked, hasTransfers }) => !isOutranked || hasTransfers) && has >= 0n) continue;
      const unconfirmed = this.exchange.unconfirmed(counter, held, side);
      const target = this.exchange.target(counter, held, side);
      if (unconfirmed.length > 0 && 2n * (has - sumOf(unconfirmed, side)) < target)
        void this.#prefetch(counter, side, () => this.exchange.confirmRights(counter, unconfirmed));
      const owed = has < 0n ? -has : 0n;
      const ofOthers = sumOf(this.exchange.givers(held, side), side);
      if (owed > 0n || this.exchange.wished(counter, held, side) > 0n)
        void this.#prefetch(counter, side, () =>
          this.exchange.find(counter, side, owed < ofOthers ? owed : ofOthers, held),
        );
    }
  }

  async #prefetch(counter: Counter, side: Side, request: () => Promise<Outcome>): Promise<void> {
    const { clock } = this.#options.env;
    const id = idOf(counter, side);
    if ((this.#quietUntilMs.get(id) ?? 0) > clock.monotonicMs()) return;
    this.#quietUntilMs.delete(id);
    if ((await request()) === "received") return;
    this.#quietUntilMs.set(id, clock.monotonicMs() + QUIET_MS);
    const [oldest] = this.#quietUntilMs.keys();
    if (oldest !== undefined && this.#quietUntilMs.size > PREFETCH_MAX) this.#quietUntilMs.delete(oldest);
  }
}

/** Could this write count in a counter with bounds? Only such writes need what other nodes hold. */
export function mayNeedShares({ ops }: ClientWrite): boolean {
  for (const op of ops) if (!("removeAll" in op || ("slot" in op && op.slot.op === "assign"))) return true;
  return false;
}
