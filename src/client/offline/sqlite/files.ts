// The files that waiting edits attach. They are kept in pieces, so that none is ever in memory as a whole.

import { StarlingError } from "../../errors.ts";
import type { FileBytes } from "../device.ts";
import type { Database, Sql } from "./database.ts";

// This size is part of the file format.
const PIECE_BYTES = 1 << 20;

/** Copies a file, unless an edit of the local store has it already. Each piece is a transaction, so that other local
 *  stores aren't blocked. */
export async function storeFile({ sql }: Database, storeId: number, upload: string, file: FileBytes): Promise<void> {
  if ((await sql("SELECT 1 FROM attachments WHERE copy = ? AND upload = ? LIMIT 1", storeId, upload)).length > 0)
    return;
  for (let from = 0; from < file.size; from += PIECE_BYTES) {
    const to = Math.min(file.size, from + PIECE_BYTES);
    const bytes = new Uint8Array(await file.slice(from, to).arrayBuffer());
    if (bytes.length !== to - from)
      throw new StarlingError("bad-value", `the file doesn't have the ${file.size} bytes that its size says`, 0);
    await sql("INSERT OR REPLACE INTO pieces VALUES (?, ?, ?, ?)", storeId, upload, from / PIECE_BYTES, bytes);
  }
}

/** Returns a file that reads its pieces on demand. */
export function storedFile({ sql }: Database, storeId: number, upload: string, size: number): FileBytes {
  const read = async (from: number, to: number): Promise<ArrayBuffer> => {
    const bytes = new Uint8Array(Math.max(0, to - from));
    for (let at = from; at < to;) {
      const n = Math.floor(at / PIECE_BYTES);
      const [row] = await sql<{ bytes: ArrayLike<number> }>(
        "SELECT bytes FROM pieces WHERE copy = ? AND upload = ? AND n = ?",
        storeId,
        upload,
        n,
      );
      const piece = new Uint8Array(row?.bytes ?? []).subarray(at - n * PIECE_BYTES, to - n * PIECE_BYTES);
      if (piece.length === 0) throw new Error("this file has left the device with its last edit");
      bytes.set(piece, at - from);
      at += piece.length;
    }
    return bytes.buffer;
  };
  return { size, slice: (from, to) => ({ arrayBuffer: () => read(from, Math.min(to, size)) }) };
}

/** Deletes the files of a local store that no edit attaches. */
export async function sweepFiles(sql: Sql, storeId: number): Promise<void> {
  await sql(
    "DELETE FROM pieces WHERE copy = ? AND upload NOT IN (SELECT upload FROM attachments WHERE copy = ?)",
    storeId,
    storeId,
  );
}
