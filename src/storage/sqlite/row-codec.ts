import { verifiedBody } from "../checksum.ts";
import type { RowRead } from "../store.ts";

// Converts rows between the store's types and SQLite's columns.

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
