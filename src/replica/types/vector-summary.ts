import { type ActorIndex, groupsOf, VectorDigest, VersionVector } from "../../../crdt/index.ts";
import { mixed } from "../../kernel/hashing.ts";
import { type ActorId, nodeOfActor } from "../../kernel/ids.ts";
import { placeholderOf, randomOfActor, runWithRandom } from "./abbreviated-actors.ts";
import type { PartitionSeen } from "./records.ts";

// Vector summaries. A token says what its client has seen, as one version vector for each partition. A vector has a seq
// for each run (one process of a node, from start to stop), so it grows with each restart, but a token must fit a
// header. A vector summary replaces most runs by a count of their dots (the sum of their seqs in all partitions) and a
// digest. Its size depends only on the number of owners. The replica that reads it fills in the seqs from its own data.
//
// Making a summary. Runs are grouped: one group for each owner, and one for all other writers together. Only runs with
// entries in the given vectors count. The two runs of a group that started last are its last runs, which may still
// grow, and the rest are its earlier runs. `dots` and `digest` are taken over all covered runs, and depend on `detail`:
//
//   exact  Covers the earlier runs. The token lists the last runs beside the summary, with their seqs. `named` has each
//          owner's newest earlier run with its dots or, if the owner has no earlier run, its first run with 0.
//   sums   Covers all runs. `named` has the last runs of each group, with their dots.
//   total  Covers all runs. `named` is empty and there are no cutoffs, so no replica has a later run (see below).
//
// A node's cutoff is the start of its earliest named run. The summary covers the node's runs before the cutoff, and its
// named runs with more than 0 dots. Its other runs are called later. Nodes without a named run share the cutoff
// `othersBeforeMs`: the start of the older last run of the other writers, or 0 if those writers have no earlier run.
//
// Reading a summary. A replica ignores its later runs. It compares its dots with the summary's for each covered named
// run, and for all other covered runs together. If any count is lower, the replica is behind, and waits. If a count is
// higher, it takes that many dots of those runs back, newest in its own log first. It fails if the log no longer has
// them, or if the digest then differs. Otherwise the result is its covered seqs, plus the seqs that the token lists.
//
// Example. The owners are a and b, and x is a former owner. Runs are numbered in the order of their starts, and "5/2"
// means seq 5 in partition 0 and seq 2 in partition 1.
//
//   vectors  a1 5/2, a2 3/0, a3 1/1, a4 0/4    b1 2/2, b2 6/0    x1 1/0
//   exact    dots 10 (a1 and a2)    named a2: 3, b1: 0                         listed beside it: a3, a4, b1, b2, x1
//   sums     dots 27                named a3: 2, a4: 4, b1: 4, b2: 6, x1: 1    nothing is listed
//   total    dots 27                nothing is named                           nothing is listed
//
// Another replica reads these summaries. "Ok" means that it gets exactly the vectors above. It differs only in having:
//
//   a4 0/5             exact: ok, a4 is later.  sums, total: ok, after taking back one dot
//   a new run, a5 1/0  exact, sums: ok, a5 is later.  total: ok, after taking back one dot
//   no a4              exact: ok, the token lists a4.  sums, total: behind
//   a2 2/0             behind, with each detail
//   a1 6/2             ok if a1's seq 6 is the newest of the compared entries in its log. Otherwise it fails
//   a1 4/3             fails, with each detail: the counts are equal, but the digest differs
//
// Invariant: unless digests collide, a summary is read as exactly the seqs that it was made from, or not at all.
//
// The functions here are pure. read/vector-summaries.ts applies them to three kinds of token:
// - A feed position uses the first detail that fits. If reading fails, the feed starts again with all records.
// - A session does so only if it is too long otherwise. Its summary covers all that the issuing replica has. If reading
//   fails, the replica catches up with all owners instead.
// - A context (db/tokens/context-summary.ts) that is too long otherwise has an `exact` summary of one partition. No dot
//   is taken back: without a match, the write gets 503 if the replica has fewer covered dots in all, and otherwise 400.
// Feed positions and sessions omit a summary of 0 dots. See also docs/internals/replication.md, Vector summaries.

export interface VectorSummary {
  /** Some runs by their random bytes, each with the number of its dots that the summary covers in all partitions. The
   *  earliest of a node's named runs is that node's cutoff: the summary covers no later run that it doesn't name. */
  readonly named: ReadonlyMap<number, number>;
  /** The cutoff of all nodes without a named run. */
  readonly othersBeforeMs: number;
  /** All dots that the summary covers. */
  readonly dots: number;
  readonly digest: Digest;
}

type Digest = readonly [number, number];

/** What a summary does with the last runs of each owner, which may still grow. `exact` leaves them to the token, which
 *  lists their seqs. `sums` covers them with one number each, and `total` with one number for all. The less detail, the
 *  more often a replica has moved on, and must find the vectors in its log. */
export const SUMMARY_DETAILS = ["exact", "sums", "total"] as const;
export type SummaryDetail = (typeof SUMMARY_DETAILS)[number];

/** The current run of an owner, and the run before it, whose last entries may still be in flight. */
const LAST_RUNS = 2;
const AFTER_ALL_MS = 2 ** 47;

/** The runs of one replica that a summary treats specially, by their numbers in the index. It covers all other runs
 *  together. */
export interface Cut {
  /** With the dots that the summary covers. */
  readonly named: ReadonlyMap<number, number>;
  /** The summary covers nothing of these. */
  readonly later: readonly number[];
}

/** A replica's runs and owners. The index must have all actors of the vectors that are passed with it. */
export interface Runs {
  readonly index: ActorIndex;
  readonly owners: readonly string[];
}

export function summarize(
  runs: Runs,
  seen: readonly PartitionSeen[],
  detail: SummaryDetail,
): { summary: VectorSummary; cut: Cut } {
  const { index, owners } = runs;
  const named = new Map<number, number>();
  const name = (run: number, dots: number): void => void named.set(randomOfActor(index.actorAt(run)), dots);
  let othersBeforeMs = AFTER_ALL_MS;
  for (const [group, all] of detail === "total" ? [] : groupsOf(index, owners).entries()) {
    const last = lastPresent(index, all, seen);
    const cutoff = last.slice(0, LAST_RUNS).at(-1);
    const before = last[LAST_RUNS];
    if (detail === "sums") for (const run of last.slice(0, LAST_RUNS)) name(run, dotsOfRun(index, seen, run));
    if (group === owners.length) othersBeforeMs = before === undefined ? 0 : index.startAt(cutoff as number);
    // A replica that is behind may not know the cutoff's run yet, but it needs the run before.
    else if (detail === "exact" && before !== undefined) name(before, dotsOfRun(index, seen, before));
    else if (detail === "exact" && cutoff !== undefined) name(cutoff, 0);
  }
  const cut = cutOf(runs, { named, othersBeforeMs });
  return { summary: { named, othersBeforeMs, ...tally(index, seen, cut.later) }, cut };
}

/** The last runs and the one before them that have entries in these vectors, the newest first. */
function lastPresent(index: ActorIndex, runs: readonly number[], seen: readonly PartitionSeen[]): number[] {
  const last: number[] = [];
  for (let at = runs.length - 1; at >= 0 && last.length <= LAST_RUNS; at--)
    if (seen.some(({ vector }) => vector.seqAt(index, runs[at] as number) > 0)) last.push(runs[at] as number);
  return last;
}

/** Ignores named runs that the index doesn't have. */
export function cutOf({ index, owners }: Runs, summary: Pick<VectorSummary, "named" | "othersBeforeMs">): Cut {
  const named = new Map<number, number>();
  const cutoffs = new Map<string, number>();
  for (const [random, dots] of summary.named) {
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
    .flatMap((runs, group) => (cutoffs.has(owners[group] ?? "") ? [] : from(runs, summary.othersBeforeMs)))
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
): Pick<VectorSummary, "dots" | "digest"> {
  let dots = 0;
  let low = 0;
  let high = 0;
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

/** The key of `surplusOver` for the runs that a summary covers together. */
export const EARLIER = -1;

/** How many more dots these vectors have than the summary, for each named run and for EARLIER. A number is negative if
 *  they have fewer. */
export function surplusOver(
  index: ActorIndex,
  seen: readonly PartitionSeen[],
  summary: VectorSummary,
  { named, later }: Cut,
): Map<number, number> {
  const surplus = new Map([...named].map(([run, dots]) => [run, dotsOfRun(index, seen, run) - dots]));
  let earlier = seen.reduce((dots, { vector }) => dots + vector.dots, 0) - summary.dots;
  for (const run of later) earlier -= dotsOfRun(index, seen, run);
  for (const dots of surplus.values()) earlier -= dots;
  return surplus.set(EARLIER, earlier);
}

export function matches(
  index: ActorIndex,
  seen: readonly PartitionSeen[],
  summary: VectorSummary,
  { later }: Cut,
): boolean {
  const { dots, digest } = tally(index, seen, later);
  return dots === summary.dots && digest[0] === summary.digest[0] && digest[1] === summary.digest[1];
}

/** The entries of a vector that the summary leaves out. */
export function laterEntries(index: ActorIndex, vector: VersionVector, { later }: Cut): Map<ActorId, number> {
  const entries = new Map<ActorId, number>();
  for (const run of later) {
    const seq = vector.seqAt(index, run);
    if (seq > 0) entries.set(index.actorAt(run), seq);
  }
  return entries;
}

/** The vector that a summary and these entries stand for. @param base a vector that matches the summary */
export function filledIn(
  index: ActorIndex,
  base: VersionVector,
  { later }: Cut,
  entries: Iterable<readonly [ActorId, number]>,
): VersionVector {
  return base.with(new Map([...later.map((run) => [index.actorAt(run), 0] as const), ...entries]));
}

// A summary travels among the vectors, as a partition with a number that no replica has. So nodes that don't hold its
// shard renumber it and pass it on like any other part of a session.

const FIRST_SLOT = 2 ** 14;
const SLOTS = 2 ** 14;
/** The summary's numbers are stored under these random bytes. */
const FIELDS = [0, 1, 2, 3].map(placeholderOf);

export function isSummary({ partition }: Pick<PartitionSeen, "partition">): boolean {
  return partition >= FIRST_SLOT && partition < FIRST_SLOT + SLOTS;
}

/** Different summaries get different numbers, or joining two sessions would mix them up. A mixed summary matches
 *  nothing.
 *  @param beside what the token has already */
export function asPartition(summary: VectorSummary, beside: readonly PartitionSeen[] = []): PartitionSeen {
  const fields = [summary.othersBeforeMs, summary.dots, ...summary.digest];
  const entries = [
    ...fields.map((field, at) => [FIELDS[at] as ActorId, field + 1] as const),
    ...[...summary.named].map(([random, dots]) => [placeholderOf(random), dots + 1] as const),
  ];
  let slot = [...summary.named.keys(), ...fields].reduce((hash, word) => mixed(hash, word >>> 0), 0) >>> 0;
  while (beside.some(({ partition }) => partition === FIRST_SLOT + (slot % SLOTS))) slot += 1;
  return { partition: FIRST_SLOT + (slot % SLOTS), vector: new VersionVector(entries) };
}

export function summaryIn({ vector }: PartitionSeen): VectorSummary {
  const [othersBeforeMs = 0, dots = 0, low = 0, high = 0] = FIELDS.map((field) => vector.seq(field) - 1);
  const runs = vector.entries().filter(([actor]) => !FIELDS.includes(actor));
  const named = new Map(runs.map(([actor, seq]) => [randomOfActor(actor), seq - 1]));
  return { named, othersBeforeMs, dots, digest: [low, high] };
}
