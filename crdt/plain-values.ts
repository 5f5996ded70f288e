import { InputError } from "../src/kernel/assert.ts";
import { Reader } from "../src/kernel/bytes.ts";
import { WITH_DUPLICATES } from "./codec.ts";
import { PLAIN_REGISTER } from "./content.ts";
import { skipStamp } from "./hlc.ts";

// A fast path for decoding rows that hold only plain values.

/** The value of a register in a row, without its writer and time. */
export interface PlainValue {
  /** The field in the row's map; null if the whole row is one register. */
  readonly field: string | null;
  readonly contentType: string;
  readonly bytes: Uint8Array;
}

/** Reads a row that is one register, or a map with one register in each field. Returns null for any other row, which
 *  `decodeRow` reads. Most rows are of this kind, and reading only their values takes a fifth of the time. */
export function plainValues(row: Uint8Array): readonly PlainValue[] | null {
  const input = new Reader(row);
  const version = input.u8();
  if (version === WITH_DUPLICATES) return null;
  if (version !== 1) throw new InputError("bad-encoding", "unknown version of a row");
  for (let actors = input.count(2); actors > 0; actors--) input.pass();
  for (let stamps = input.count(5); stamps > 0; stamps--) if (!skipStamp(input)) return null;
  const values: PlainValue[] = [];
  const fields = new Set<string | null>();
  for (let left = input.count(5); left > 0; left--) {
    for (let numbers = 3; numbers > 0; numbers--) input.uint();
    const depth = input.uint();
    if (depth > 1 || (depth === 0 && values.length + left > 1)) return null;
    const field = depth === 0 ? null : input.text();
    if (input.u8() !== PLAIN_REGISTER || fields.has(field)) return null;
    fields.add(field);
    values.push({ field, contentType: input.text(), bytes: input.bytes() });
  }
  return values.length === 0 ? null : values;
}
