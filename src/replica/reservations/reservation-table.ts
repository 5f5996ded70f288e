// The reservations that one owner has granted: at most one for each key, until it is released or its lease ends.

/** Identifies an attempt to reserve a key, and ranks it among the attempts of other contenders. */
export interface Ticket {
  readonly id: string;
  /** When the contender made its first attempt (wall ms). The older contender has priority. */
  readonly sinceMs: number;
}

/** `outranked`: an older contender has the key. `busy`: a younger contender has it, or the table is full. */
export type Verdict = "granted" | "outranked" | "busy";

export class ReservationTable {
  readonly #leaseMs: number;
  readonly #sizeMax: number;
  /** All leases are equally long, so the order of insertion is the order of expiry. */
  readonly #byKey = new Map<string, { readonly ticket: Ticket; readonly untilMs: number }>();

  constructor(leaseMs: number, sizeMax: number) {
    this.#leaseMs = leaseMs;
    this.#sizeMax = sizeMax;
  }

  /** @param nowMs monotonic */
  take(key: string, ticket: Ticket, nowMs: number): Verdict {
    for (const [expired, { untilMs }] of this.#byKey) {
      if (untilMs > nowMs) break;
      this.#byKey.delete(expired);
    }
    const holder = this.#byKey.get(key)?.ticket;
    if (holder) return isOlder(holder, ticket) ? "outranked" : "busy";
    if (this.#byKey.size >= this.#sizeMax) return "busy";
    this.#byKey.set(key, { ticket, untilMs: nowMs + this.#leaseMs });
    return "granted";
  }

  isHeldBy(key: string, id: string): boolean {
    return this.#byKey.get(key)?.ticket.id === id;
  }

  release(key: string, id: string): void {
    if (this.isHeldBy(key, id)) this.#byKey.delete(key);
  }
}

function isOlder(a: Ticket, b: Ticket): boolean {
  return a.sinceMs === b.sinceMs ? a.id < b.id : a.sinceMs < b.sinceMs;
}
