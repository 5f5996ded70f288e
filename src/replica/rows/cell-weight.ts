import { countCells, type Row } from "../../../crdt/index.ts";
import type { MemorySizes } from "../../kernel/memory-sizes.ts";

// What decoded rows weigh. A weight is an estimate of bytes in memory.

/** A value in memory takes this much, however few bytes it has: a set of small numbers is 25 times as large as its stored form. */
export const CELL_BYTES = 360;

/** The least that a value counts in a cache. In a larger heap it counts less in proportion, so that the same cache holds more large
 *  sets there. For example, the values in a cache of 64 MiB take at most a fifth of any larger heap. */
export function cachedCellBytes({ cachedCellShare }: MemorySizes): number {
  return Math.floor(CELL_BYTES * cachedCellShare);
}

/** No encoded value is shorter. */
const STORED_CELL_BYTES_MIN = 5;

/** @param bytes the row's stored size */
export function rowWeight(row: Row, bytes: number): number {
  return row.cells.size * CELL_BYTES + bytes;
}

/** What a stored row will weigh once it is decoded. */
export function decodedWeight(body: Uint8Array): number {
  return body.length > 0 ? countCells(body) * CELL_BYTES + body.length : 0;
}

/** Whether these stored rows will weigh at most `room` once they are decoded. For small rows, their length tells. */
export function fitWhenDecoded(
  reads: readonly ({ readonly body: Uint8Array | null } | undefined)[],
  room: number,
): boolean {
  let weight = 0;
  for (const read of reads) weight += read?.body?.length ?? 0;
  if (weight === 0 || weight * (1 + CELL_BYTES / STORED_CELL_BYTES_MIN) <= room) return true;
  for (const read of reads) if (read?.body?.length && weight <= room) weight += countCells(read.body) * CELL_BYTES;
  return weight <= room;
}
