import { type ActorIndex, IDS_LEVEL, VersionVector } from "../../../crdt/index.ts";
import { present } from "../../core/kernel/assert.ts";
import { Writer } from "../../core/kernel/bytes.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import { LruMap } from "../../core/kernel/lru-map.ts";
import { pollUntil } from "../../runtime/async/timeout.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Durability } from "../peers/durability.ts";
import type { Partition } from "../rows/partitions.ts";
import { runWithRandom } from "../types/abbreviated-actors.ts";
import {
  asPartition,
  type Cut,
  cutOf,
  drawLine,
  EARLIER,
  filledIn,
  isLine,
  type Line,
  type LineDetail,
  laterEntries,
  lineIn,
  matches,
  type Runs,
  surplusOver,
  tally,
} from "../types/line.ts";
import { type PartitionSeen, seenOf } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { levelOf } from "../types/write-levels.ts";
import { type LogEnd, takeBack } from "./log-positions.ts";

// Puts lines (types/line.ts) in place of the earlier runs of a replica's vectors, and checks the lines that come back in tokens.

/** How many lines of sessions are remembered as met. Any other line is checked again, which may read the log. */
const MET_MAX = 256;
const ALL = present(levelOf("all"), "it is a level");

export interface LinesOptions {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly owners: Pick<ReplicaSet, "regions" | "featureLevel">;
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

export class Lines {
  readonly #options: LinesOptions;
  /** By `keyOf`: vectors that this replica had, and that cover the line. A replica's vectors never fall, so the line stays met. */
  readonly #met = new LruMap<string, readonly VersionVector[]>(MET_MAX);

  constructor(options: LinesOptions) {
    this.#options = options;
  }

  /** True if all members can read lines. */
  get areInUse(): boolean {
    return this.#options.owners.featureLevel >= IDS_LEVEL;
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

  /** The same vectors as a line and the remaining entries. Unchanged while lines are not in use. */
  shorten(seen: readonly PartitionSeen[], detail: LineDetail = "exact"): readonly PartitionSeen[] {
    if (!this.areInUse) return seen;
    const { line, cut } = drawLine(this.#runsOf(seen), seen, detail);
    if (line.dots === 0) return seen;
    const left = seen.map(({ partition, vector }) => {
      return { partition, vector: new VersionVector(laterEntries(this.#index, vector, cut)) };
    });
    return [...left, asPartition(line)];
  }

  /** Undoes `shorten` of any replica of this shard. Waits up to `timeoutMs` for entries that the line covers. Null if they don't come, or
   *  if the log doesn't lead back to the vectors. */
  async expand(short: readonly PartitionSeen[], timeoutMs: number): Promise<readonly PartitionSeen[] | null> {
    const carried = short.find(isLine);
    if (!carried) return short;
    const line = lineIn(carried);
    const found = (await this.#awaitDots(line, timeoutMs)) && (await this.#find(line));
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

  #awaitDots(line: Line, timeoutMs: number): Promise<boolean> {
    const hasDots = (): boolean => {
      const now = this.#now;
      const cut = cutOf(this.#runsOf(now), line);
      const isUnknown = cut.named.size < [...line.named.values()].filter((dots) => dots > 0).length;
      return !isUnknown && [...surplusOver(this.#index, now, line, cut).values()].every((dots) => dots >= 0);
    };
    return hasDots() ? Promise.resolve(true) : pollUntil(this.#options.env, hasDots, timeoutMs).then(hasDots);
  }

  /** Vectors of this replica that match the line. It takes back the entries that the replica has in addition, the newest first. */
  async #find(line: Line): Promise<{ readonly seen: readonly PartitionSeen[]; readonly cut: Cut } | null> {
    const [index, now] = [this.#index, this.#now];
    const cut = cutOf(this.#runsOf(now), line);
    const floors = seenOf(this.#options.partitions.map(({ state }) => state.floor));
    // Otherwise the whole log would be read in search of records that it has lost.
    if ([...surplusOver(index, floors, line, cut).values()].some((dots) => dots > 0)) return null;
    const groupOf = (actor: ActorId): number => {
      const run = index.add(actor);
      return cut.named.has(run) || cut.later.includes(run) ? run : EARLIER;
    };
    const seen = await takeBack(this.#options.logEnd(), surplusOver(index, now, line, cut), groupOf);
    return seen && matches(index, seen, line, cut) ? { seen, cut } : null;
  }

  // ---- sessions, which may cover more than their client has seen

  /** A session that covers `seen`, with a line of this replica's current vectors. The parts of other replicas stay as they are. */
  cover(seen: readonly PartitionSeen[], detail: LineDetail): readonly PartitionSeen[] {
    const now = this.#now;
    if (!seen.some((part) => part.partition < now.length || isLine(part))) return seen;
    const runs = this.#runsOf(now);
    const { line, cut } = drawLine(runs, now, detail);
    if (line.dots === 0) return seen;
    this.#noteMet(line);
    const isReplaced = (other: Line): boolean => {
      const ofOther = cutOf(runs, other);
      const isMet = this.#met.has(keyOf(other)) || matches(runs.index, now, other, ofOther);
      const hasEntries = (run: number): boolean => now.some(({ vector }) => vector.seqAt(runs.index, run) > 0);
      return isMet && cut.later.every((run) => ofOther.later.includes(run) || !hasEntries(run));
    };
    const left = seen.flatMap((part) => {
      const here = now[part.partition]?.vector;
      if (!here) return isLine(part) && isReplaced(lineIn(part)) ? [] : [part];
      const entries = laterEntries(runs.index, part.vector, cut);
      for (const { actor, to } of part.vector.missingFrom(here)) entries.set(actor, to);
      return entries.size === 0 ? [] : [{ partition: part.partition, vector: new VersionVector(entries) }];
    });
    return [...left, asPartition(line, left)];
  }

  /** Resolves with those lines of a session that this replica can't show to have within `timeoutMs`. */
  async unmet(lines: readonly PartitionSeen[], timeoutMs: number): Promise<PartitionSeen[]> {
    const areMet = await Promise.all(lines.map((carried) => this.#meet(lineIn(carried), timeoutMs)));
    return lines.filter((_, at) => !areMet[at]);
  }

  async #meet(line: Line, timeoutMs: number): Promise<boolean> {
    if (this.#met.get(keyOf(line))) return true;
    const { env, durability, partitions } = this.#options;
    const untilMs = env.clock.monotonicMs() + timeoutMs;
    if (!(await this.#awaitDots(line, timeoutMs))) return false;
    if (!(await this.#find(line))) {
      // Entries have arrived in another order, or the log was truncated. Waiting wouldn't change that, but
      // a replica that has all that any owner has can serve every session.
      const leftMs = untilMs - env.clock.monotonicMs();
      if (leftMs <= 0 || (await durability.join([...partitions.keys()], ALL, leftMs)).length > 0) return false;
    }
    this.#noteMet(line);
    return true;
  }

  #noteMet(line: Line): void {
    if (this.#met.get(keyOf(line))) return;
    const vectors = this.#options.partitions.map(({ state }) => state.vector.copy());
    this.#met.set(keyOf(line), vectors, 1);
  }

  /** True if this part of a session is a line, and every owner is known to have what it covers. */
  isEverywhere(part: PartitionSeen): boolean {
    const met = isLine(part) ? this.#met.get(keyOf(lineIn(part))) : undefined;
    return met?.every((vector, at) => this.#options.partitions[at]?.stable?.vector.reaches(vector)) ?? false;
  }

  // ---- contexts, which must not cover more than their reader has seen

  /** A line for the earlier runs of one partition's vector, and the vector that it stands for. */
  ofPartition(seen: PartitionSeen): { readonly line: PartitionSeen; readonly covered: VersionVector } {
    const { line, cut } = drawLine(this.#runsOf([seen]), [seen], "exact");
    return { line: asPartition(line), covered: filledIn(this.#index, seen.vector, cut, []) };
  }

  /** The vector of such a line together with the listed runs. `behind`: this replica is missing some of the line's entries. `differs`: it
   *  has other entries of the earlier runs, which the reader may not have seen. */
  inPartition(
    partition: number,
    carried: PartitionSeen,
    listed: readonly ListedRun[],
  ): VersionVector | "behind" | "differs" {
    const [index, line] = [this.#index, lineIn(carried)];
    const { vector } = present(this.#options.partitions[partition], "the context is of this layout").state;
    const here = [{ partition, vector }];
    const cut = cutOf(this.#runsOf(here), line);
    if (!matches(index, here, line, cut)) return tally(index, here, cut.later).dots < line.dots ? "behind" : "differs";
    const entries = listed.flatMap(({ random, startBits, seq }) => {
      const run = runWithRandom(index, random);
      const isKnown = run !== undefined && index.startAt(run) % START_BITS_MODULUS === startBits;
      return isKnown ? [[index.actorAt(run), seq] as const] : [];
    });
    return filledIn(index, vector, cut, entries);
  }
}

function keyOf({ dots, digest }: Line): string {
  return `${dots} ${digest}`;
}
