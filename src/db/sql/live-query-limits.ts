import type { AgreedTable } from "../../core/metadata/tables.ts";
import { InputError } from "../../kernel/assert.ts";
import type { MemoryAccount } from "../../runtime/env/memory-account.ts";
import type { Query } from "./api.ts";
import { ResultMemory, sizeOfValues } from "./result-memory.ts";
import { sees } from "./row-security.ts";
import { readStatement } from "./statement.ts";

// Admission control for live queries (I12).

/** Subscriptions over whole buckets that a node serves. More would allow more live screens; each one runs its statement again after
 *  every change of its tables. */
export const LIVE_MAX = 100;
/** Subscriptions of callers who may read only some keys. Each one runs again only when such a key changes. */
export const LIVE_OF_KEYS_MAX = 10_000;
/** What a subscription takes besides its statement and its rows. */
const LIVE_BYTES = 1_024;

/** Counts a node's live queries. The two kinds have separate limits, so that end users can't crowd out operators. */
export class LiveQueryLimits {
  readonly #ofBuckets = { count: 0, max: LIVE_MAX, what: "live queries over whole buckets" };
  readonly #ofKeys = { count: 0, max: LIVE_OF_KEYS_MAX, what: "live queries over some keys" };
  readonly #account: MemoryAccount;

  constructor(account: MemoryAccount) {
    this.#account = account;
  }

  /** True if one change may wake more queries than one turn of the event loop should. */
  get isCrowded(): boolean {
    return this.#ofKeys.count > LIVE_MAX;
  }

  /** Counts a query until the returned function is called. Throws NoMemory, and InputError `too-many-streams`, `bad-sql`, `bad-params`. */
  take({ sql, params, reads }: Query, tables: readonly AgreedTable[]): () => void {
    const { words } = readStatement(sql, params);
    const seen = tables.filter((table) => sees(reads, table));
    const named = seen.filter(({ table }) => words.has(table));
    // A statement without tables counts as its caller's other statements would.
    const isOfKeys = (named.length > 0 ? named : tables).every(({ declaration }) => reads(declaration.bucket) !== null);
    const kind = isOfKeys && tables.length > 0 ? this.#ofKeys : this.#ofBuckets;
    if (kind.count >= kind.max)
      throw new InputError("too-many-streams", `this node serves at most ${kind.max} ${kind.what}`);
    const memory = new ResultMemory(this.#account, "live-queries");
    memory.resize(LIVE_BYTES + sizeOfValues([sql, ...params]));
    kind.count += 1;
    return () => {
      memory.release();
      kind.count -= 1;
    };
  }
}

/** How many live queries are rerun concurrently. One change may wake thousands: they wait in order, and leave the engine's queue to the
 *  statements that callers are waiting for. */
export const CONCURRENT_RERUNS = 4;
