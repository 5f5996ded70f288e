import type { RowKey } from "../../storage/store.ts";
import type { SqlValue } from "./api.ts";
import type { TableRow } from "./rows.ts";

// Batches changes of records into one transaction of their table.

/** The approximate size of a row without its texts. */
const ROW_SIZE = 100;

/** The changes of a table's next transaction: rows to write, and keys to delete. */
export class ChangeBatch {
  readonly #rows = new Map<string, TableRow | null>();
  readonly #keys = new Map<string, RowKey>();
  /** The approximate size, in characters and bytes. */
  size = 0;

  /** @param row the new row; null deletes it */
  set(key: RowKey, row: TableRow | null): void {
    this.size += sizeOf(key.key, row) - (this.#rows.has(key.key) ? sizeOf(key.key, this.#rows.get(key.key)) : 0);
    this.#rows.set(key.key, row);
    this.#keys.set(key.key, key);
  }

  get keys(): readonly RowKey[] {
    return [...this.#keys.values()];
  }

  get rows(): readonly TableRow[] {
    return [...this.#rows.values()].filter((row) => row !== null);
  }

  get gone(): readonly string[] {
    return [...this.#rows].flatMap(([key, row]) => (row === null ? [key] : []));
  }
}

export function sizeOf(key: string, row: TableRow | null | undefined): number {
  const values: readonly SqlValue[] = row?.values ?? [];
  return values.reduce<number>(
    (sum, value) => sum + (typeof value === "string" || value instanceof Uint8Array ? value.length : 0),
    ROW_SIZE + key.length,
  );
}
