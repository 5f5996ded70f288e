import { CHECKSUM_BYTES, checksum } from "../checksum.ts";
import { rowFields } from "./row-codec.ts";
import type { EncodedRow } from "./write-behind/commit-codec.ts";

// Bulk binding for the table `rows`, which takes most of a flush. It does what batch.ts does, but packs a row's fields into two integers:
// taking fields out of a JSON array cost SQLite as much as inserting the row.

/** More rows per statement save no time, and block the event loop for longer. */
const BATCH_ROWS = 1_024;
/** The offset of a row has 23 bits. */
const BATCH_BYTES = 2 ** 22;

/** The columns of a row, in a statement that reads `json_each(?1) m`, with the bytes of all rows as ?2. */
export const BOUND = {
  key: "substr(?2, m.value >> 30, m.key >> 33)",
  slot: "((m.key >> 1) & 4294967295)",
  conflict: "(m.key & 1)",
  sealed: "substr(?2, (m.value >> 30) + (m.key >> 33), m.value & 1073741823)",
} as const;

/** Rows of one bucket, for one statement. */
export class RowBatch {
  readonly #bucket: string;
  readonly #rows: EncodedRow[] = [];
  #sizeBytes = 0;

  constructor(bucket: string) {
    this.#bucket = bucket;
  }

  get rows(): number {
    return this.#rows.length;
  }

  get isFull(): boolean {
    return this.#rows.length >= BATCH_ROWS || this.#sizeBytes >= BATCH_BYTES;
  }

  add(row: EncodedRow): void {
    this.#rows.push(row);
    this.#sizeBytes += row.key.length + (row.body ? CHECKSUM_BYTES + row.body.length : 0);
  }

  /** Returns ?1, ?2, and the bucket as ?3. */
  values(): [json: string, bytes: Uint8Array, bucket: string] {
    const bucket = this.#bucket;
    // Never empty: SQLite would treat an empty blob with a null pointer as NULL.
    const bytes = Buffer.allocUnsafe(Math.max(1, this.#sizeBytes));
    let at = 0;
    const members = this.#rows.map(({ slot, conflict, key, body }) => {
      const start = at + 1; // `substr` counts from 1
      bytes.set(key, at);
      at += key.length;
      if (body) {
        at = bytes.writeUInt32LE(checksum(rowFields({ bucket, slot, conflict }), key, body), at);
        bytes.set(body, at);
        at += body.length;
      }
      const checksummedBytes = body ? CHECKSUM_BYTES + body.length : 0;
      return `"${key.length * 2 ** 33 + slot * 2 + Number(conflict)}":${start * 2 ** 30 + checksummedBytes}`;
    });
    return [`{${members.join()}}`, bytes, bucket];
  }
}
