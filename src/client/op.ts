/** An operation as `POST /v1/ops` takes it. */
export type Op = { readonly op: string; readonly [name: string]: unknown };

/** True if the operation removes values and leaves no new one. */
export function onlyRemoves({ op, ops }: Op): boolean {
  return op === "update" ? (ops as Op[]).some(onlyRemoves) : /remove|clear|disable|reset|delete/.test(op);
}
