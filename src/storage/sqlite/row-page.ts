import { CHECKSUM_BYTES, verifiedBody } from "../checksum.ts";
import type { RowRead } from "../store.ts";
import { rowFields } from "./row-codec.ts";

// Reads a page of rows as one result row. For each result row, SQLite's binding makes an object and a Buffer for each blob, which takes
// longer than finding the row.

/** Rows of a table that has the columns of `rows`. */
export interface PageRange {
  /** A FROM clause in which the table is `r`, and a WHERE clause. */
  readonly from: string;
  readonly order: string;
  /** More columns for the result: `ofRow` is computed for each row, and `ofPage` aggregates it. */
  readonly extra?: { readonly ofRow: string; readonly ofPage: string };
}

export interface PageColumns {
  /** Five numbers for each row, with commas between all of them: slot, conflict, and the bytes of bucket, key and
   *  `sealed`. */
  readonly heads: string | null;
  /** Bucket, key and `sealed` of each row. */
  readonly bytes: Buffer | null;
}

const HEAD_NUMBERS = 5;

/** A statement that reads at most ?1 rows. It stops before keys and bodies exceed ?2 bytes in total, but reads one row at least. Sizes
 *  come from the rows' headers, so bodies beyond the bound are not read. Most pages fit as a whole, and need no running total.
 *
 *  Damage can give a column any type. `printf` and `concat` accept all types, so a damaged row doesn't shift the others. */
export function pageSql({ from, order, extra }: PageRange): string {
  const sizes = `SELECT length(r.key) + length(r.sealed) - ${CHECKSUM_BYTES} AS size ${from} ORDER BY ${order} LIMIT ?1`;
  return `SELECT ${extra ? `${extra.ofPage},` : ""}
      group_concat(printf('%d,%d,%d,%d,%d', slot, conflict, octet_length(bucket), octet_length(key), octet_length(sealed))) AS heads,
      CAST(group_concat(concat(bucket, key, sealed), '') AS BLOB) AS bytes
    FROM (SELECT ${extra ? `${extra.ofRow},` : ""} r.bucket, r.key, r.slot, r.conflict, r.sealed ${from} ORDER BY ${order}
      LIMIT CASE WHEN (SELECT total(size) FROM (${sizes})) <= ?2 THEN ?1 ELSE (${countFittingSql(sizes)}) END)`;
}

/** A query for how many of the first rows of `sizes`, which has a column `size`, fit into ?2 bytes together. It gives 1 at least. */
export function countFittingSql(sizes: string): string {
  return `SELECT max(1, count(*)) FROM (SELECT sum(size) OVER (ROWS UNBOUNDED PRECEDING) AS total FROM (${sizes}))
    WHERE total <= ?2`;
}

/** The bodies are views of the page's bytes. */
export function decodePage({ heads, bytes }: PageColumns): RowRead[] {
  const numbers: number[] = JSON.parse(`[${heads ?? ""}]`);
  const page = bytes ?? Buffer.alloc(0);
  const { buffer, byteOffset } = page;
  const rows: RowRead[] = [];
  let [bucket, bucketBytes]: [string, Uint8Array] = ["", new Uint8Array(0)];
  for (let head = 0, at = 0; head < numbers.length; head += HEAD_NUMBERS) {
    const [slot, conflict] = [numbers[head] as number, numbers[head + 1] as number];
    const keyAt = at + (numbers[head + 2] as number);
    const checksumAt = keyAt + (numbers[head + 3] as number);
    const end = checksumAt + (numbers[head + 4] as number);
    // Most rows have the bucket of the row before them.
    if (!isAt(page, at, keyAt, bucketBytes))
      [bucket, bucketBytes] = [page.toString("utf8", at, keyAt), page.subarray(at, keyAt)];
    const key = new Uint8Array(buffer, byteOffset + keyAt, checksumAt - keyAt);
    const checksummed = new Uint8Array(buffer, byteOffset + checksumAt, end - checksumAt);
    const body = verifiedBody(checksummed, rowFields({ bucket, slot, conflict }), key);
    rows.push({ bucket, key: page.toString("utf8", keyAt, checksumAt), slot, conflict: conflict === 1, body });
    at = end;
  }
  return rows;
}

function isAt(page: Uint8Array, from: number, to: number, bytes: Uint8Array): boolean {
  if (to - from !== bytes.length) return false;
  for (let i = 0; i < bytes.length; i++) if (page[from + i] !== bytes[i]) return false;
  return true;
}
