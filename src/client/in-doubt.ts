// A write without an answer may never have arrived. If it is sent again, it then counts after the later writes of its session.

import type { Op } from "./op.ts";
import { undoes } from "./places.ts";
import type { Written } from "./write-order.ts";

// Each confirmed write is compared with so many. Older ones are repeated without the check.
const WRITES_MAX = 1_000;

/** One write through all its attempts. */
export interface Call {
  readonly serial: number;
  /** By bucket and key. Undefined if the whole record is replaced or deleted. */
  readonly ops: ReadonlyMap<string, readonly Op[] | undefined>;
  /** A later write that this one would undo is confirmed. */
  isOvertaken?: boolean;
}

export class WritesInDoubt {
  readonly #calls = new Set<Call>();
  #serial = 0;

  begin(items: readonly Written[] = []): Call {
    return { serial: this.#serial++, ops: new Map(items.map(({ bucket, key, ops }) => [`${bucket}/${key}`, ops])) };
  }

  doubt(call: Call): void {
    if (this.#calls.add(call).size > WRITES_MAX) this.#calls.delete(this.#calls.values().next().value as Call);
  }

  confirm(call: Call): void {
    this.#calls.delete(call);
    for (const earlier of this.#calls)
      earlier.isOvertaken ||=
        earlier.serial < call.serial &&
        [...call.ops].some(([key, ops]) => earlier.ops.has(key) && !commute(earlier.ops.get(key), ops));
  }
}

function commute(these: readonly Op[] | undefined, those: readonly Op[] | undefined): boolean {
  const differ = (a: Op, b: Op): boolean => (undoes(a, b) || undoes(b, a)) && JSON.stringify(a) !== JSON.stringify(b);
  return these !== undefined && those !== undefined && !these.some((a) => those.some((b) => differ(a, b)));
}
