import { VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromBase64Url, toBase64Url } from "../../kernel/bytes.ts";
import type { PartitionSeen } from "../../replica/api.ts";
import type { StoredVectors, Watermark } from "./backend.ts";

// The encoding of a table's watermark, the position in the change feed up to which its rows are current, and of its bound.

/** The watermark of a table that has only some of the records. */
export const UNFILLED: Watermark = { seen: [], policies: "" };

/** What the table has seen of each partition. Null if the table was never filled completely. */
export function seenOf({ seen }: Watermark): PartitionSeen[] | null {
  return seen.length === 0 ? null : decodeVectors(seen);
}

export function decodeVectors(stored: StoredVectors): PartitionSeen[] {
  return stored.map(([partition, vector]) => ({ partition, vector: VersionVector.decode(vector) }));
}

type VectorsJson = readonly (readonly [number, string])[];

const toJson = (stored: StoredVectors): VectorsJson =>
  stored.map(([partition, vector]) => [partition, toBase64Url(vector)]);
const fromJson = (json: VectorsJson): StoredVectors =>
  json.map(([partition, vector]) => [partition, fromBase64Url(vector)]);

export function boundText(bound: StoredVectors): string {
  return JSON.stringify(toJson(bound));
}

export function boundFrom(text: string | undefined): StoredVectors {
  return fromJson(JSON.parse(text ?? "[]") as VectorsJson);
}

export function watermarkText({ seen, policies, endedMs = 0 }: Watermark): string {
  return JSON.stringify([policies, toJson(seen), endedMs]);
}

export function watermarkFrom(text: string | undefined): Watermark | null {
  if (text === undefined) return null;
  const [policies, seen, endedMs = 0] = JSON.parse(text) as [string, VectorsJson, number?];
  return { policies, seen: fromJson(seen), endedMs };
}

/** Throws InputError unless the text is a valid watermark. */
export function checkWatermark(text: string): void {
  try {
    seenOf(watermarkFrom(text) ?? UNFILLED);
  } catch {
    throw new InputError("bad-mark", "the mark of a table can't be read");
  }
}
