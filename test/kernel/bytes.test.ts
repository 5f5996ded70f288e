import * as fc from "fast-check";
import { expect, it } from "vitest";
import { toBase64, toBase64Url, toHex } from "../../src/kernel/bytes.ts";

it("hex and base64 are those of Node, for short and long values", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200, size: "max" }), (bytes) => {
      const of = (encoding: BufferEncoding): string => Buffer.from(bytes).toString(encoding);
      expect([toHex(bytes), toBase64(bytes), toBase64Url(bytes)]).toEqual([of("hex"), of("base64"), of("base64url")]);
    }),
    { numRuns: 500 },
  );
});
