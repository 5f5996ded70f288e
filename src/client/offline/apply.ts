// Checks whether operations fit a record, by applying them to its value as a node would.

import { refused } from "../json.ts";
import { BOUNDED_OPS, LOWERING_OPS, type Op } from "../op.ts";
import { memberOf } from "../places.ts";
import { isTyped, type Typed } from "../typed-values.ts";
import type { TypeName } from "../types.ts";

type Fields = Readonly<Record<string, unknown>>;

/** The names of each type's operations. Any other operation is a counter's. */
const TYPES: Readonly<Record<Exclude<TypeName, "counter">, readonly string[]>> = {
  register: ["assign", "attach"],
  flag: ["enable", "disable"],
  map: ["update", "removeField"],
  set: ["add", "remove", "clear"],
};

/** Returns undefined if no record is left. Throws what every node would refuse as well. Values that the operations don't touch stay
 *  the same objects.
 *  @param begun the counters that this request began: a node keeps nothing of such a counter after a reset
 *  @param place names the value in errors */
export function applied(
  before: Typed | undefined,
  ops: readonly Op[],
  begun = new Set<unknown>(),
  place = "this",
): Typed | undefined {
  return ops.reduce((now, op) => applyOne(now, op, begun, place), before);
}

/** Returns the type to which an operation belongs. */
export function typeOfOp(op: string): string {
  return Object.entries(TYPES).find(([, names]) => names.includes(op))?.[0] ?? "counter";
}

/** Returns what a count adds to its counter. */
export function amountOf({ op, by }: Op): number {
  return (by as number) * (LOWERING_OPS.has(op) ? -1 : 1);
}

function applyOne(now: Typed | undefined, { op, ...args }: Op, begun: Set<unknown>, place: string): Typed | undefined {
  if (op === "delete") return undefined;
  const type = typeOfOp(op);
  if (now && now.type !== type) throw refused(`${place} is a ${now.type}, not a ${type}`, "wrong-type");
  if (hasBounds(now) && op === "reset") throw refused("this counter has bounds, so it has no reset", "wrong-type");
  if (now && op === "bound") throw refused("only a new counter can get bounds", "wrong-type");
  if (type === "map") {
    const field = args.field as string;
    const after = op === "update" ? applied(typed(fieldOf(now, field)), args.ops as Op[], begun, field) : undefined;
    const fields = Object.entries({ ...(now?.value as Fields), [field]: after }).filter(([, one]) => one !== undefined);
    return fields.length > 0 ? { type, value: Object.fromEntries(fields) } : undefined;
  }
  if (op === "add" || op === "remove") {
    const [old, named] = [(now?.value ?? []) as unknown[], args.elements as unknown[]];
    const value = op === "add" ? [...new Set([...old, ...named])] : old.filter((one) => !named.includes(one));
    return value.length > 0 ? { type, value } : undefined;
  }
  if (op === "attach") {
    const { upload, ...file } = args;
    return { type, value: { $file: upload, ...file } };
  }
  if (op === "assign" || op === "bound") return { type, value: 0, ...args };
  if (op === "enable") return { type, value: true };
  if (type !== "counter") return undefined;
  if (op === "reset") return now && !begun.has(now) ? { type, value: 0 } : undefined;
  if (BOUNDED_OPS.has(op) && !hasBounds(now)) throw refused("this counter has no bounds", "no-bounds");
  const by = amountOf({ op, ...args });
  const value = Number(now?.value ?? 0) + by;
  if (by < 0 ? value < (now?.min ?? value) : value > (now?.max ?? value))
    throw refused(`this counter would be ${value}: out of bounds`, "out-of-bounds");
  const after = { ...now, type, value };
  if (!now || begun.has(now)) begun.add(after);
  return after;
}

/** No setting of a node allows more. */
const VALUE_BYTES_MAX = 8 * 2 ** 20;

/** Throws if the operations set a value that the node won't take. */
export function checkSizes(ops: readonly Op[], bytesMax: number = VALUE_BYTES_MAX): void {
  for (const { op, value, ops: inside = [] } of ops) {
    checkSizes(inside as Op[], bytesMax);
    if (op === "assign" && new TextEncoder().encode(JSON.stringify(value)).length > bytesMax)
      throw refused(`a value may have ${bytesMax} bytes`, "value-too-large");
  }
}

/** Returns a field of a map as the map stores it. */
function fieldOf(map: unknown, field: string): unknown {
  return memberOf((map as Typed | undefined)?.value, field);
}

/** A map stores its registers without their type. */
export function typed(field: unknown): Typed | undefined {
  return field === undefined || isTyped(field) ? field : { type: "register", value: field };
}

export function hasBounds(counter: Typed | undefined): boolean {
  return (counter?.min ?? counter?.max) !== undefined;
}
