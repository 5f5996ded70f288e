import { hasCounts, ignoredIn, type Row } from "../../../crdt/index.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { rowId } from "../rows/row-ids.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import type { Pipeline } from "../write/pipeline.ts";

// Reports the counts that arrive after their runs were folded. They are the exception to I4, so they must never be
// dropped in silence.

const SETTING = "ignoredCounts";

/** How long `health` warns. */
export const WARNING_MS: number = 7 * 86_400_000;
/** How many records the warning names. The log has all. */
const RECORDS_MAX = 8;
/** How many log lines are remembered, so that each write to a record doesn't repeat them. */
const LOGGED_MAX = 4_096;

export interface IgnoredRecord extends RowKey {
  readonly atMs: number;
}

export interface IgnoredCountsOptions {
  readonly env: Pick<Env, "clock" | "log">;
  readonly owners: Pick<ReplicaSet, "keys">;
  readonly pipeline: Pick<Pipeline, "remember">;
  readonly settings: ReadonlyMap<string, string>;
}

export class IgnoredCounts {
  readonly #options: IgnoredCountsOptions;
  readonly #logged = new LruMap<string, true>(LOGGED_MAX);
  #records: readonly IgnoredRecord[];
  #isSaving = false;

  constructor(options: IgnoredCountsOptions) {
    this.#options = options;
    this.#records = JSON.parse(options.settings.get(SETTING) ?? "[]") as IgnoredRecord[];
  }

  /** The last records in which counts were ignored, the latest first. */
  recent(): IgnoredRecord[] {
    const sinceMs = this.#options.env.clock.wallMs() - WARNING_MS;
    return this.#records.filter(({ atMs }) => atMs > sinceMs);
  }

  check({ bucket, key }: RowKey, row: Row): void {
    const { env, owners } = this.#options;
    const record = rowId({ bucket, key });
    for (const { actor, base, side, from, to } of ignoredIn(row).filter(hasCounts)) {
      const line = `${record} ${actor} ${base} ${side} ${to}`;
      if (this.#logged.get(line)) continue;
      this.#logged.set(line, true, 1);
      // The log is not encrypted.
      const atMost = owners.keys.here > 0 ? undefined : String(side === "plus" ? to - from : from - to);
      env.log.warn("counter.counts-ignored", { bucket, key, run: actor, atMost });
      const others = this.#records.filter((other) => rowId(other) !== record);
      this.#records = [{ bucket, key, atMs: env.clock.wallMs() }, ...others].slice(0, RECORDS_MAX);
      if (!this.#isSaving) void this.#save().catch(ignoreTransient);
    }
  }

  async #save(): Promise<void> {
    this.#isSaving = true;
    try {
      for (let saved: unknown; saved !== this.#records;) {
        saved = this.#records;
        await this.#options.pipeline.remember([{ name: SETTING, value: JSON.stringify(saved) }]);
      }
    } finally {
      this.#isSaving = false;
    }
  }
}
