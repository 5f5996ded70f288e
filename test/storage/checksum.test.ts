import { crc32 } from "node:zlib";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { checksum } from "../../src/storage/checksum.ts";

test("a checksum is CRC-32 of numbers and lengths, texts and bytes, however large they are", async () => {
  const text = fc.oneof(fc.constant("bucket"), fc.string({ unit: "grapheme", maxLength: 40 }));
  const bytes = fc
    .tuple(fc.constantFrom(0, 1, 100, 1_500, 1_900, 2_048, 5_000), fc.nat(255))
    .map(([length, byte]) => new Uint8Array(length).fill(byte));
  await fc.assert(
    fc.property(
      fc.array(fc.oneof(fc.double(), text), { maxLength: 8 }),
      fc.array(bytes, { maxLength: 3 }),
      (fields, parts) => {
        const numbers = fields.map((field) => (typeof field === "string" ? field.length : field));
        const head = Float64Array.from([...numbers, ...parts.map(({ length }) => length)]);
        const texts = fields.filter((field) => typeof field === "string").map((field) => Buffer.from(field));
        const all = Buffer.concat([new Uint8Array(head.buffer), ...texts, ...parts]);
        expect(checksum(fields, ...parts)).toBe(crc32(all));
      },
    ),
    { numRuns: 2_000 },
  );
});
