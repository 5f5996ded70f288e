import { utf8Length } from "../kernel/bytes.ts";

// Memoized sizes of the state's large tables, for the limit on the state's size. Rows and tables never change in place, so each is
// measured once.

const known = new WeakMap<object, number>();

/** The bytes of a row as JSON, with the comma or bracket after it. */
function bytesOfRow(row: object): number {
  const bytes = known.get(row) ?? utf8Length(JSON.stringify(row)) + 1;
  known.set(row, bytes);
  return bytes;
}

/** The bytes of a JSON list of the rows of a table that isn't empty. */
export function jsonBytesOf(table: ReadonlyMap<string, object>): number {
  const bytes = known.get(table) ?? [...table.values()].reduce((sum, row) => sum + bytesOfRow(row), 1);
  known.set(table, bytes);
  return bytes;
}

/** A copy of the table that has this row. Its size follows from that of the table. */
export function withRow<V extends object>(table: ReadonlyMap<string, V>, key: string, row: V): ReadonlyMap<string, V> {
  const next = new Map(table).set(key, row);
  const [bytes, old] = [known.get(table), table.get(key)];
  if (bytes !== undefined) known.set(next, bytes + bytesOfRow(row) - (old ? bytesOfRow(old) : 0));
  return next;
}
