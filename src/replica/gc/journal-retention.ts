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

/** How long the journal keeps losing values, while it is within its size limit. */
export const KEPT_MS: number = 7 * 24 * 3_600_000;
const HOUR_MS = 3_600_000;
/** How much is removed at once: this fraction of the time that the journal spans, and of its limit in bytes. */
const FRACTION = 1 / 8;

/** Keeps the journal within its time and its limit in bytes. The oldest records go first. */
export class JournalRetention {
  readonly #options: JournalRetentionOptions;
  #measured = { bytes: 0, lastSeq: 0, oldestAtMs: null as number | null };

  constructor(options: JournalRetentionOptions) {
    this.#options = options;
  }

  /** The journal's size, as last measured. */
  get bytes(): number {
    return this.#measured.bytes;
  }

  async run(): Promise<void> {
    const { env, replication } = this.#options;
    const { journalMaxBytes } = replication;
    await this.#measure();
    const endMs = env.clock.wallMs() - KEPT_MS;
    if ((this.#measured.oldestAtMs ?? endMs) < endMs - HOUR_MS && !(await this.#forget(endMs))) return;
    if (this.bytes <= journalMaxBytes) return;
    const bytesBefore = this.bytes;
    while (this.bytes > journalMaxBytes * (1 - FRACTION) && this.#measured.oldestAtMs !== null) {
      const ageMs = env.clock.wallMs() - this.#measured.oldestAtMs;
      // Records from the future mean that the clock was set back. Any record may be removed then.
      const upToMs = ageMs > 0 ? this.#measured.oldestAtMs + Math.ceil(ageMs * FRACTION) : Number.MAX_SAFE_INTEGER;
      if (!(await this.#forget(upToMs))) return;
    }
    const oldest = this.#measured.oldestAtMs === null ? null : new Date(this.#measured.oldestAtMs).toISOString();
    env.log.warn("journal.shortened", { bytes: bytesBefore, left: this.bytes, oldest });
  }

  /** Adds up only the records since the last measurement. The whole journal is read once at first, and again after each
   *  removal. */
  async #measure(): Promise<void> {
    const { bytes, lastSeq, oldestAtMs } = this.#measured;
    const more = await this.#options.store.journalSize(lastSeq);
    this.#measured = {
      bytes: bytes + more.bytes,
      lastSeq: Math.max(lastSeq, more.lastSeq),
      oldestAtMs: oldestAtMs ?? more.oldestAtMs,
    };
  }

  /** Returns false if the disk was full. */
  async #forget(beforeMs: number): Promise<boolean> {
    const forgetBeforeMs = { deletions: 0, journal: beforeMs };
    if (!(await this.#options.pipeline.housekeep(commitOf({ forgetBeforeMs })))) return false;
    this.#measured = { bytes: 0, lastSeq: 0, oldestAtMs: null };
    await this.#measure();
    return true;
  }
}
