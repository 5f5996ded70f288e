import { type ActorIndex, VersionVector } from "../../../crdt/index.ts";
import { present } from "../../kernel/assert.ts";
import { Writer } from "../../kernel/bytes.ts";
import type { ActorId } from "../../kernel/ids.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { pollUntil } from "../../runtime/async/timeout.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Durability } from "../peers/durability.ts";
import type { Partition } from "../rows/partitions.ts";
import { runWithRandom } from "../types/abbreviated-actors.ts";
import { type PartitionSeen, seenOf } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import {
  asPartition,
  type Cut,
  cutOf,
  EARLIER,
  filledIn,
  isSummary,
  laterEntries,
  matches,
  type Runs,
  type SummaryDetail,
  summarize,
  summaryIn,
  surplusOver,
  tally,
  type VectorSummary,
} from "../types/vector-summary.ts";
import { levelOf } from "../types/write-levels.ts";
import { type LogEnd, takeBack } from "./log-positions.ts";

// Puts vector summaries in place of the earlier runs of a replica's vectors, and checks the summaries that come back in
// tokens. types/vector-summary.ts explains summaries, with an example.

/** How many summaries of sessions are remembered as met. Any other summary is checked again, which may read the log. */
const MET_MAX = 256;
const ALL = present(levelOf("all"), "it is a level");

export interface VectorSummariesOptions {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly owners: Pick<ReplicaSet, "regions">;
  readonly partitions: readonly Pick<Partition, "state" | "stable" | "actors">[];
  readonly logEnd: () => LogEnd;
  readonly durability: Pick<Durability, "join">;
}

/** A run that a context lists. The low bits of its start tell it from another run with the same random bytes. */
export interface ListedRun {
  readonly random: number;
  readonly startBits: number;
  readonly seq: number;
}

export const START_BITS_MODULUS: number = 2 ** 21;

export class VectorSummaries {
  readonly #options: VectorSummariesOptions;
  /** By `keyOf`: vectors that this replica had, and that cover the summary. A replica's vectors never fall, so the
   *  summary stays met. */
  readonly #met = new LruMap<string, readonly VersionVector[]>(MET_MAX);

  constructor(options: VectorSummariesOptions) {
    this.#options = options;
  }

  get #index(): ActorIndex {
    return present(this.#options.partitions[0], "a replica has partitions").actors;
  }

  get #now(): PartitionSeen[] {
    return seenOf(this.#options.partitions.map(({ state }) => state.vector));
  }

  #runsOf(seen: readonly PartitionSeen[]): Runs {
    for (const { vector } of seen) vector.indexedBy(this.#index);
    return { index: this.#index, owners: [...this.#options.owners.regions.keys()] };
  }

  // ---- positions in the change feed, which are exact

  /** The same vectors as a summary and the remaining entries. */
  shorten(seen: readonly PartitionSeen[], detail: SummaryDetail = "exact"): readonly PartitionSeen[] {
    const { summary, cut } = summarize(this.#runsOf(seen), seen, detail);
    if (summary.dots === 0) return seen;
    const left = seen.map(({ partition, vector }) => {
      return { partition, vector: new VersionVector(laterEntries(this.#index, vector, cut)) };
    });
    return [...left, asPartition(summary)];
  }

  /** Undoes `shorten` of any replica of this shard. Waits up to `timeoutMs` for entries that the summary covers. Null
   *  if they don't come, or if the log doesn't lead back to the vectors. */
  async expand(short: readonly PartitionSeen[], timeoutMs: number): Promise<readonly PartitionSeen[] | null> {
    const carried = short.find(isSummary);
    if (!carried) return short;
    const summary = summaryIn(carried);
    const found = (await this.#awaitDots(summary, timeoutMs)) && (await this.#find(summary));
    if (!found) return null;
    const entries = new Map(short.map(({ partition, vector }) => [partition, vector.entries()]));
    return found.seen.map(({ partition, vector }) => {
      return { partition, vector: filledIn(this.#index, vector, found.cut, entries.get(partition) ?? []) };
    });
  }

  /** Equal for equal vectors, on all nodes. */
  digestOf(seen: readonly PartitionSeen[]): Uint8Array {
    const out = new Writer();
    for (const word of tally(this.#runsOf(seen).index, seen, []).digest)
      for (const shift of [0, 8, 16, 24]) out.u8((word >>> shift) & 0xff);
    return out.finish();
  }

  #awaitDots(summary: VectorSummary, timeoutMs: number): Promise<boolean> {
    const hasDots = (): boolean => {
      const now = this.#now;
      const cut = cutOf(this.#runsOf(now), summary);
      const isUnknown = cut.named.size < [...summary.named.values()].filter((dots) => dots > 0).length;
      return !isUnknown && [...surplusOver(this.#index, now, summary, cut).values()].every((dots) => dots >= 0);
    };
    return hasDots() ? Promise.resolve(true) : pollUntil(this.#options.env, hasDots, timeoutMs).then(hasDots);
  }

  /** Vectors of this replica that match the summary. It takes back the entries that the replica has in addition, the
   *  newest first. */
  async #find(summary: VectorSummary): Promise<{ readonly seen: readonly PartitionSeen[]; readonly cut: Cut } | null> {
    const index = this.#index;
    const now = this.#now;
    const cut = cutOf(this.#runsOf(now), summary);
    const floors = seenOf(this.#options.partitions.map(({ state }) => state.floor));
    // Otherwise the whole log would be read in search of records that it has lost.
    if ([...surplusOver(index, floors, summary, cut).values()].some((dots) => dots > 0)) return null;
    const groupOf = (actor: ActorId): number => {
      const run = index.add(actor);
      return cut.named.has(run) || cut.later.includes(run) ? run : EARLIER;
    };
    const seen = await takeBack(this.#options.logEnd(), surplusOver(index, now, summary, cut), groupOf);
    return seen && matches(index, seen, summary, cut) ? { seen, cut } : null;
  }

  // ---- sessions, which may cover more than their client has seen

  /** A session that covers `seen`, with a summary of this replica's current vectors. The parts of other replicas stay
   *  as they are. */
  cover(seen: readonly PartitionSeen[], detail: SummaryDetail): readonly PartitionSeen[] {
    const now = this.#now;
    if (!seen.some((part) => part.partition < now.length || isSummary(part))) return seen;
    const runs = this.#runsOf(now);
    const { summary, cut } = summarize(runs, now, detail);
    if (summary.dots === 0) return seen;
    this.#noteMet(summary);
    const isReplaced = (other: VectorSummary): boolean => {
      const ofOther = cutOf(runs, other);
      const isMet = this.#met.has(keyOf(other)) || matches(runs.index, now, other, ofOther);
      const hasEntries = (run: number): boolean => now.some(({ vector }) => vector.seqAt(runs.index, run) > 0);
      return isMet && cut.later.every((run) => ofOther.later.includes(run) || !hasEntries(run));
    };
    const left = seen.flatMap((part) => {
      const here = now[part.partition]?.vector;
      if (!here) return isSummary(part) && isReplaced(summaryIn(part)) ? [] : [part];
      const entries = laterEntries(runs.index, part.vector, cut);
      for (const { actor, to } of part.vector.missingFrom(here)) entries.set(actor, to);
      return entries.size === 0 ? [] : [{ partition: part.partition, vector: new VersionVector(entries) }];
    });
    return [...left, asPartition(summary, left)];
  }

  /** Resolves with those summaries of a session that this replica can't show to have within `timeoutMs`. */
  async unmet(summaries: readonly PartitionSeen[], timeoutMs: number): Promise<PartitionSeen[]> {
    const areMet = await Promise.all(summaries.map((carried) => this.#meet(summaryIn(carried), timeoutMs)));
    return summaries.filter((_, at) => !areMet[at]);
  }

  async #meet(summary: VectorSummary, timeoutMs: number): Promise<boolean> {
    if (this.#met.get(keyOf(summary))) return true;
    const { env, durability, partitions } = this.#options;
    const untilMs = env.clock.monotonicMs() + timeoutMs;
    if (!(await this.#awaitDots(summary, timeoutMs))) return false;
    if (!(await this.#find(summary))) {
      // Entries have arrived in another order, or the log was truncated. Waiting wouldn't change that, but
      // a replica that has all that any owner has can serve every session.
      const leftMs = untilMs - env.clock.monotonicMs();
      if (leftMs <= 0 || (await durability.join([...partitions.keys()], ALL, leftMs)).length > 0) return false;
    }
    this.#noteMet(summary);
    return true;
  }

  #noteMet(summary: VectorSummary): void {
    if (this.#met.get(keyOf(summary))) return;
    const vectors = this.#options.partitions.map(({ state }) => state.vector.copy());
    this.#met.set(keyOf(summary), vectors, 1);
  }

  /** True if this part of a session is a summary, and every owner is known to have what it covers. */
  isEverywhere(part: PartitionSeen): boolean {
    const met = isSummary(part) ? this.#met.get(keyOf(summaryIn(part))) : undefined;
    return met?.every((vector, at) => this.#options.partitions[at]?.stable?.vector.reaches(vector)) ?? false;
  }

  // ---- contexts, which must not cover more than their reader has seen

  /** A summary for the earlier runs of one partition's vector, and the vector that it stands for. */
  ofPartition(seen: PartitionSeen): { readonly summary: PartitionSeen; readonly covered: VersionVector } {
    const { summary, cut } = summarize(this.#runsOf([seen]), [seen], "exact");
    return { summary: asPartition(summary), covered: filledIn(this.#index, seen.vector, cut, []) };
  }

  /** The vector of such a summary together with the listed runs. `behind`: this replica is missing some of the
   *  summary's entries. `differs`: it has other entries of the earlier runs, which the reader may not have seen. */
  inPartition(
    partition: number,
    carried: PartitionSeen,
    listed: readonly ListedRun[],
  ): VersionVector | "behind" | "differs" {
    const index = this.#index;
    const summary = summaryIn(carried);
    const { vector } = present(this.#options.partitions[partition], "the context is of this layout").state;
    const here = [{ partition, vector }];
    const cut = cutOf(this.#runsOf(here), summary);
    if (!matches(index, here, summary, cut))
      return tally(index, here, cut.later).dots < summary.dots ? "behind" : "differs";
    const entries = listed.flatMap(({ random, startBits, seq }) => {
      const run = runWithRandom(index, random);
      const isKnown = run !== undefined && index.startAt(run) % START_BITS_MODULUS === startBits;
      return isKnown ? [[index.actorAt(run), seq] as const] : [];
    });
    // The reader has seen values of a run that this node doesn't know yet.
    if (entries.length < listed.length) return "behind";
    return filledIn(index, vector, cut, entries);
  }
}

function keyOf({ dots, digest }: VectorSummary): string {
  return `${dots} ${digest}`;
}
