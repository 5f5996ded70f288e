import { z } from "@hono/zod-openapi";
import type { Op, SlotOp } from "../../../../crdt/index.ts";
import { encodeElement, MAX_ADDS, MAX_DEPTH } from "../../../../crdt/index.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { contentFrom, elementFrom, integerFrom } from "../../../db/values/values.ts";

// The operations in request bodies: their schemas, and how they become operations of the CRDTs.

const base64 = z.string().openapi({ description: "base64, standard or URL alphabet" });
export const bytesSchema = z
  .strictObject({ $b64: base64, contentType: z.string().optional() })
  .openapi("Bytes", { description: "bytes that are no JSON" });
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
const count = z.strictObject({ op: z.enum(["increment", "decrement"]), by: integer.optional() });
const AMOUNT = { error: "must be a whole number, 0 or more; one beyond 2^53 is sent as text" };
const amount = z
  .union([z.int(AMOUNT).min(0, AMOUNT), z.string().regex(/^\d{1,40}$/, AMOUNT)], AMOUNT)
  .openapi({ description: "1 unless told; beyond 2^53 as text" });
const takeBounded = z.strictObject({ op: z.enum(["take", "giveBack"]), by: amount.optional() }).openapi({
  description:
    "decrements a counter with bounds, or increments it again. 409 `no-bounds` where the asked node knows no bounds of it: there `decrement` would begin a counter without any",
});
const bound = z
  .strictObject({
    op: z.literal("bound"),
    value: integer.optional(),
    min: integer.optional(),
    max: integer.optional(),
  })
  .openapi({
    description:
      "begins a counter, at 0 unless told, that no node lets go beyond its bounds. Where it has some already: 409 `wrong-type` with `because`: `has-bounds`, and its `value`, `min` and `max`",
  });
const plain = z.strictObject({ op: z.enum(["reset", "enable", "disable", "clear"]) });
const elements = z.strictObject({
  op: z.enum(["add", "remove"]),
  elements: z.array(z.unknown()).max(MAX_ADDS).openapi({ description: "text, numbers, booleans, {$b64}" }),
});
const removeField = z.strictObject({ op: z.literal("removeField"), field: z.string() });

/** All operations but `update`, which contains others. */
const FLAT = [assign, count, takeBounded, bound, plain, elements, removeField] as const;
export type OpJson = z.infer<(typeof FLAT)[number]> | { op: "update"; field: string; ops: OpJson[] };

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

// ---- what they mean

interface Budget {
  ops: number;
  elements: number;
  readonly maxOps: number;
}

/** Turns the operations of a request into those of the CRDTs. Operations inside maps become operations with a path. Throws
 *  InputError. */
export function opsFrom(list: readonly OpJson[], maxOps: number): Op[] {
  if (list.length === 0) throw new InputError("bad-op", "ops is empty: name at least one operation");
  const out: Op[] = [];
  flatten(list, [], out, { ops: 0, elements: 0, maxOps });
  return out;
}

function flatten(list: readonly OpJson[], path: readonly string[], out: Op[], budget: Budget): void {
  budget.ops += list.length;
  if (budget.ops > budget.maxOps) throw tooManyOps(budget.maxOps);
  for (const op of list) {
    if (op.op === "update") flatten(op.ops, deeper(path, op.field), out, budget);
    else if (op.op === "removeField") out.push({ path: deeper(path, op.field), removeAll: true });
    else out.push({ path, slot: slotOp(op, budget) });
  }
}

export function tooManyOps(maxOps: number): InputError {
  const message = `a request has at most ${maxOps} operations (limits.ops_per_request), those inside maps included`;
  return new InputError("too-many-ops", message);
}

export function deeper(path: readonly string[], field: string): string[] {
  if (path.length >= MAX_DEPTH) throw new InputError("too-deep", `maps nest at most ${MAX_DEPTH} deep`);
  return [...path, field];
}

function slotOp(op: Exclude<OpJson, { op: "update" | "removeField" }>, budget: Budget): SlotOp {
  switch (op.op) {
    case "assign":
      return { op: "assign", ...assigned(op) };
    case "increment":
      return { op: "increment", by: integerFrom(op.by ?? 1, "by") };
    case "decrement":
      return { op: "increment", by: -integerFrom(op.by ?? 1, "by") };
    case "take":
      return { op: "increment", by: -integerFrom(op.by ?? 1, "by"), needsBounds: true };
    case "giveBack":
      return { op: "increment", by: integerFrom(op.by ?? 1, "by"), needsBounds: true };
    case "bound":
      return { op: "bound", ...boundsFrom(op) };
    case "reset":
    case "enable":
    case "disable":
    case "clear":
      return { op: op.op };
    case "add":
    case "remove":
      budget.elements += op.elements.length;
      if (budget.elements > MAX_ADDS)
        throw new InputError("too-many-ops", `a request names at most ${MAX_ADDS} elements`);
      return { op: op.op, elements: op.elements.map((element) => encodeElement(elementFrom(element))) };
  }
}

/** The first value and the bounds of a counter with bounds. */
export function boundsFrom({ value = 0, min, max }: { readonly [name in "value" | "min" | "max"]?: unknown }): {
  readonly value: bigint;
  readonly min: bigint | null;
  readonly max: bigint | null;
} {
  return {
    value: integerFrom(value, "a counter's value"),
    min: min === undefined ? null : integerFrom(min, "min"),
    max: max === undefined ? null : integerFrom(max, "max"),
  };
}

function assigned(op: Extract<OpJson, { op: "assign" }>): { contentType: string; bytes: Uint8Array } {
  if ((op.value === undefined) === (op.$b64 === undefined))
    throw new InputError("bad-op", "assign takes value (any JSON) or $b64 with contentType");
  const value = op.$b64 === undefined ? op.value : { $b64: op.$b64 };
  return contentFrom(value, op.contentType);
}
