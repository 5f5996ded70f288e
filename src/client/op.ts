/** An operation as `POST /v1/ops` takes it. */
export type Op = { readonly op: string; readonly [name: string]: unknown };

/** The operations that any counter takes. */
export const COUNT_OPS: ReadonlySet<string> = new Set(["increment", "decrement"]);
/** The operations that need a counter with bounds. */
export const BOUNDED_OPS: ReadonlySet<string> = new Set(["take", "giveBack"]);
/** The operations that change a counter by an amount. */
export const COUNTER_OPS: ReadonlySet<string> = new Set([...COUNT_OPS, ...BOUNDED_OPS]);
/** Those of them that subtract their amount. */
export const LOWERING_OPS: ReadonlySet<string> = new Set(["decrement", "take"]);
/** The operations that remove a record or a field, whatever its type. */
export const DROPPING_OPS: ReadonlySet<string> = new Set(["delete", "removeField"]);
const REMOVING_OPS: ReadonlySet<string> = new Set([...DROPPING_OPS, "remove", "clear", "disable", "reset"]);

/** True if the operation removes values and leaves no new one. */
export function onlyRemoves({ op, ops }: Op): boolean {
  return op === "update" ? (ops as Op[]).some(onlyRemoves) : REMOVING_OPS.has(op);
}

/** True if an edit with this TTL, applied after another edit of the same record, would change when the other edit's values expire. */
export function undoesTtl(ttl: string | undefined, other = "none"): boolean {
  return (ttl ?? other) !== other;
}
