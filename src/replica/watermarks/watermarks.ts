import type { NodeId } from "../../core/kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Instant } from "../../runtime/transport/link.ts";
import type { Partition } from "../rows/partitions.ts";
import type { Owner, ReplicaSet } from "../types/replica-set.ts";
import { Unavailable } from "../types/unavailable.ts";
import { Waiters } from "../types/waiters.ts";
import { ownersHashOf, type Risen, WATERMARKS_LEVEL, WatermarkCodec } from "./codec.ts";
import { PendingWatermarks } from "./pending.ts";

// For each other owner, a moment on this node's own clock: all that the owner had written by then is here. It is the moment at which
// this node sent the ping that a watermark answers, so no other node's clock counts (I15).

export interface WatermarksOptions {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly owners: ReplicaSet;
  readonly partitions: readonly Pick<Partition, "state" | "shown">[];
  /** Asks an owner for a watermark now, and not with the next heartbeat. */
  readonly ask: (node: NodeId) => void;
}

/** A bound on the staleness of a read. */
export interface StalenessBound {
  readonly maxMs: number;
  /** So many owners may be late. */
  readonly without: number;
}

export interface LateOwner extends Pick<Owner, "id" | "region"> {
  /** Null if the owner has sent no watermark that this node has reached. */
  readonly stalenessMs: number | null;
}

/** The watermarks of all partitions move together, so all requests wait under one number. */
const ALL = 0;

export class Watermarks {
  readonly #o: WatermarksOptions;
  readonly #reached = new Map<NodeId, Instant>();
  /** Of each owner's newest link, while some of them wait. */
  readonly #pending = new Map<NodeId, PendingWatermarks>();
  readonly #waiters: Waiters;
  #others: readonly Owner[];
  #ownersHash: number;
  /** The earliest of `#reached`; null if an owner has none. Undefined if it must be found again. */
  #oldest: Instant | null | undefined;

  constructor(options: WatermarksOptions) {
    this.#o = options;
    this.#waiters = new Waiters(options.env);
    this.#others = options.owners.others;
    this.#ownersHash = ownersHashOf(options.owners.all);
    options.owners.onChange(() => this.#follow());
  }

  stop(): void {
    this.#waiters.stop();
  }

  // ---- receiving

  /** Returns the function that takes the watermarks of a new link. It throws InputError if one is malformed. */
  open(node: NodeId): (bytes: Uint8Array, asked: Instant) => void {
    const codec = new WatermarkCodec();
    const pending = new PendingWatermarks();
    return (bytes, asked) => {
      const { ownersHash, risen } = codec.decode(bytes, this.#o.partitions.length);
      // Otherwise each of the two may count on a third node that the other doesn't know as an owner.
      this.#take(node, pending, ownersHash === this.#ownersHash ? asked : null, risen);
    };
  }

  /** Below WATERMARKS_LEVEL, what a peer showed in a round of anti-entropy stands for its watermark. */
  noteRound(node: NodeId, began: Instant): void {
    if (this.#o.owners.featureLevel >= WATERMARKS_LEVEL) return;
    const risen = this.#o.partitions.flatMap(({ state, shown }, partition) =>
      (shown.get(node)?.vector.missingFrom(state.vector) ?? []).map(({ actor, to }) => ({ partition, actor, seq: to })),
    );
    this.#take(node, new PendingWatermarks(), began, risen);
  }

  #take(node: NodeId, pending: PendingWatermarks, asked: Instant | null, risen: readonly Risen[]): void {
    if (!this.#o.owners.regions.has(node)) return;
    pending.add(asked, risen);
    this.#pending.set(node, pending);
    this.#advance(node, pending);
    // Also if nothing was reached: a request may need a newer watermark than this one. One of other owners would only come again.
    if (asked) this.#waiters.check(ALL);
  }

  /** To be called after each commit. */
  committed(): void {
    if (this.#pending.size === 0) return;
    let hasAdvanced = false;
    for (const [node, pending] of this.#pending) hasAdvanced = this.#advance(node, pending) || hasAdvanced;
    if (hasAdvanced) this.#waiters.check(ALL);
  }

  #advance(node: NodeId, pending: PendingWatermarks): boolean {
    const reached = pending.takeReached(this.#isHere);
    if (pending.isEmpty) this.#pending.delete(node);
    if (!reached) return false;
    this.#reached.set(node, reached);
    this.#oldest = undefined;
    return true;
  }

  readonly #isHere = ({ partition, actor, seq }: Risen): boolean =>
    (this.#o.partitions[partition]?.state.vector.seq(actor) ?? 0) >= seq;

  /** The watermarks so far left a former owner's entries to that owner. So they hold only as far as its own did. */
  #follow(): void {
    const { owners } = this.#o;
    const former = this.#others.filter(({ id }) => !owners.regions.has(id));
    this.#others = owners.others;
    this.#ownersHash = ownersHashOf(owners.all);
    this.#oldest = undefined;
    for (const { id } of former) {
      const last = this.#reached.get(id);
      this.#reached.delete(id);
      this.#pending.delete(id);
      for (const pending of this.#pending.values()) pending.distrust();
      for (const [node, reached] of this.#reached)
        if (!last) this.#reached.delete(node);
        else if (last.monotonicMs < reached.monotonicMs) this.#reached.set(node, last);
    }
    this.#waiters.check(ALL);
  }

  // ---- reading

  /** How long ago this node provably had all that any owner had written. Null while it has no proof. */
  stalenessMs(): number | null {
    if (this.#others.length === 0) return 0;
    if (this.#oldest === undefined) this.#oldest = this.#findOldest();
    return this.#oldest && ageMs(this.#oldest, this.#now());
  }

  /** The same for the writes of one owner. */
  stalenessMsOf(node: NodeId): number | null {
    const reached = this.#reached.get(node);
    return reached ? ageMs(reached, this.#now()) : null;
  }

  #findOldest(): Instant | null {
    let oldest: Instant | null = null;
    for (const { id } of this.#others) {
      const reached = this.#reached.get(id);
      if (!reached) return null;
      if (!oldest || reached.monotonicMs < oldest.monotonicMs) oldest = reached;
    }
    return oldest;
  }

  /** Waits until this node has all that the owners wrote more than `maxMs` before this call, but for `without` of them. Resolves with the
   *  owners that are late, the latest first: after `timeoutMs` they may be too many. Throws Unavailable if too many requests wait. */
  async reach({ maxMs, without }: StalenessBound, timeoutMs: number): Promise<LateOwner[]> {
    const began = this.#now();
    const isFresh = (asked: Instant | null | undefined): boolean =>
      asked ? asked.monotonicMs > began.monotonicMs || ageMs(asked, began) < maxMs : false;
    const lateNow = (): Owner[] => this.#others.filter(({ id }) => !isFresh(this.#reached.get(id)));
    const isMet = (): boolean => {
      const late = lateNow();
      if (late.length <= without) return true;
      for (const { id } of late) if (!isFresh(this.#pending.get(id)?.lastAsked)) this.#o.ask(id);
      return false;
    };
    if (this.#waiters.isFull && !isMet())
      throw new Unavailable("overloaded", "too many reads wait for other nodes here; try again shortly");
    await this.#waiters.until([ALL], isMet, timeoutMs);
    const late = lateNow().map(({ id, region }) => ({ id, region, stalenessMs: this.stalenessMsOf(id) }));
    return late.sort((a, b) => (b.stalenessMs ?? Number.MAX_VALUE) - (a.stalenessMs ?? Number.MAX_VALUE));
  }

  #now(): Instant {
    const { clock } = this.#o.env;
    return { wallMs: clock.wallMs(), monotonicMs: clock.monotonicMs() };
  }
}

/** A monotonic clock stands still while its machine is suspended. So the wall clock may make a watermark older, but never younger. */
function ageMs(then: Instant, now: Instant): number {
  return Math.max(now.monotonicMs - then.monotonicMs, now.wallMs - then.wallMs);
}
