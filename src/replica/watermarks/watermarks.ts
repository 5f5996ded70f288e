import type { ActorId, NodeId } from "../../kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import { ageMs, type Instant, instantOf } from "../../runtime/transport/instant.ts";
import type { Partition } from "../rows/partitions.ts";
import type { RunTable } from "../rows/run-table.ts";
import type { Owner, ReplicaSet } from "../types/replica-set.ts";
import { Unavailable } from "../types/unavailable.ts";
import { Waiters } from "../types/waiters.ts";
import type { Watermark } from "./codec.ts";
import { PastDigests } from "./digests.ts";
import { PendingWatermarks, type TimedWatermark } from "./pending.ts";

// Watermarks. A read with bounded staleness must include all writes that are older than its bound, whichever owner (a
// node with a replica of this data) accepted them. Silence proves nothing, because an idle owner looks like one that is
// cut off, and the clocks of other nodes can't be trusted (I15). So this node pings each other owner once a second. The
// pong carries a watermark: the seqs that the owner's current run (its process since the last start) has committed in
// each partition, and a digest of the rest that the owner vouches for. That rest is its entries of its own earlier runs
// and of nodes that aren't owners, and the names of the owners.
//
// 1. A watermark's time, `made`, is when this node sent the ping, by its own clock. It is not when the pong arrived. A
//    watermark with an earlier time than the owner's newest one is ignored, as is one of a node that isn't an owner.
// 2. A watermark is reached once this node has at least those seqs, and computes the same digest from its own data. So
//    it may have more of that run, but not more or less of the owner's other runs, or a different list of owners.
// 3. Until then it is pending, and is checked after each commit. An owner's reached time is the time of its newest
//    reached watermark. Older pending ones are dropped. At most 16 are pending: a further one replaces the newest.
// 4. The staleness is the age of the earliest reached time of all other owners. It is null (unknown) while one of them
//    has no reached time, for example a new owner. It is 0 if there is no other owner.
// 5. A read's bound is measured from the start of the read. An owner is late unless its reached time is then less than
//    `maxMs` old, or is after that start. The read waits until at most `without` owners are late, or until its timeout.
//    While it waits, it pings the late owners at once, except those whose pending watermark would be recent enough.
// 6. When an owner is removed, nobody has vouched yet for its last entries. So each reached time is lowered to that
//    owner's if it is later, or is forgotten if that owner had none. All pending watermarks are dropped.
//
// Example at node a, with the other owners b and c. Times are ms on a's clock, and "7/3" means seq 7 in partition 0 and
// seq 3 in partition 1. At first, a has 7/2 of b's current run, and 4/0 of c's. The digests are equal.
//
//   time  event                                   reached b  reached c  staleness
//   1000  a pings b and c                         none       none       null
//   1040  b's pong says 7/3, and is pending       none       none       null
//   1080  c's pong says 4/0, and is reached       none       1000       null
//   1300  a commits b's entries up to 7/3         1000       1000       300
//   2000  a pings b and c, but c is unreachable   1000       1000       1000
//   2040  b's pong says 9/3, and is pending       1000       1000       1040
//   2100  a commits b's entries up to 10/3        2000       1000       1100
//
// At 2500, the staleness is 1500. A read with `maxMs` 2000 is served at once. With `maxMs` 1500, c is late, so the read
// pings c and waits; with `without` 1 as well, it is served at once and reports c as late. If c is now removed, b's
// reached time falls to 1000, and the staleness stays 1500 until a newer watermark of b is reached.
//
// Invariant: this node has all that an owner had written before its reached time, unless the owner's disk had lost it.
// So the staleness may be overestimated, but never underestimated. For the same reason, an age is the larger of those
// by this node's monotonic clock, which stops while the machine is suspended, and by its wall clock.
//
// codec.ts has the wire format, digests.ts the digests, and pending.ts the queue. stable-vectors.ts derives which
// entries all owners have. relay/source-link.ts receives watermarks, and gives a relayed one the earliest time at which
// it can have been made. db/consistency/staleness.ts makes reads wait.

export interface WatermarksOptions {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly owners: ReplicaSet;
  readonly partitions: readonly Pick<Partition, "state" | "shown">[];
  readonly runs: RunTable;
  /** This node's current run. */
  readonly actor: () => ActorId;
  /** Asks an owner for a watermark now, and not with the next heartbeat. */
  readonly ask: (node: NodeId) => void;
  /** Called when a newer watermark of an owner has come. */
  readonly onNewer: (node: NodeId) => void;
}

/** A bound on the staleness of a read. */
export interface StalenessBound {
  readonly maxMs: number;
  /** How many owners may be late. */
  readonly without: number;
}

export interface LateOwner extends Pick<Owner, "id" | "region"> {
  /** Null if the owner has sent no watermark that this node has reached. */
  readonly stalenessMs: number | null;
}

/** The watermarks of all partitions move together, so all requests wait under one number. */
const ALL = 0;

export class Watermarks {
  readonly #options: WatermarksOptions;
  readonly #digests: PastDigests;
  /** For each owner: the newest watermark whose entries have arrived, and the newest watermark overall. */
  readonly #reached = new Map<NodeId, Omit<TimedWatermark, "isReached">>();
  readonly #newest = new Map<NodeId, TimedWatermark>();
  /** Only for owners with watermarks that wait for entries. */
  readonly #pending = new Map<NodeId, PendingWatermarks>();
  readonly #waiters: Waiters;
  #others: readonly Owner[];
  /** The earliest of `#reached`; null if an owner has none. Undefined if it must be recomputed. */
  #oldest: Instant | null | undefined;
  /** The last result of `#pastDigest`, which each pong needs. Null if it must be recomputed. */
  #past: { readonly actor: ActorId; readonly digest: number | null } | null = null;

  constructor(options: WatermarksOptions) {
    this.#options = options;
    this.#waiters = new Waiters(options.env);
    this.#digests = new PastDigests(options.runs, options.owners);
    this.#others = options.owners.others;
    options.owners.onChange(() => this.#onOwnersChanged());
  }

  stop(): void {
    this.#waiters.stop();
  }

  /** Equal on two nodes if they know the same owners. */
  get ownersDigest(): number {
    return this.#digests.ofOwners;
  }

  // ---- sending

  /** This node's watermark, as of now. */
  own(): Watermark {
    const { owners, runs } = this.#options;
    const actor = this.#options.actor();
    const pastDigest = this.#pastDigest();
    const lagMs = pastDigest === null ? null : this.stalenessMs();
    const ownDigest = this.#digests.own(owners.self, actor);
    return { actor, seqs: runs.seqsOf(actor), ownDigest, pastDigest: pastDigest ?? 0, lagMs };
  }

  /** For relaying to a node that can't reach the writer. The receiver checks the watermark, so its entries needn't be
   *  here yet. */
  newestOf(node: NodeId): { readonly watermark: Watermark; readonly ageMs: number } | null {
    const { watermark, made } = this.#newest.get(node) ?? {};
    return watermark && made ? { watermark, ageMs: Math.max(0, ageMs(made, this.#now())) } : null;
  }

  #pastDigest(): number | null {
    const actor = this.#options.actor();
    const presentOf = (node: NodeId): ActorId | undefined =>
      node === this.#options.owners.self ? actor : this.#reached.get(node)?.watermark.actor;
    if (this.#past?.actor !== actor) this.#past = { actor, digest: this.#digests.past(presentOf) };
    return this.#past.digest;
  }

  // ---- receiving

  /** @param made its writer made it at this moment of this node's clocks, or later */
  take(node: NodeId, watermark: Watermark, made: Instant): void {
    const { actor, ownDigest } = watermark;
    // In this order, because the digest of all earlier runs must be computed again after each snapshot that a new node
    // installs.
    const isReached = (): boolean => this.#options.runs.has(watermark) && this.#digests.own(node, actor) === ownDigest;
    const now = this.#now();
    // Clocks run at slightly different rates, so `made` may be in the future.
    this.#take(node, { watermark, made: made.monotonicMs > now.monotonicMs ? now : made, isReached });
  }

  #take(node: NodeId, timed: TimedWatermark): void {
    const { owners, onNewer } = this.#options;
    const previousMs = this.#newest.get(node)?.made.monotonicMs ?? Number.NEGATIVE_INFINITY;
    if (!owners.regions.has(node) || node === owners.self || timed.made.monotonicMs < previousMs) return;
    const pending = this.#pending.get(node) ?? new PendingWatermarks();
    pending.add(timed);
    this.#pending.set(node, pending);
    this.#newest.set(node, timed);
    this.#advance(node, pending);
    onNewer(node);
    // Also if nothing was reached: a request may need a newer watermark than this one.
    this.#waiters.check(ALL);
  }

  /** To be called after each commit, with the nodes that wrote it. */
  committed(writers: ReadonlySet<NodeId>): void {
    this.#digests.committed(writers);
    this.#past = null;
    let hasAdvanced = false;
    for (const [node, pending] of this.#pending) hasAdvanced = this.#advance(node, pending) || hasAdvanced;
    if (hasAdvanced) this.#waiters.check(ALL);
  }

  #advance(node: NodeId, pending: PendingWatermarks): boolean {
    const reached = pending.takeReached();
    if (pending.isEmpty) this.#pending.delete(node);
    if (!reached) return false;
    const previous = this.#reached.get(node);
    this.#reached.set(node, reached);
    if (previous?.watermark.actor !== reached.watermark.actor) this.#past = null;
    if (!this.#oldest || this.#oldest === previous?.made) this.#oldest = undefined;
    return true;
  }

  /** Earlier watermarks relied on a former owner to vouch for its own entries, so they are lowered to that owner's last
   *  watermark. */
  #onOwnersChanged(): void {
    const { owners } = this.#options;
    const former = this.#others.filter(({ id }) => !owners.regions.has(id));
    this.#others = owners.others;
    this.#oldest = undefined;
    this.#past = null;
    for (const { id } of former) {
      const last = this.#reached.get(id)?.made;
      this.#reached.delete(id);
      this.#newest.delete(id);
      this.#pending.clear();
      for (const [node, { made, watermark }] of this.#reached)
        if (!last) this.#reached.delete(node);
        else if (last.monotonicMs < made.monotonicMs) this.#reached.set(node, { made: last, watermark });
    }
    this.#waiters.check(ALL);
  }

  // ---- deciding

  /** Has this owner reported entries of its current run that haven't arrived? */
  isBehind(node: NodeId): boolean {
    const watermark = this.#pending.has(node) && this.#newest.get(node)?.watermark;
    return watermark ? !this.#options.runs.has(watermark) : false;
  }

  /** The reached watermarks of all other owners. Null unless all owners, including this node, agree on which runs have
   *  ended and have the same entries of those runs. Then each entry that any owner has is here, or belongs to a run
   *  that one of these watermarks covers. */
  ofAllOwners(): { readonly node: NodeId; readonly made: Instant; readonly lagMs: number | null }[] | null {
    const { owners } = this.#options;
    if (this.#others.length === 0 || !owners.regions.has(owners.self)) return null;
    const pastDigest = this.#pastDigest();
    const all = [...this.#reached].flatMap(([node, { made, watermark }]) =>
      watermark.pastDigest === pastDigest ? { node, made, lagMs: watermark.lagMs } : [],
    );
    return all.length === this.#others.length ? all : null;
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
    return reached ? ageMs(reached.made, this.#now()) : null;
  }

  #findOldest(): Instant | null {
    let oldest: Instant | null = null;
    for (const { id } of this.#others) {
      const reached = this.#reached.get(id)?.made;
      if (!reached) return null;
      if (!oldest || reached.monotonicMs < oldest.monotonicMs) oldest = reached;
    }
    return oldest;
  }

  /** Waits until this node has all that the owners, except `without` of them, wrote more than `maxMs` before this call.
   *  Resolves with the late owners, the most stale first; after `timeoutMs` there may be too many. Throws Unavailable
   *  if too many requests wait. */
  async reach({ maxMs, without }: StalenessBound, timeoutMs: number): Promise<LateOwner[]> {
    const began = this.#now();
    const isFresh = (made: Instant | null | undefined): boolean =>
      made ? made.monotonicMs > began.monotonicMs || ageMs(made, began) < maxMs : false;
    const lateNow = (): Owner[] => this.#others.filter(({ id }) => !isFresh(this.#reached.get(id)?.made));
    const isMet = (): boolean => {
      const late = lateNow();
      if (late.length <= without) return true;
      for (const { id } of late)
        if (!isFresh(this.#pending.has(id) ? this.#newest.get(id)?.made : null)) this.#options.ask(id);
      return false;
    };
    if (this.#waiters.isFull && !isMet())
      throw new Unavailable("overloaded", "too many reads wait for other nodes here; try again shortly");
    await this.#waiters.until([ALL], isMet, timeoutMs);
    const late = lateNow().map(({ id, region }) => ({ id, region, stalenessMs: this.stalenessMsOf(id) }));
    return late.sort((a, b) => (b.stalenessMs ?? Number.MAX_VALUE) - (a.stalenessMs ?? Number.MAX_VALUE));
  }

  #now(): Instant {
    return instantOf(this.#options.env.clock);
  }
}
