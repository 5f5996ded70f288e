import { LruMap } from "../../kernel/lru-map.ts";
import type { Clock, Log } from "../env/env.ts";

// Deduplication of log lines, so that a lasting fault doesn't flood the log.

/** Events that repeat while a fault lasts, each with the fields that identify the fault. Changed numbers in the other fields don't make
 *  a new fault: ports, delays and counts differ each time. */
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

const REPEAT_MS = 60_000;
/** Most faults that are remembered. Further ones are logged as if they were new. */
const FAULTS_MAX = 1_024;

interface LoggedLine {
  readonly text: string;
  readonly atMs: number;
  /** Repetitions that were suppressed since the last line. */
  held: number;
}

type Fields = Record<string, unknown>;

/** A log that writes one line when a fault begins and then one each minute, with the number of suppressed lines. A different message
 *  about the same subject, such as a link that is up again, is logged at once. */
export function withoutRepeats(log: Log, clock: Pick<Clock, "monotonicMs">): Log {
  const logged = new LruMap<string, LoggedLine>(FAULTS_MAX);
  const write =
    (level: "debug" | "info" | "warn" | "error"): Log["info"] =>
    (event, fields = {}) => {
      const held = countSuppressed(logged, clock.monotonicMs(), event, fields);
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

/** Returns how many similar lines were suppressed before this line, or null if this line must be suppressed, too. */
function countSuppressed(
  logged: LruMap<string, LoggedLine>,
  nowMs: number,
  event: string,
  fields: Fields,
): number | null {
  const keyFields = LASTING[event];
  if (!keyFields) return 0;
  const key = JSON.stringify([event, ...keyFields.map((name) => fields[name])]);
  const text = JSON.stringify({ ...fields, ...Object.fromEntries(keyFields.map((name) => [name, null])) }).replace(
    /\d+/g,
    "",
  );
  const previous = logged.get(key);
  const isSame = previous?.text === text;
  if (isSame && nowMs - previous.atMs < REPEAT_MS) {
    previous.held += 1;
    return null;
  }
  logged.set(key, { text, atMs: nowMs, held: 0 }, 1);
  return isSame ? previous.held : 0;
}
