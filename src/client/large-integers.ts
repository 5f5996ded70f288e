import { refused, toJson } from "./json.ts";
import type { Op } from "./op.ts";

// JavaScript rounds integers beyond 2^53, such as the 64-bit ids of other programs. A write that is based on a read
// gets the digits back that the read has rounded:
//
//   stored    {"id":1234567890123450123,"name":"a"}
//   given     { id: 1234567890123450000, name: "b" }
//   written   {"id":1234567890123450123,"name":"b"}
//
// This works on the text, because some browsers and React Native have no `JSON.rawJSON`.

const STRINGS_AND_NUMBERS = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** The digits of large integers, by their rounded values. Null if different integers have the same rounded value. */
export type Digits = ReadonlyMap<number, string | null>;

export function digitsIn(json: string): Digits {
  const digits = new Map<number, string | null>();
  for (const [token] of /\d{16}/.test(json) ? json.matchAll(STRINGS_AND_NUMBERS) : [])
    if (/^-?\d+$/.test(token) && !Number.isSafeInteger(+token))
      digits.set(+token, digits.has(+token) && digits.get(+token) !== token ? null : token);
  return digits;
}

/** Replaces each rounded integer by its digits. Throws if it could stand for several integers. */
export function withDigits(json: string, digits: Digits | undefined): string {
  if (!digits?.size) return json;
  return json.replace(STRINGS_AND_NUMBERS, (token) => {
    const exact = digits.get(+token);
    if (exact !== null) return exact ?? token;
    throw refused(`JavaScript rounds several integers of this record to ${token}: store them as text`, "lossy-number");
  });
}

/** The same for the values that operations assign. Nodes keep all digits only in a value that is sent as text. */
export function opsWithDigits(ops: readonly Op[], digits: Digits | undefined): readonly Op[] {
  if (!digits?.size) return ops;
  return ops.map((op) => {
    if (op.ops) return { ...op, ops: opsWithDigits(op.ops as Op[], digits) };
    const json = op.op === "assign" ? toJson(op.value) : "";
    const text = withDigits(json, digits);
    return text === json ? op : { ...op, value: { $b64: false, text, contentType: "application/json" } };
  });
}
