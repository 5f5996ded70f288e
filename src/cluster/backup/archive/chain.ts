import type { ActorIndex, MissingRange, VersionVector } from "../../../../crdt/index.ts";
import { InputError, present } from "../../../kernel/assert.ts";
import { type ActorId, nodeOfActor, startOfActor } from "../../../kernel/ids.ts";
import type { BackupFile, Manifest } from "./manifest.ts";
import { rowsTag, vectorIn, type WithTable } from "./runs.ts";

// Backup chains: which full and incremental backups make up the data of a point in time, and where the log has gaps. The ends of the
// chains determine which configuration is the latest, because the nodes' clocks can't be trusted for that.

/** The files that are needed to restore the data of one moment. */
export interface Chain {
  readonly rows: readonly BackupFile[];
  /** By partition: the vector of the rows to use. */
  readonly rowsAt: readonly VersionVector[];
  /** By partition: the tag that these rows have in a file. A file may also have older rows of a partition, at another
   *  vector. */
  readonly rowsTags: readonly Uint8Array[];
  /** Has at least all runs that wrote the rows and the log. */
  readonly actors: ActorIndex;
  /** Log files, the oldest first. They may have entries that the rows already include, and entries after the requested time. */
  readonly log: readonly BackupFile[];
  /** The configuration at that moment. */
  readonly control: BackupFile;
  /** The newest configuration. Only its wrapped bucket keys can be unwrapped for sure. */
  readonly newestControl: BackupFile;
  /** By partition: the vector at which the data ends; null: the time alone says where the data ends. */
  readonly upTo: readonly VersionVector[] | null;
}

/** The part of a partition's log in a run of consecutive backups, each of which continues where the previous backup ended. There may be
 *  thousands of backups, and usually they all form one such run. */
interface Segment {
  /** The indexes of the first and the last manifest in the list. */
  readonly first: number;
  readonly last: number;
  readonly from: VersionVector;
  readonly to: VersionVector;
}

/** Returns the files for the data as of a time: each partition's newest rows from before then, and all log files that connect to those
 *  rows. That includes logs of later backups, because a node that was unreachable delivers its writes late. Throws InputError
 *  `before-first-backup`, or `backup-gap` if log entries up to that time may be in no backup. The exact time of a backup always gives
 *  that backup's data.
 *  @param manifests sorted by time
 *  @param atMs Infinity: all data in the backups, whatever their times say */
export function chainFor(manifests: readonly WithTable[], atMs: number): Chain {
  const last = manifests.findLastIndex((manifest) => manifest.atMs <= atMs);
  const isBetween = (manifests[last]?.atMs ?? atMs) < atMs;
  const newest = basesAt(manifests, last);
  const bases =
    atMs === Number.POSITIVE_INFINITY
      ? newest?.map((base, partition) => furthestBase(manifests, partition, base))
      : newest;
  const chain = chainAt(manifests, bases ?? null, { last, end: manifests.length, needed: isBetween ? last + 1 : last });
  if (atMs === Number.POSITIVE_INFINITY) return { ...chain, control: chain.newestControl };
  if (isBetween) mustHaveLateWrites(manifests, bases ?? [], atMs);
  return chain;
}

/** Throws InputError `backup-gap` if a gap after this time may contain writes from before this time. */
function mustHaveLateWrites(manifests: readonly WithTable[], bases: readonly number[], atMs: number): void {
  const actorsByGap = new Map<number, Set<ActorId>>();
  for (const [partition, base] of bases.entries()) {
    const { gap, lacking } = follow(manifests, partition, base, 0, manifests.length);
    if (gap !== null) actorsByGap.set(gap, new Set([...(actorsByGap.get(gap) ?? []), ...lacking]));
  }
  for (const [gap, actors] of [...actorsByGap].sort(([a], [b]) => a - b)) {
    const nodes = lateWriters(manifests.slice(0, gap), actors, atMs);
    if (nodes.length === 0) continue;
    const nearest = manifests.findLast((manifest) => manifest.atMs <= atMs)?.atMs ?? 0;
    throw new InputError(
      "backup-gap",
      `${gapError(manifests, gap).message}, and writes of ${nodes.join(", ")} from before ${timeText(atMs)} may be among them. ` +
        `The time of a backup, such as ${timeText(nearest)}, gives the data without such writes`,
    );
  }
}

/** Returns the files for exactly the data that one backup describes: the digests in its manifest are those of this data. Throws like
 *  `chainFor`.
 *  @param at the index of the backup's manifest in the list */
export function chainTo(manifests: readonly WithTable[], at: number): Chain {
  const upTo =
    manifests[at]?.partitions.map((_, partition) => vectorIn(manifestAt(manifests, at), partition, "to")) ?? [];
  return { ...chainAt(manifests, basesAt(manifests, at), { last: at, end: at + 1, needed: at }), upTo };
}

interface Span {
  /** The index of the last manifest whose rows are used. */
  readonly last: number;
  /** The index after the last manifest whose log is used. */
  readonly end: number;
  /** The index of the last manifest whose log must connect without a gap. */
  readonly needed: number;
}

/** @param bases by partition, the index of the manifest whose rows are used; null if a partition has no rows */
function chainAt(manifests: readonly WithTable[], bases: readonly number[] | null, { last, end, needed }: Span): Chain {
  if (!bases) throw tooEarly(manifests);
  const logs = new Map<number, Set<number>>();
  for (const [partition, base] of bases.entries()) {
    const { used, gap } = follow(manifests, partition, base, 0, end);
    if (gap !== null && gap <= needed) throw gapError(manifests, gap);
    for (const at of used) logs.set(at, (logs.get(at) ?? new Set()).add(partition));
  }
  const filesOf = (kind: BackupFile["kind"], at: number, isWanted: (partition: number) => boolean): BackupFile[] =>
    manifests[at]?.files.filter((file) => file.kind === kind && (file.partitions?.some(isWanted) ?? true)) ?? [];
  const controlAt = (at: number): BackupFile =>
    present(filesOf("control", at, () => true)[0], "each manifest names a file with the configuration");
  return {
    rows: [...new Set(bases)]
      .sort(byNumber)
      .flatMap((at) => filesOf("rows", at, (partition) => bases[partition] === at)),
    rowsAt: bases.map((at, partition) => rowsAt(manifests, partition, at)),
    rowsTags: bases.map((at, partition) => rowsTag(manifestAt(manifests, at).format, rowsAt(manifests, partition, at))),
    actors: manifestAt(manifests, last).table.actors,
    log: [...logs.keys()].sort(byNumber).flatMap((at) => filesOf("log", at, (id) => logs.get(at)?.has(id) ?? false)),
    control: controlAt(last),
    newestControl: controlAt(newestConfigured(manifests)),
    upTo: null,
  };
}

/** Finds log entries that are in no backup, although later backups continue from them. Returns an InputError for each such backup. */
export function gapsIn(manifests: readonly WithTable[]): InputError[] {
  return gapIndexes(manifests, false).map((at) => gapError(manifests, at));
}

/** Returns the periods between backups that can't be restored. Unlike `gapsIn`, this also counts a backup that stored new rows because the
 *  log was truncated. */
export function lostTimesIn(manifests: readonly WithTable[]): { readonly fromMs: number; readonly toMs: number }[] {
  const timeAt = (at: number): number => manifests[at]?.atMs ?? 0;
  return gapIndexes(manifests, true).map((at) => ({ fromMs: timeAt(at - 1), toMs: timeAt(at) }));
}

/** @param withNextRows the log of the next backup with rows must connect, too */
function gapIndexes(manifests: readonly WithTable[], withNextRows: boolean): number[] {
  const gaps = new Set<number>();
  for (const partition of manifests[0]?.partitions.keys() ?? []) {
    const bases = [...manifests.keys()].filter((at) => hasRows(manifests, partition, at));
    for (const [i, base] of bases.entries()) {
      const end = Math.min(manifests.length, (bases[i + 1] ?? manifests.length) + Number(withNextRows));
      // Older backups are seldom needed.
      if (follow(manifests, partition, base, base, end).gap === null) continue;
      const { gap } = follow(manifests, partition, base, 0, end);
      if (gap !== null) gaps.add(gap);
    }
  }
  return [...gaps].sort(byNumber);
}

/** Returns the index of the first backup from which all data can be restored; -1 if there is none. */
export function firstComplete(manifests: readonly Manifest[]): number {
  return manifests.findIndex((_, at) => basesAt(manifests, at) !== null);
}

function hasRows(manifests: readonly Manifest[], partition: number, at: number): boolean {
  return (manifests[at]?.partitions[partition]?.rowsAt ?? null) !== null;
}

function rowsAt(manifests: readonly WithTable[], partition: number, at: number): VersionVector {
  return vectorIn(manifestAt(manifests, at), partition, "rowsAt");
}

function manifestAt(manifests: readonly WithTable[], at: number): WithTable {
  return present(manifests[at], "the index is of this list");
}

/** True if the log of a backup begins exactly where that of the backup before it ends. Texts are comparable only within one table. */
function continues(manifests: readonly WithTable[], partition: number, at: number): boolean {
  const [before, next] = [manifestAt(manifests, at - 1), manifestAt(manifests, at)];
  if (before.table === next.table) return before.partitions[partition]?.to === next.partitions[partition]?.from;
  return vectorIn(before, partition, "to").equals(vectorIn(next, partition, "from"));
}

function hasLog(manifests: readonly Manifest[], partition: number, at: number): boolean {
  const { from, to } = manifests[at]?.partitions[partition] ?? {};
  return from !== to;
}

/** Returns, by partition, the index of the last manifest up to `last` that has the partition's rows; null if a partition has none. */
function basesAt(manifests: readonly Manifest[], last: number): number[] | null {
  const bases: number[] = [];
  for (const partition of manifests[last]?.partitions.keys() ?? []) {
    let at = last;
    while (at >= 0 && !hasRows(manifests, partition, at)) at -= 1;
    if (at < 0) return null;
    bases.push(at);
  }
  return bases.length === 0 ? null : bases;
}

/** Returns the index of the manifest whose rows, followed by the log, lead to the most data. Usually that is the newest. But a backup by a
 *  node whose clock was ahead appears to be the newest for a long time. Later changes may not connect to its rows, because the log in
 *  between was truncated, or was removed with old backups. */
function furthestBase(manifests: readonly WithTable[], partition: number, newest: number): number {
  let base = newest;
  let best = follow(manifests, partition, base, 0, manifests.length);
  for (let at = newest - 1; at >= 0 && !best.hasAll; at--) {
    if (!hasRows(manifests, partition, at) || best.have.reaches(rowsAt(manifests, partition, at))) continue;
    const other = follow(manifests, partition, at, 0, manifests.length);
    if (other.gap === null && other.have.reaches(best.have)) [base, best] = [at, other];
  }
  return base;
}

/** @param base the index of the manifest whose rows are used. Its log is a separate segment, because the rows often include that log */
function segmentsOf(
  manifests: readonly WithTable[],
  partition: number,
  base: number,
  begin: number,
  end: number,
): Segment[] {
  const segments: Segment[] = [];
  for (let first = begin, last = begin; first < end; first = ++last) {
    while (last + 1 < end && last !== base && last + 1 !== base && continues(manifests, partition, last + 1)) last += 1;
    const from = vectorIn(manifestAt(manifests, first), partition, "from");
    segments.push({ first, last, from, to: vectorIn(manifestAt(manifests, last), partition, "to") });
  }
  return segments;
}

/** Connects the log to the rows of a partition. Only the vectors matter, so overlapping backups by several nodes do no harm.
 *  @param begin the index of the first manifest whose log is used
 *  @param end the index after the last such manifest
 *  @returns `used`: the manifests whose logs are needed. `gap`: the first manifest after the rows whose log doesn't connect. `lacking`: the
 *    actors whose entries are left out for that reason. `have`: the resulting vector. `hasAll`: whether all logs connect */
function follow(
  manifests: readonly WithTable[],
  partition: number,
  base: number,
  begin: number,
  end: number,
): {
  readonly used: ReadonlySet<number>;
  readonly gap: number | null;
  readonly lacking: readonly ActorId[];
  readonly have: VersionVector;
  readonly hasAll: boolean;
} {
  const have = rowsAt(manifests, partition, base);
  const used = new Set<number>();
  const segments = segmentsOf(manifests, partition, base, begin, end);
  // Logs from before the rows come last, so that a restore needs their files only for changes that no later log has.
  let open = [...segments.filter(({ first }) => first >= base), ...segments.filter(({ first }) => first < base)];
  for (let left = -1; left !== open.length;) {
    left = open.length;
    open = open.filter(({ first, last, from, to }) => {
      const missing = to.missingFrom(have);
      if (missing.some((range) => from.seq(range.actor) > range.from)) return true;
      if (missing.length === 0) return false;
      have.join(to);
      for (let at = first; at <= last; at++) if (hasLog(manifests, partition, at)) used.add(at);
      return false;
    });
  }
  // Unconnected entries from before the rows are not a gap: they never reached the node that backed up the rows.
  const after = open.filter(({ first }) => first >= base);
  const lacking = after.flatMap(({ to }) => to.missingFrom(have).map(({ actor }) => actor));
  return { used, gap: after[0]?.first ?? null, lacking, have, hasAll: open.length === 0 };
}

function byNumber(a: number, b: number): number {
  return a - b;
}

function tooEarly(manifests: readonly Manifest[]): InputError {
  const first = manifests[firstComplete(manifests)];
  return new InputError(
    "before-first-backup",
    first
      ? `there is no backup from before that time: the first one is of ${timeText(first.atMs)}`
      : "no backup in this archive has all data",
  );
}

function gapError(manifests: readonly Manifest[], gap: number): InputError {
  const [before, after] = [manifests[gap - 1], manifests[gap]];
  return new InputError(
    "backup-gap",
    `changes between the backups of ${timeText(before?.atMs ?? 0)} and ${timeText(after?.atMs ?? 0)} are missing in the archive`,
  );
}

function timeText(ms: number): string {
  return new Date(ms).toISOString();
}

/** Returns the nodes whose writes from before `atMs` may be among the changes that are missing after these backups. A node that was
 *  unreachable delivers its writes late, so a gap in the archive can contain changes from long before the gap.
 *  @param manifests the backups before the gap, sorted by time
 *  @param actors the authors of the missing changes */
function lateWriters(manifests: readonly WithTable[], actors: Iterable<ActorId>, atMs: number): string[] {
  const nodes = new Set<string>([...actors].filter((actor) => startOfActor(actor) <= atMs).map(nodeOfActor));
  return [...nodes].filter((node) => !hasWritesUpTo(manifests, node, atMs)).sort();
}

/** True if these backups have all that a node wrote up to this time. */
export function hasWritesUpTo(manifests: readonly WithTable[], node: string, atMs: number): boolean {
  const last = manifests.at(-1);
  return manifests.some((manifest) => {
    if (manifest.atMs < atMs || !last) return false;
    if (manifest.node === node) return true;
    const { heardMs = null, behindEntries = null } = manifest.owners.find((owner) => owner.node === node) ?? {};
    if (heardMs === null || heardMs < atMs || behindEntries === null) return false;
    // Under load, some entries are always in flight. The following backups have them.
    return behindEntries === 0 || entriesBeyond(last, manifest, node) >= behindEntries;
  });
}

/** How many more of a node's changes the archive has as of one backup than as of another. */
function entriesBeyond(a: WithTable, b: WithTable, node: string): number {
  const entriesIn = (ranges: readonly MissingRange[]): number =>
    ranges.reduce((sum, { actor, from, to }) => sum + (nodeOfActor(actor) === node ? to - from : 0), 0);
  return a.partitions.reduce((sum, _, partition) => {
    const [ofA, ofB] = [vectorIn(a, partition, "to"), vectorIn(b, partition, "to")];
    return sum + entriesIn(ofA.missingFrom(ofB)) - entriesIn(ofB.missingFrom(ofA));
  }, 0);
}

/** Returns the index of the backup with the newest configuration. Times are unreliable: a backup by a node whose clock was ahead appears to
 *  be the newest for a long time. So the configuration's version decides, but only among the backups that no other backup continues,
 *  because versions go backwards when a cluster is recovered from a node that was behind.
 *  @param manifests sorted by time */
export function newestConfigured(manifests: readonly (Manifest & { readonly name?: string })[]): number {
  const continued = new Set(manifests.map(({ before }) => before));
  const ends = [...manifests.entries()].filter(([, { name }]) => name === undefined || !continued.has(name));
  let newest = ends.at(-1)?.[0] ?? manifests.length - 1;
  let known = manifests[newest]?.configuration;
  for (const [at, { configuration }] of ends.reverse())
    if (known && configuration?.founding === known.founding && configuration.version > known.version)
      [newest, known] = [at, configuration];
  return newest;
}
