import { VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { fromBase64Url, toBase64Url } from "../../core/kernel/bytes.ts";
import type { PartitionSeen } from "../../replica/api.ts";
import type { Watermark } from "./backend.ts";

// The encoding of a table's watermark: the position in the change feed up to which its rows are current.

/** The watermark of a table that has only some of the records. */
export const UNFILLED: Watermark = { seen: [], policies: "" };

/** What the table has seen of each partition. Null if the table was never filled completely. */
export function seenOf({ seen }: Watermark): PartitionSeen[] | null {
  if (seen.length === 0) return null;
  return seen.map(([partition, vector]) => ({ partition, vector: VersionVector.decode(vector) }));
}

export function watermarkText({ seen, policies, endedMs = 0 }: Watermark): string {
  return JSON.stringify([policies, seen.map(([partition, vector]) => [partition, toBase64Url(vector)]), endedMs]);
}

export function watermarkFrom(text: string | undefined): Watermark | null {
  if (text === undefined) return null;
  const [policies, seen, endedMs = 0] = JSON.parse(text) as [string, [number, string][], number?];
  return { policies, seen: seen.map(([partition, vector]) => [partition, fromBase64Url(vector)]), endedMs };
}

/** Throws InputError unless the text is a valid watermark. */
export function checkWatermark(text: string): void {
  try {
    seenOf(watermarkFrom(text) ?? UNFILLED);
  } catch {
    throw new InputError("bad-mark", "the mark of a table can't be read");
  }
}
