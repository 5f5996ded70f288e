import type { Env } from "../../runtime/env/env.ts";
import type { Partition } from "../rows/partitions.ts";
import type { CatchUpStatus } from "../types/status.ts";
import { lackedInAll } from "./lag.ts";

// Progress reporting for a node that catches up.

/** How far catching up has come, for people who wait for the data. What comes entry by entry is counted in entries. */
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
  text(copies: CatchUpStatus | null): string | undefined {
    if (copies) return ofCopies(copies, this.#partitions.length);
    const lacking = lackedInAll(this.#partitions) ?? 0;
    if (lacking === 0) return undefined;
    const entries = entriesIn(this.#partitions);
    const came = entries - this.#hadEntries;
    const tookMs = this.#clock.monotonicMs() - this.#startedMs;
    return share(entries / (entries + lacking), came > 0 ? (tookMs / came) * lacking : null);
  }
}

function entriesIn(partitions: readonly Partition[]): number {
  let entries = 0;
  for (const { state } of partitions) for (const [, seq] of state.vector.entries()) entries += seq;
  return entries;
}

/** The share of all data: a node that starts again in the middle already has what came before. */
function ofCopies({ partitions, leaves, leavesLeft, leftMs, waiting }: CatchUpStatus, inAll: number): string {
  const [first] = waiting;
  const why = first ? `; waits for ${first.for} since ${new Date(first.sinceMs).toISOString()}: ${first.reason}` : "";
  return `${share(1 - leavesLeft / ((leaves / partitions) * inAll), leftMs)}${why}`;
}

function share(here: number, leftMs: number | null): string {
  return `${Math.floor(100 * here)} % of the data is here${leftMs === null ? "" : `, about ${lengthOf(leftMs)} to go`}`;
}

function lengthOf(ms: number): string {
  const minutes = Math.ceil(ms / 60_000);
  return minutes < 120 ? `${minutes} min` : `${Math.round(minutes / 60)} h`;
}
