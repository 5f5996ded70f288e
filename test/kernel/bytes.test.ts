import * as fc from "fast-check";
import { expect, it } from "vitest";
import { copyBytes, Reader, toBase64, toBase64Url, toHex, Writer } from "../../src/kernel/bytes.ts";

it("hex and base64 are those of Node, for short and long values", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200, size: "max" }), (bytes) => {
      const of = (encoding: BufferEncoding): string => Buffer.from(bytes).toString(encoding);
      expect([toHex(bytes), toBase64(bytes), toBase64Url(bytes)]).toEqual([of("hex"), of("base64"), of("base64url")]);
    }),
    { numRuns: 500 },
  );
});

it.for([10, 100_000])("a copy of a Buffer of %i bytes doesn't change with it", (length) => {
  const buffer = Buffer.alloc(length, 1);
  const copy = copyBytes(buffer);
  buffer.fill(2);
  expect(copy.includes(2)).toBe(false);
});

it.for([10, 60_000, 65_000, 500_000])("a Writer's result with %i bytes outlasts later Writers", (length) => {
  const [first] = [1, 2].map((n) => new Writer().bytes(new Uint8Array(length).fill(n)).uint(n).finish());
  const reader = new Reader(first as Uint8Array);
  expect([Buffer.compare(reader.bytes(), Buffer.alloc(length, 1)), reader.uint()]).toEqual([0, 1]);
});
