import { LruMap } from "../../core/kernel/lru-map.ts";
import type { Clock, Log } from "../env/env.ts";

// Deduplication of log lines, so that a lasting fault doesn't flood the log.

/** Events that repeat while a fault lasts, each with the fields that identify the fault. Other numbers don't make it a new fault:
 *  ports, delays and counts differ each time. */
const LASTING: Readonly<Record<string, readonly string[]>> = {
  "peer.link": ["peer"],
  "peer.refused": ["reason"],
  "peer.request-refused": ["op", "reason"],
  "raft.link-down": ["peer"],
  "raft.snapshot-not-sent": ["to"],
  "gossip.join-failed": ["seed"],
  "gossip.not-remembered": ["name"],
  "gossip.stalled": [],
  "plane.not-now": [],
  "plane.state-not-kept": [],
  "autopilot.not-done": [],
  "seat.refused": [],
  "sync.round-ended": ["peer"],
  "sync.pulls-failed": ["peer"],
  "repair.peer-failed": ["peer", "partition"],
  "disk.unknown": [],
  "backup.failed": ["to"],
};

const SAY_AGAIN_MS = 60_000;
/** Most faults that are remembered. Further ones are logged as if they were new. */
const FAULTS_MAX = 1_024;

interface Said {
  readonly text: string;
  readonly atMs: number;
  /** Repetitions that were held back since the last line. */
  held: number;
}

type Fields = Record<string, unknown>;

/** A log that writes one line when a fault begins and then one each minute, with the number of lines that were held back. Other
 *  news about the same thing, such as a link that is up again, is logged at once. */
export function withoutRepeats(log: Log, clock: Pick<Clock, "monotonicMs">): Log {
  const said = new LruMap<string, Said>(FAULTS_MAX);
  const write =
    (level: "debug" | "info" | "warn" | "error"): Log["info"] =>
    (event, fields = {}) => {
      const held = heldBack(said, clock.monotonicMs(), event, fields);
      if (held !== null) log[level](event, held > 0 ? { ...fields, again: held } : fields);
    };
  return {
    debug: write("debug"),
    info: write("info"),
    warn: write("warn"),
    error: write("error"),
    child: (fields) => withoutRepeats(log.child(fields), clock),
  };
}

/** How many similar lines were held back before this one. Null: hold this one back, too. */
function heldBack(said: LruMap<string, Said>, nowMs: number, event: string, fields: Fields): number | null {
  const whose = LASTING[event];
  if (!whose) return 0;
  const key = JSON.stringify([event, ...whose.map((name) => fields[name])]);
  const text = JSON.stringify({ ...fields, ...Object.fromEntries(whose.map((name) => [name, null])) }).replace(
    /\d+/g,
    "",
  );
  const before = said.get(key);
  const isSame = before?.text === text;
  if (isSame && nowMs - before.atMs < SAY_AGAIN_MS) {
    before.held += 1;
    return null;
  }
  said.set(key, { text, atMs: nowMs, held: 0 }, 1);
  return isSame ? before.held : 0;
}
