import type { Env } from "../../runtime/env/env.ts";

// Decides when a table writes its watermark. After a start, the table reads the log from its last watermark on, so even a table without
// changes must keep up with the log. But hundreds of idle tables must not write all the time.

/** The shortest time between two watermarks. It is a little less than a tick (commit-router.ts), so that no tick comes too early. */
const BUSY_MS = 4_500;
/** The watermarks that follow a change of rows at that pace. A table in a home relies on a watermark only when the next one arrives. */
const WATERMARKS_AFTER_ROWS = 3;
/** An idle table writes a watermark after this time, or after this many commits of other records. */
const IDLE_MS = 600_000;
const IDLE_COMMITS = 50_000;

export class WatermarkSchedule {
  readonly #clock: Pick<Env["clock"], "monotonicMs">;
  readonly #replica: { readonly commits: number };
  #lastMs = Number.NEGATIVE_INFINITY;
  #lastCommits = 0;
  #owed = WATERMARKS_AFTER_ROWS;

  constructor(clock: Pick<Env["clock"], "monotonicMs">, replica: { readonly commits: number }) {
    this.#clock = clock;
    this.#replica = replica;
  }

  get isDue(): boolean {
    const isBusy = this.#owed > 0 || this.#replica.commits - this.#lastCommits >= IDLE_COMMITS;
    return this.#clock.monotonicMs() - this.#lastMs >= (isBusy ? BUSY_MS : IDLE_MS);
  }

  /** Makes a watermark due now, because the last one no longer describes the rows. */
  expedite(): void {
    this.#lastMs = Number.NEGATIVE_INFINITY;
    this.noteRows();
  }

  noteRows(): void {
    this.#owed = WATERMARKS_AFTER_ROWS;
  }

  noteWatermark(): void {
    this.#lastMs = this.#clock.monotonicMs();
    this.#lastCommits = this.#replica.commits;
    this.#owed = Math.max(0, this.#owed - 1);
  }
}
