// Calls the function of `update`. Other databases pass it one value, so plain JavaScript may take the array of siblings for that value.

import { refused } from "./json.ts";

/** Names that an array has, or that the language itself asks each value for. */
const OF_ARRAYS = /^(?:\d+|then|toJSON)$/;

/** Returns what the function makes of the siblings. Throws if the function uses their array as if it were the value. */
export function merged(merge: (values: readonly unknown[]) => unknown, siblings: readonly unknown[]): unknown {
  const values = guarded(siblings);
  const value = merge(values);
  const hasNames = Object.keys(values).length > values.length;
  if (hasNames || hasSpread(value, siblings) || (value !== values && hasNested(value, siblings))) refuse();
  return value;
}

/** A real array, which refuses `values + 1` and `values.field`. A proxy could not be cloned. */
function guarded(siblings: readonly unknown[]): unknown[] {
  const values = [...siblings];
  const isOneText = siblings.length === 1 && typeof siblings[0] === "string";
  Object.defineProperty(values, Symbol.toPrimitive, {
    value: (hint: string) => (hint === "default" && !isOneText ? refuse() : values.join()),
  });
  for (const name of siblings.filter(isObject).flatMap(Object.keys))
    if (!(name in values) && !OF_ARRAYS.test(name)) Object.defineProperty(values, name, { get: refuse, set: refuse });
  return values;
}

/** As by `({ ...values, a: 5 })`. */
function hasSpread(value: unknown, siblings: readonly unknown[]): boolean {
  return isObject(value) && siblings.length > 0 && siblings.every((sibling, i) => Reflect.get(value, i) === sibling);
}

/** As by `[...values, "new"]` or `values.filter(…)`, where the record's only value is a list. */
function hasNested(value: unknown, [list, ...others]: readonly unknown[]): boolean {
  return others.length === 0 && Array.isArray(list) && Array.isArray(value) && value.includes(list);
}

function isObject(value: unknown): value is object {
  return Boolean(value) && Object.getPrototypeOf(value) === Object.prototype;
}

function refuse(): never {
  throw refused("update passes the array of all concurrent values: write ([value]) => …", "bad-edit");
}
