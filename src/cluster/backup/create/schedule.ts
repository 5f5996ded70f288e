// The backup schedule, staggered among the nodes. Nodes agree on it without a leader and without a lock: all of them look at the newest
// backup, and each has a time of its own at which it acts. Two backups at once do no harm.

export interface ScheduleSlot {
  readonly node: string;
  /** The nodes that make backups, this one included. */
  readonly nodes: readonly string[];
  /** How many of them, by their ids, let the others go first. Shards differ in this, so that all holders have work. */
  readonly skipped?: number;
  /** True if this node lets all others go first. */
  readonly isLast?: boolean;
  readonly everyMs: number;
  /** When the newest backup was made; null if there is none. */
  readonly lastMs: number | null;
  /** When this node first looked for a backup. */
  readonly sinceMs: number;
  /** When something happened that the next backup should have at once. */
  readonly hurriedMs?: number | null;
}

export type SchedulePosition = Pick<ScheduleSlot, "node" | "nodes" | "skipped" | "isLast">;

function nodesBefore({ node, nodes, skipped = 0, isLast }: SchedulePosition): number {
  if (isLast) return nodes.length;
  const smaller = nodes.filter((other) => other < node).length;
  return skipped === 0 || nodes.length === 0 ? smaller : (smaller + (nodes.length - 1) * skipped) % nodes.length;
}

/** By what part of the interval each further node waits longer than the one before it. */
const LATER_PART = 1 / 10;
/** The same for a backup that should come at once. A later node may be the first one of its region, with a place of its own. */
const HURRIED_LATER_MS = 10_000;

/** Returns the time at which this node makes the next backup, unless another one has made it by then. The node with the smallest id acts
 *  as soon as a backup is due, the next one when it is late by a tenth of the interval, and so on. */
export function turnOf({ everyMs, lastMs, sinceMs, hurriedMs = null, ...queued }: ScheduleSlot): number {
  const dueMs = lastMs === null ? sinceMs : lastMs + everyMs;
  const [before, laterMs] = [nodesBefore(queued), everyMs * LATER_PART];
  const usualMs = dueMs + before * laterMs;
  if (hurriedMs === null || hurriedMs <= (lastMs ?? 0)) return usualMs;
  return Math.min(usualMs, hurriedMs + before * Math.min(laterMs, HURRIED_LATER_MS));
}

const OFTEN_MS_MIN = 60_000;
/** How many backups are made in the time that the log reaches back. */
const BACKUPS_OF_LOG = 3;

/** Returns the time between two backups: that of the setting, or less if the log is short. A backup needs the changes since the one before
 *  it, or moments between the two could not be restored. */
export function intervalOf(everyMs: number, historyMs: number): number {
  return Math.min(everyMs, Math.max(OFTEN_MS_MIN, historyMs / BACKUPS_OF_LOG));
}

/** Later nodes wait no longer than the sixth one: that one acts when half of the log is new. */
const LATER_NODES_MAX = 5;

/** Returns by how many bytes this node's log may grow after a backup until this node makes the next one. The rest of the log is room for
 *  the writes that come until the backup has read it. Nodes take turns as in `turnOf`. */
export function growthOfTurn(queued: SchedulePosition, logMaxBytes: number): number {
  const before = Math.min(LATER_NODES_MAX, nodesBefore(queued));
  return (logMaxBytes / BACKUPS_OF_LOG) * (1 + before * LATER_PART);
}

/** Returns the time of the newest backup, from the times of all. A backup that seems to come from the future was made by a node whose
 *  clock was wrong: it must not keep the others from making backups until then. */
export function lastOf(times: readonly number[], nowMs: number, everyMs: number): number | null {
  const known = times.filter((atMs) => atMs <= nowMs + everyMs);
  return known.length === 0 ? null : Math.max(...known);
}

const LATE_INTERVALS = 3;
const LATE_MS_MIN = 2 * 3_600_000;

/** The age from which on the newest backup is too old. */
export function lateAfterMs(everyMs: number): number {
  return Math.max(LATE_INTERVALS * everyMs, LATE_MS_MIN);
}
