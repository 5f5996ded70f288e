import * as fc from "fast-check";
import { expect, it } from "vitest";
import type { Context } from "../../src/db/context.ts";
import { fingerprintOf } from "../../src/db/shard/fingerprint.ts";
import { Idempotency } from "../../src/db/shard/idempotency.ts";
import { opsFrom } from "../../src/db/values/ops.ts";
import { toHex } from "../../src/kernel/bytes.ts";
import { sha256 } from "../../src/runtime/env/real/env.ts";

// These are the hashes of 09f2954. With others, a node of that release would refuse a repetition as `other-body`.
it.each([
  [100, "655879d4b481a8ea"],
  [10_000, "fe82ff9da9b5718a"],
  [1_000_000, "6a47436cad73fa4b"],
])("a PUT of %i bytes has the mark that earlier releases give it", (size, hash) => {
  const slot = { op: "assign", contentType: "text/plain", bytes: new Uint8Array(size).fill(251) };
  const context = { idempotencyKey: "a name" } as Context;
  const mark = new Idempotency(sha256).keyOf(context, "me", {
    bucket: "b",
    key: "k",
    ops: [{ path: [], slot }],
  });
  expect(mark && toHex(mark.body)).toBe(hash);
});

it("the removal of a field has the mark that earlier releases give it", () => {
  const markOf = (ops: unknown): unknown =>
    new Idempotency(sha256).keyOf({ idempotencyKey: "a name" } as Context, "me", {
      bucket: "b",
      key: "k",
      ops,
    });
  expect(markOf(opsFrom([{ op: "removeField", field: "a" }], 10))).toEqual(markOf([{ path: ["a"], removeAll: true }]));
});

it("any request is hashed as the JSON that earlier releases hash", async () => {
  const plain = (_: string, value: unknown): unknown => {
    if (typeof value === "bigint") return `${value}n`;
    return value instanceof Uint8Array ? Buffer.from(value).toString("base64url") : value;
  };
  const bytes = fc.uint8Array({ maxLength: 400, size: "max" });
  const texts = [fc.string({ maxLength: 400, size: "max" }), fc.string({ unit: "binary" }), fc.constant("\ud800")];
  const others = [bytes.map((each) => Buffer.from(each)), fc.bigInt(), fc.double(), fc.constantFrom(null, undefined)];
  const anything = fc.anything({ values: [bytes, ...texts, ...others], withMap: true, withNullPrototype: true });
  await fc.assert(
    fc.property(fc.array(anything, { maxLength: 3 }), (asked) => {
      const hashed = fingerprintOf((text) => text.slice(), asked);
      expect(Buffer.from(hashed).toString()).toBe(JSON.stringify(asked, plain));
    }),
  );
});
