import { InputError } from "../../kernel/assert.ts";
import type { MemoryAccount, MemoryClaim, MemoryPart } from "../../runtime/env/memory-account.ts";
import { NoMemory } from "../request-budget.ts";
import type { LiveEvent, QueryResult, SqlValue } from "./api.ts";

// Counts the results of statements in the node's account (I12).

/** What a value or a row takes besides its content. */
const VALUE_BYTES = 32;
/** What a row of a live query takes for its id and its place. */
const LIVE_ROW_BYTES = 96;

/** About how much memory a row, a list of parameters or a name takes. */
export function sizeOfValues(values: readonly SqlValue[]): number {
  let bytes = VALUE_BYTES * (1 + values.length);
  for (const value of values) if (typeof value === "string" || value instanceof Uint8Array) bytes += 2 * value.length;
  return bytes;
}

export function sizeOfRows(rows: QueryResult["rows"]): number {
  return rows.reduce((sum, values) => sum + sizeOfValues(values), 0);
}

export function sizeOfEvent(event: LiveEvent): number {
  let bytes = 0;
  for (const row of event.kind === "snapshot" ? event.rows : event.changes)
    bytes += LIVE_ROW_BYTES + ("values" in row ? sizeOfValues(row.values) : 0);
  return bytes;
}

/** A claim that throws if it can't grow. Its owner must release it. */
export class ResultMemory {
  readonly #account: MemoryAccount;
  readonly #part: MemoryPart;
  readonly #claim: MemoryClaim;

  constructor(account: MemoryAccount, part: MemoryPart) {
    this.#account = account;
    this.#part = part;
    this.#claim = account.claim(part);
  }

  get bytes(): number {
    return this.#claim.bytes;
  }

  /** Changes nothing if a growth doesn't fit: throws NoMemory, or InputError `too-heavy` if it wouldn't fit at an idle node either.
   *  @param grantedBytes a claim up to this size is counted, but never refused */
  resize(bytes: number, grantedBytes = 0): void {
    const bytesMax = this.#account.bytesMaxOf(this.#part);
    if (bytes <= grantedBytes) this.#claim.resize(bytes);
    else if (bytes > bytesMax)
      throw new InputError(
        "too-heavy",
        `the result needs more than ${Math.floor(bytesMax / 2 ** 20)} MiB of memory: narrow the query, or give the node more memory`,
      );
    else if (!this.#claim.tryResize(bytes)) throw new NoMemory();
  }

  release(): void {
    this.#claim.release();
  }
}
