import { Reader, Writer } from "../../core/kernel/bytes.ts";
import { verifiedBody } from "../checksum.ts";
import type { RowRead, StoredRow } from "../store.ts";

// Converts rows between the store's types, SQLite's columns and the memtable's bytes.

export interface RowColumns {
  readonly bucket: string;
  readonly key: Buffer;
  readonly slot: number;
  readonly conflict: number;
  readonly sealed: Buffer;
}

export function rowFields(row: { bucket: string; slot: number; conflict: boolean | number }): (number | string)[] {
  return [row.slot, Number(row.conflict), row.bucket];
}

export function decodeRow(columns: RowColumns): RowRead {
  return {
    bucket: columns.bucket,
    key: columns.key.toString("utf8"),
    slot: columns.slot,
    conflict: columns.conflict === 1,
    body: verifiedBody(columns.sealed, rowFields(columns), columns.key),
  };
}

/** Encodes rows that wait in the log for their place (memtable.ts). */
export function encodeRows(rows: readonly StoredRow[]): Uint8Array {
  const out = new Writer();
  for (const { bucket, key, slot, conflict, body } of rows)
    out.text(bucket).text(key).uint(slot).u8(Number(conflict)).bytes(body);
  return out.finish();
}

export function decodeRows(bytes: Uint8Array): StoredRow[] {
  const input = new Reader(bytes);
  const rows: StoredRow[] = [];
  while (input.left > 0)
    rows.push({
      bucket: input.text(),
      key: input.text(),
      slot: input.uint(),
      conflict: input.u8() === 1,
      body: input.bytes(),
    });
  return rows;
}
