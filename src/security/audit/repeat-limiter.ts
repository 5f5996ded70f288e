import type { Timer, Timers } from "../../runtime/env/env.ts";
import type { AuditEvent } from "./line.ts";

// Rate limiting of audit events, so that a flood of refused requests can't push other events out of the log.

export interface Refusal {
  readonly why: string;
  readonly by: string | null;
  /** The client's address. */
  readonly from: string;
  readonly request: string;
  readonly method: string;
  readonly path: string;
}

/** In each period of this length, the first event of a kind is written at once, and all others like it as one line at the end. */
const SPAN_MS = 5 * 60_000;
/** Most kinds of events that are counted separately in a period. Without this limit, failed requests from many addresses would
 *  push important lines out of the log. */
const KINDS_MAX = 32;

/** Keeps frequent events from filling the log: similar events are counted. */
export class RepeatLimiter {
  readonly #note: (event: AuditEvent) => void;
  readonly #timers: Timers;
  #counted = new Map<string, { last: AuditEvent; times: number }>();
  #timer: Timer | null = null;

  constructor(note: (event: AuditEvent) => void, timers: Timers) {
    this.#note = note;
    this.#timers = timers;
  }

  /** @param kind equal for events that are counted together */
  take(event: AuditEvent, kind: string): void {
    const isKept = this.#counted.has(kind) || this.#counted.size < KINDS_MAX;
    const key = isKept ? kind : "others";
    const known = this.#counted.get(key);
    if (known) {
      known.last = isKept ? event : { ...event, by: null, from: "many" };
      known.times += 1;
      return;
    }
    this.#counted.set(key, { last: event, times: 0 });
    this.#note(event);
    this.#timer ??= this.#timers.after(SPAN_MS, () => this.end());
  }

  /** Ends the period and writes what was counted. */
  end(): void {
    this.#timer?.cancel();
    this.#timer = null;
    for (const { last, times } of this.#counted.values()) if (times > 0) this.#note({ ...last, times });
    this.#counted = new Map();
  }
}
