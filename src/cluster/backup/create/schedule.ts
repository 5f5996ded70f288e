// The backup schedule, staggered among the nodes. It needs neither a leader nor a lock: every node checks the time of the newest backup,
// and each node acts after a different delay. Two backups at once do no harm.

export interface ScheduleSlot {
  readonly node: string;
  /** The nodes that make backups, this one included. */
  readonly nodes: readonly string[];
  /** Rotates the order: this many nodes with the smallest ids go last. It differs by shard, to spread the work over all holders. */
  readonly skipped?: number;
  /** True if this node lets all others go first. */
  readonly isLast?: boolean;
  readonly everyMs: number;
  /** When the newest backup was made; null if there is none. */
  readonly lastMs: number | null;
  /** When this node first checked for backups. */
  readonly sinceMs: number;
  /** When something happened that requires an immediate backup. */
  readonly hurriedMs?: number | null;
}

export type SchedulePosition = Pick<ScheduleSlot, "node" | "nodes" | "skipped" | "isLast">;

function nodesBefore({ node, nodes, skipped = 0, isLast }: SchedulePosition): number {
  if (isLast) return nodes.length;
  const smaller = nodes.filter((other) => other < node).length;
  return skipped === 0 || nodes.length === 0 ? smaller : (smaller + (nodes.length - 1) * skipped) % nodes.length;
}

/** The fraction of the interval by which each node waits longer than the previous node. */
const STAGGER_FRACTION = 1 / 10;
/** The same delay for an immediate backup. It is short, because a later node may be the first of its region, with its own target. */
const HURRIED_LATER_MS = 10_000;

/** Returns the time at which this node makes the next backup, unless another node has made it by then. The node with the smallest id acts
 *  as soon as a backup is due, the next node when the backup is late by a tenth of the interval, and so on. */
export function turnOf({ everyMs, lastMs, sinceMs, hurriedMs = null, ...position }: ScheduleSlot): number {
  const dueMs = lastMs === null ? sinceMs : lastMs + everyMs;
  const [before, laterMs] = [nodesBefore(position), everyMs * STAGGER_FRACTION];
  const usualMs = dueMs + before * laterMs;
  if (hurriedMs === null || hurriedMs <= (lastMs ?? 0)) return usualMs;
  return Math.min(usualMs, hurriedMs + before * Math.min(laterMs, HURRIED_LATER_MS));
}

export const INTERVAL_MS_MIN = 60_000;
/** How many backups are made within the log's retention time. */
export const BACKUPS_OF_LOG = 3;

/** Returns the time between backups: the configured interval, or less if the log is short. A backup needs the changes since the previous
 *  backup, or moments between the two could not be restored. */
export function intervalOf(everyMs: number, historyMs: number): number {
  return Math.min(everyMs, Math.max(INTERVAL_MS_MIN, historyMs / BACKUPS_OF_LOG));
}

/** No node waits longer than the sixth, which acts when half of the log is new. */
const LATER_NODES_MAX = 5;

/** Returns how many bytes this node's log may grow after a backup before this node makes the next backup. The rest of the log is headroom
 *  for the writes that arrive until the backup has read the log. Nodes take turns as in `turnOf`. */
export function growthOfTurn(position: SchedulePosition, logMaxBytes: number): number {
  const before = Math.min(LATER_NODES_MAX, nodesBefore(position));
  return (logMaxBytes / BACKUPS_OF_LOG) * (1 + before * STAGGER_FRACTION);
}

/** Returns the time of the newest backup, ignoring backups that appear to come from the future. Those were made by a node with a wrong
 *  clock, and must not keep the other nodes from making backups until then. */
export function lastOf(times: readonly number[], nowMs: number, everyMs: number): number | null {
  const known = times.filter((atMs) => atMs <= nowMs + everyMs);
  return known.length === 0 ? null : Math.max(...known);
}

export const LATE_INTERVALS = 3;
export const LATE_MS_MIN: number = 2 * 3_600_000;

/** The age at which the newest backup counts as too old. */
export function lateAfterMs(everyMs: number): number {
  return Math.max(LATE_INTERVALS * everyMs, LATE_MS_MIN);
}
