import type { Env } from "../../runtime/env/env.ts";
import type { Partition } from "../rows/partitions.ts";
import type { CatchUpStatus } from "../types/status.ts";
import { missingInAll } from "./lag.ts";

// Progress reporting for a node that catches up.

/** Describes the progress of a catch-up, for users who wait for the data. A catch-up from the log is measured in
 *  entries. */
export class CatchUpProgress {
  readonly #clock: Env["clock"];
  readonly #partitions: readonly Partition[];
  readonly #startedMs: number;
  readonly #hadEntries: number;

  constructor({ clock }: Pick<Env, "clock">, partitions: readonly Partition[]) {
    this.#clock = clock;
    this.#partitions = partitions;
    this.#startedMs = clock.monotonicMs();
    this.#hadEntries = entriesIn(partitions);
  }

  /** Undefined if nothing is known to be missing. */
  text(snapshots: CatchUpStatus | null): string | undefined {
    if (snapshots) return ofSnapshots(snapshots, this.#partitions.length);
    const missing = missingInAll(this.#partitions) ?? 0;
    if (missing === 0) return undefined;
    const entries = entriesIn(this.#partitions);
    const received = entries - this.#hadEntries;
    const tookMs = this.#clock.monotonicMs() - this.#startedMs;
    return formatProgress(entries / (entries + missing), received > 0 ? (tookMs / received) * missing : null);
  }
}

function entriesIn(partitions: readonly Partition[]): number {
  return partitions.reduce((entries, { state }) => entries + state.vector.dots, 0);
}

/** Progress as a share of all data, because a node that restarts midway already has what arrived before. */
function ofSnapshots({ partitions, leaves, leavesLeft, leftMs, waiting }: CatchUpStatus, inAll: number): string {
  const [first] = waiting;
  const why = first ? `; waits for ${first.for} since ${new Date(first.sinceMs).toISOString()}: ${first.reason}` : "";
  return `${formatProgress(1 - leavesLeft / ((leaves / partitions) * inAll), leftMs)}${why}`;
}

function formatProgress(here: number, leftMs: number | null): string {
  return `${Math.floor(100 * here)} % of the data is here${leftMs === null ? "" : `, about ${formatDuration(leftMs)} to go`}`;
}

function formatDuration(ms: number): string {
  const minutes = Math.ceil(ms / 60_000);
  return minutes < 120 ? `${minutes} min` : `${Math.round(minutes / 60)} h`;
}
