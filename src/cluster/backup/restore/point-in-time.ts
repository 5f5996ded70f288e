import { decodeEntry } from "../../../../crdt/index.ts";
import type { LoggedEntry } from "../archive/contents.ts";

// The cutoff of point-in-time recovery, which keeps a prefix of each actor's log (I8).

/** Tells the log entries of one moment from later ones. An entry's time doesn't always say that: a move writes values again with their old
 *  times. But an actor's entries in a partition are written in order, so whatever follows a later entry is later, too. */
export class PointInTime {
  readonly #atMs: number;
  /** By partition and actor: the first entry that is known to be later. */
  readonly #laterFrom = new Map<string, number>();

  constructor(atMs: number) {
    this.#atMs = atMs;
  }

  /** The answer can change from true to false when more entries have been asked about. */
  has({ partition, atMs, body }: LoggedEntry): boolean {
    if (atMs <= this.#atMs && this.#laterFrom.size === 0) return true;
    const { actor, first } = decodeEntry(body);
    const name = `${partition} ${actor}`;
    if (first >= (this.#laterFrom.get(name) ?? Number.POSITIVE_INFINITY)) return false;
    if (atMs > this.#atMs) this.#laterFrom.set(name, first);
    return atMs <= this.#atMs;
  }
}
