import type { Config } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Store } from "../../storage/store.ts";
import { commitOf } from "../../storage/store.ts";
import type { Pipeline } from "../write/pipeline.ts";

// Retention of the conflict journal, which would otherwise grow without bound (I12).

export interface JournalRetentionOptions {
  readonly store: Pick<Store, "journalSize">;
  readonly env: Pick<Env, "clock" | "log">;
  readonly pipeline: Pick<Pipeline, "housekeep">;
  readonly replication: Pick<Config["replication"], "journalMaxBytes">;
}

/** How long the journal keeps values that lost, while there is room. */
const KEPT_MS = 7 * 24 * 3_600_000;
const HOUR_MS = 3_600_000;
/** How much is removed at once: this part of the time that the journal spans, and of its limit in bytes. */
const PART = 1 / 8;

/** Keeps the journal within its time and its limit in bytes. The oldest records go first. */
export class JournalRetention {
  readonly #o: JournalRetentionOptions;
  #seen = { bytes: 0, lastSeq: 0, oldestAtMs: null as number | null };

  constructor(options: JournalRetentionOptions) {
    this.#o = options;
  }

  /** The journal's size, as last measured. */
  get bytes(): number {
    return this.#seen.bytes;
  }

  async run(): Promise<void> {
    const { env, replication } = this.#o;
    const { journalMaxBytes } = replication;
    await this.#look();
    const endMs = env.clock.wallMs() - KEPT_MS;
    if ((this.#seen.oldestAtMs ?? endMs) < endMs - HOUR_MS && !(await this.#forget(endMs))) return;
    if (this.bytes <= journalMaxBytes) return;
    const before = this.bytes;
    while (this.bytes > journalMaxBytes * (1 - PART) && this.#seen.oldestAtMs !== null) {
      const ageMs = env.clock.wallMs() - this.#seen.oldestAtMs;
      // Records from the future are those of a clock that was set back: any may go.
      const upToMs = ageMs > 0 ? this.#seen.oldestAtMs + Math.ceil(ageMs * PART) : Number.MAX_SAFE_INTEGER;
      if (!(await this.#forget(upToMs))) return;
    }
    const oldest = this.#seen.oldestAtMs === null ? null : new Date(this.#seen.oldestAtMs).toISOString();
    env.log.warn("journal.shortened", { bytes: before, left: this.bytes, oldest });
  }

  /** Adds up only what came since the last look. Everything is read once, and again each time that some of it was removed. */
  async #look(): Promise<void> {
    const { bytes, lastSeq, oldestAtMs } = this.#seen;
    const more = await this.#o.store.journalSize(lastSeq);
    this.#seen = {
      bytes: bytes + more.bytes,
      lastSeq: Math.max(lastSeq, more.lastSeq),
      oldestAtMs: oldestAtMs ?? more.oldestAtMs,
    };
  }

  /** Returns false if the disk had no room. */
  async #forget(beforeMs: number): Promise<boolean> {
    const forgetBeforeMs = { deletions: 0, journal: beforeMs };
    if (!(await this.#o.pipeline.housekeep(commitOf({ forgetBeforeMs })))) return false;
    this.#seen = { bytes: 0, lastSeq: 0, oldestAtMs: null };
    await this.#look();
    return true;
  }
}
