import { z } from "@hono/zod-openapi";
import { MAX_ADDS } from "../../../../crdt/index.ts";
import type { OpJson } from "../../../db/api.ts";

// The schemas of the operations in request bodies.

const base64 = z.string().openapi({ description: "base64, standard or URL alphabet" });
/** Any JSON is a value, so nothing more is checked. */
export const valueSchema = z.unknown().openapi({ description: "any JSON; bytes as {$b64, contentType}" });

const INTEGER = { error: "must be an integer; one beyond 2^53 is sent as text" };
const integer = z
  .union([z.int(INTEGER), z.string().regex(/^-?\d{1,40}$/, INTEGER)], INTEGER)
  .openapi({ description: "beyond 2^53 as text" });
/** The highest value that `limits.ops_per_request` can have. A longer list is refused before its operations are checked. */
export const OPS_MAX = 100_000;

const assign = z.strictObject({
  op: z.literal("assign"),
  value: valueSchema.optional(),
  $b64: base64.optional(),
  contentType: z.string().optional(),
});
const attach = z
  .strictObject({
    op: z.literal("attach"),
    upload: z.string(),
    size: z.int().min(0),
    type: z.string(),
    name: z.string().optional(),
    hash: z.string().optional().openapi({
      description:
        "the first 32 hexadecimal digits of the SHA-256 of the parts' hashes, each followed by a line feed. 409 `wrong-hash` if the upload has other bytes",
    }),
  })
  .openapi({
    description:
      "assigns the file that was sent to /v1/uploads for this key. 409 `upload-incomplete` where parts of it are missing",
  });
const count = z.strictObject({ op: z.enum(["increment", "decrement"]), by: integer.optional() });
const AMOUNT = { error: "must be a whole number, 0 or more; one beyond 2^53 is sent as text" };
const amount = z
  .union([z.int(AMOUNT).min(0, AMOUNT), z.string().regex(/^\d{1,40}$/, AMOUNT)], AMOUNT)
  .openapi({ description: "1 by default; beyond 2^53 as text" });
const takeBounded = z.strictObject({ op: z.enum(["take", "giveBack"]), by: amount.optional() }).openapi({
  description:
    "decrements a counter with bounds, or increments it again. 409 `no-bounds` if the receiving node knows no bounds for it: in that case `decrement` would create an unbounded counter",
});
const bound = z
  .strictObject({
    op: z.literal("bound"),
    value: integer.optional(),
    min: integer.optional(),
    max: integer.optional(),
    sellAlone: z.boolean().optional().openapi({
      description:
        "lets the receiving node sell the new stock even if it can't reach a majority of the nodes. If another node creates the same counter meanwhile, the two stocks add up",
    }),
  })
  .openapi({
    description:
      "creates a counter, at 0 by default, that no node lets go beyond its bounds. If the counter already has bounds: 409 `wrong-type` with `because`: `has-bounds`, and its `value`, `min` and `max`",
  });
const plain = z.strictObject({ op: z.enum(["reset", "enable", "disable", "clear"]) });
const elements = z.strictObject({
  op: z.enum(["add", "remove"]),
  elements: z.array(z.unknown()).max(MAX_ADDS).openapi({ description: "text, numbers, booleans, {$b64}" }),
});
const removeField = z.strictObject({ op: z.literal("removeField"), field: z.string() });

/** All operations but `update`, which contains others. */
const FLAT = [assign, attach, count, takeBounded, bound, plain, elements, removeField] as const;

const update = z.strictObject({
  op: z.literal("update"),
  field: z.string(),
  get ops(): z.ZodArray<z.ZodType<OpJson>> {
    return z.array(opSchema).max(OPS_MAX);
  },
});
export const opSchema: z.ZodType<OpJson> = z
  .discriminatedUnion("op", [...FLAT, update])
  .openapi("Op", { description: "one operation; all ops of a request are one change" });
export const opsSchema = z.strictObject({ ops: z.array(opSchema).max(OPS_MAX) }).openapi("Ops");
