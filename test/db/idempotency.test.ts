import { expect, it } from "vitest";
import { toHex } from "../../src/core/kernel/bytes.ts";
import type { Context } from "../../src/db/context.ts";
import { Idempotency } from "../../src/db/records/idempotency.ts";
import { sha256 } from "../../src/runtime/env/real/env.ts";

// These are the hashes of 09f2954. With others, a node of that release would refuse a repetition as `other-body`.
it.each([
  [100, "655879d4b481a8ea"],
  [10_000, "fe82ff9da9b5718a"],
  [1_000_000, "6a47436cad73fa4b"],
])("a PUT of %i bytes has the mark that earlier releases give it", (size, hash) => {
  const slot = { op: "assign", contentType: "text/plain", bytes: new Uint8Array(size).fill(251) };
  const context = { idempotencyKey: "a name" } as Context;
  const mark = new Idempotency(sha256, () => {}).markOf(context, "me", {
    bucket: "b",
    key: "k",
    ops: [{ path: [], slot }],
  });
  expect(mark && toHex(mark.body)).toBe(hash);
});
