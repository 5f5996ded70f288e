import type { Op, SlotOp } from "../../../crdt/index.ts";
import { encodeElement, MAX_ADDS, MAX_DEPTH } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { checkHash, checkReference, fileContent } from "./file-values.ts";
import { contentFrom, elementFrom, integerFrom } from "./values.ts";

// The operations that clients write in JSON, and how they become operations of the CRDTs.

/** An integer beyond 2^53 is sent as a string. */
type Integer = number | string | undefined;

export type OpJson =
  | { op: "assign"; value?: unknown; $b64?: string | undefined; contentType?: string | undefined }
  | { op: "attach"; upload: string; size: number; type: string; name?: string | undefined; hash?: string | undefined }
  | { op: "increment" | "decrement" | "take" | "giveBack"; by?: Integer }
  | { op: "bound"; value?: Integer; min?: Integer; max?: Integer; sellAlone?: boolean | undefined }
  | { op: "reset" | "enable" | "disable" | "clear" }
  | { op: "add" | "remove"; elements: unknown[] }
  | { op: "removeField"; field: string }
  | { op: "update"; field: string; ops: OpJson[] };

interface Budget {
  ops: number;
  elements: number;
  readonly maxOps: number;
}

/** Turns the operations of a request into those of the CRDTs. Operations inside maps become operations with a path. Throws
 *  InputError.
 *  @param hasTtl true if the write sets a TTL, which it may do without operations */
export function opsFrom(list: readonly OpJson[], maxOps: number, hasTtl = false): Op[] {
  if (list.length === 0 && !hasTtl)
    throw new InputError("bad-op", "ops is empty: give at least one operation, or a ttl to change only the expiry");
  const out: Op[] = [];
  flatten(list, [], out, { ops: 0, elements: 0, maxOps });
  return out;
}

function flatten(list: readonly OpJson[], path: readonly string[], out: Op[], budget: Budget): void {
  budget.ops += list.length;
  if (budget.ops > budget.maxOps) throw tooManyOps(budget.maxOps);
  for (const op of list) {
    if (op.op === "update") flatten(op.ops, deeper(path, op.field), out, budget);
    else if (op.op === "removeField") out.push({ path: deeper(path, op.field), removeAll: true, needsMap: true });
    else if (op.op === "bound" && op.sellAlone) out.push({ path, slot: slotOp(op, budget), sellAlone: true });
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
    case "attach": {
      const file = { ...checkReference({ ...op, $file: op.upload }), hash: checkHash(op.hash) };
      return { op: "assign", ...fileContent(file) };
    }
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
        throw new InputError("too-many-ops", `a request names at most ${MAX_ADDS} elements of one record`);
      return { op: op.op, elements: op.elements.map((element) => encodeElement(elementFrom(element))) };
  }
}

/** The initial value and the bounds of a bounded counter. */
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
