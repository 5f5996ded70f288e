import { type ActorIndex, groupsOf, VectorDigest, VersionVector } from "../../../crdt/index.ts";
import { mixed } from "../../core/kernel/hashing.ts";
import { type ActorId, nodeOfActor } from "../../core/kernel/ids.ts";
import { placeholderOf, randomOfActor, runWithRandom } from "./abbreviated-actors.ts";
import type { PartitionSeen } from "./records.ts";

// Pure: the line, by which a token stands for all earlier runs of a replica's vectors (docs/internals/replication.md, Lines in tokens).
// Like the short form on links, it has a cutoff for each owner, one for all other writers, and a digest. Its size depends only on the
// number of owners. A replica fills in its own vectors, and believes the result only if the digest matches.

export interface Line {
  /** Some runs by their random bytes, each with the number of its dots that the line covers in all partitions. The earliest of a node's
   *  named runs is that node's cutoff: the line covers no later run that it doesn't name. */
  readonly named: ReadonlyMap<number, number>;
  /** The cutoff of all nodes without a named run. */
  readonly othersBeforeMs: number;
  /** All dots that the line covers. */
  readonly dots: number;
  readonly digest: Digest;
}

type Digest = readonly [number, number];

/** What a line does with the last runs of each owner, which may still grow. `exact` leaves them to the token, which lists their seqs.
 *  `sums` covers them with one number each, and `total` with one number for all. The less detail, the more often a replica has moved on,
 *  and must find the vectors in its log. */
export const LINE_DETAILS = ["exact", "sums", "total"] as const;
export type LineDetail = (typeof LINE_DETAILS)[number];

/** The current run of an owner, and the run before it, whose last entries may still be in flight. */
const LAST_RUNS = 2;
const AFTER_ALL_MS = 2 ** 47;

/** The runs of one replica that a line treats specially, by their numbers in the index. It covers all other runs together. */
export interface Cut {
  /** With the dots that the line covers. */
  readonly named: ReadonlyMap<number, number>;
  /** The line covers nothing of these. */
  readonly later: readonly number[];
}

/** A replica's runs and owners. The index must have all actors of the vectors that are passed with it. */
export interface Runs {
  readonly index: ActorIndex;
  readonly owners: readonly string[];
}

export function drawLine(runs: Runs, seen: readonly PartitionSeen[], detail: LineDetail): { line: Line; cut: Cut } {
  const { index, owners } = runs;
  const named = new Map<number, number>();
  const name = (run: number, dots: number): void => void named.set(randomOfActor(index.actorAt(run)), dots);
  let othersBeforeMs = AFTER_ALL_MS;
  for (const [group, all] of detail === "total" ? [] : groupsOf(index, owners).entries()) {
    const last = lastPresent(index, all, seen);
    const [cutoff, before] = [last.slice(0, LAST_RUNS).at(-1), last[LAST_RUNS]];
    if (detail === "sums") for (const run of last.slice(0, LAST_RUNS)) name(run, dotsOfRun(index, seen, run));
    if (group === owners.length) othersBeforeMs = before === undefined ? 0 : index.startAt(cutoff as number);
    // A replica that is behind may not know the cutoff's run yet, but it needs the run before.
    else if (detail === "exact" && before !== undefined) name(before, dotsOfRun(index, seen, before));
    else if (detail === "exact" && cutoff !== undefined) name(cutoff, 0);
  }
  const cut = cutOf(runs, { named, othersBeforeMs });
  return { line: { named, othersBeforeMs, ...tally(index, seen, cut.later) }, cut };
}

/** The last runs and the one before them that have entries in these vectors, the newest first. */
function lastPresent(index: ActorIndex, runs: readonly number[], seen: readonly PartitionSeen[]): number[] {
  const last: number[] = [];
  for (let at = runs.length - 1; at >= 0 && last.length <= LAST_RUNS; at--)
    if (seen.some(({ vector }) => vector.seqAt(index, runs[at] as number) > 0)) last.push(runs[at] as number);
  return last;
}

/** Ignores named runs that the index doesn't have. */
export function cutOf({ index, owners }: Runs, line: Pick<Line, "named" | "othersBeforeMs">): Cut {
  const named = new Map<number, number>();
  const cutoffs = new Map<string, number>();
  for (const [random, dots] of line.named) {
    const run = runWithRandom(index, random);
    if (run === undefined) continue;
    if (dots > 0) named.set(run, dots);
    const node = nodeOfActor(index.actorAt(run));
    cutoffs.set(node, Math.min(index.startAt(run), cutoffs.get(node) ?? AFTER_ALL_MS));
  }
  const from = (runs: readonly number[], ms: number): readonly number[] =>
    runs.slice(runs.findLastIndex((run) => index.startAt(run) < ms) + 1);
  const ofNamed = [...cutoffs].flatMap(([node, ms]) => from(index.runsOf(node), ms));
  const ofOthers = groupsOf(index, owners)
    .flatMap((runs, group) => (cutoffs.has(owners[group] ?? "") ? [] : from(runs, line.othersBeforeMs)))
    .filter((run) => !cutoffs.has(nodeOfActor(index.actorAt(run))));
  return { named, later: [...ofNamed, ...ofOthers].filter((run) => !named.has(run)) };
}

function dotsOfRun(index: ActorIndex, seen: readonly PartitionSeen[], run: number): number {
  return seen.reduce((dots, { vector }) => dots + vector.seqAt(index, run), 0);
}

/** The dots and the digest of these vectors without the later runs. It visits only recent entries and later runs. */
export function tally(
  index: ActorIndex,
  seen: readonly PartitionSeen[],
  later: readonly number[],
): Pick<Line, "dots" | "digest"> {
  let [dots, low, high] = [0, 0, 0];
  for (const { partition, vector } of seen) {
    const { settled, recent } = vector.parts;
    const digest = new VectorDigest();
    let here = settled.dots;
    const add = (run: number, seq: number, sign: 1 | -1): void => {
      digest.add(index.hashAt(run, 0), index.hashAt(run, 1), seq, sign);
      here += sign * seq;
    };
    digest.addSum(settled.digest);
    for (const [actor, seq] of recent) {
      const run = index.add(actor);
      add(run, settled.seq(actor), -1);
      add(run, seq, 1);
    }
    for (const run of later) add(run, vector.seqAt(index, run), -1);
    if (here === 0) continue;
    dots += here;
    low = (low + mixed(digest.words[0], partition)) >>> 0;
    high = (high + mixed(digest.words[1], partition)) >>> 0;
  }
  return { dots, digest: [low, high] };
}

/** The key of `surplusOver` for the runs that a line covers together. */
export const EARLIER = -1;

/** How many more dots these vectors have than the line, for each named run and for EARLIER. A number is negative if they have fewer. */
export function surplusOver(
  index: ActorIndex,
  seen: readonly PartitionSeen[],
  line: Line,
  { named, later }: Cut,
): Map<number, number> {
  const surplus = new Map([...named].map(([run, dots]) => [run, dotsOfRun(index, seen, run) - dots]));
  let earlier = seen.reduce((dots, { vector }) => dots + vector.dots, 0) - line.dots;
  for (const run of later) earlier -= dotsOfRun(index, seen, run);
  for (const dots of surplus.values()) earlier -= dots;
  return surplus.set(EARLIER, earlier);
}

export function matches(index: ActorIndex, seen: readonly PartitionSeen[], line: Line, { later }: Cut): boolean {
  const { dots, digest } = tally(index, seen, later);
  return dots === line.dots && digest[0] === line.digest[0] && digest[1] === line.digest[1];
}

/** The entries of a vector that the line leaves out. */
export function laterEntries(index: ActorIndex, vector: VersionVector, { later }: Cut): Map<ActorId, number> {
  const entries = new Map<ActorId, number>();
  for (const run of later) {
    const seq = vector.seqAt(index, run);
    if (seq > 0) entries.set(index.actorAt(run), seq);
  }
  return entries;
}

/** The vector that a line and these entries stand for. @param base a vector that matches the line */
export function filledIn(
  index: ActorIndex,
  base: VersionVector,
  { later }: Cut,
  entries: Iterable<readonly [ActorId, number]>,
): VersionVector {
  return base.with(new Map([...later.map((run) => [index.actorAt(run), 0] as const), ...entries]));
}

// A line travels among the vectors, as a partition with a number that no replica has. So nodes that don't hold its shard renumber it and
// pass it on like any other part of a session.

const FIRST_SLOT = 2 ** 14;
const SLOTS = 2 ** 14;
/** The line's numbers are stored under these random bytes. */
const FIELDS = [0, 1, 2, 3].map(placeholderOf);

export function isLine({ partition }: Pick<PartitionSeen, "partition">): boolean {
  return partition >= FIRST_SLOT && partition < FIRST_SLOT + SLOTS;
}

/** Different lines get different numbers, or joining two sessions would mix them up. A mixed line matches nothing.
 *  @param beside what the token has already */
export function asPartition(line: Line, beside: readonly PartitionSeen[] = []): PartitionSeen {
  const fields = [line.othersBeforeMs, line.dots, ...line.digest];
  const entries = [
    ...fields.map((field, at) => [FIELDS[at] as ActorId, field + 1] as const),
    ...[...line.named].map(([random, dots]) => [placeholderOf(random), dots + 1] as const),
  ];
  let slot = [...line.named.keys(), ...fields].reduce((hash, word) => mixed(hash, word >>> 0), 0) >>> 0;
  while (beside.some(({ partition }) => partition === FIRST_SLOT + (slot % SLOTS))) slot += 1;
  return { partition: FIRST_SLOT + (slot % SLOTS), vector: new VersionVector(entries) };
}

export function lineIn({ vector }: PartitionSeen): Line {
  const [othersBeforeMs = 0, dots = 0, low = 0, high = 0] = FIELDS.map((field) => vector.seq(field) - 1);
  const runs = vector.entries().filter(([actor]) => !FIELDS.includes(actor));
  const named = new Map(runs.map(([actor, seq]) => [randomOfActor(actor), seq - 1]));
  return { named, othersBeforeMs, dots, digest: [low, high] };
}
