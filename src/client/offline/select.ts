// `starlingdb/client/offline/select`: filters and order on the records of a local store.

import { StarlingError } from "../errors.ts";

export type SortKey = string | number | bigint | boolean | Date | null | undefined;

type Pair = readonly [key: string, value: unknown];

export interface Selection<E extends Pair> {
  /** Keeps the records for which this returns a truthy value. */
  readonly where?: ((value: E[1], key: E[0]) => unknown) | undefined;
  /** Returns the value to sort a record by. In an array, later elements break ties. The default is the key. */
  readonly orderBy?: ((value: E[1], key: E[0]) => SortKey | readonly SortKey[]) | undefined;
  readonly descending?: boolean | undefined;
}

const KINDS = ["boolean", "number", "string"];

/** Filters and sorts entries, such as those of `store.entries(prefix)`. Equal entries keep their order, and entries
 *  without a value to sort by come last. */
export function select<E extends Pair>(entries: Iterable<E>, selection: Selection<E>): E[] {
  checkSelection(selection);
  const { where, orderBy = (_, key) => key, descending } = selection;
  const kept = [...entries].filter(([key, value]) => !where || atOnce(where(value, key)));
  const sorted = kept.map((entry) => ({ entry, by: [atOnce(orderBy(entry[1], entry[0]))].flat() }));
  // Detects a comparator passed by mistake. It gets the key as its second record, so for numbers it always returns NaN.
  const isNaNs = sorted.length > 1 && sorted.every(({ by }) => Number.isNaN(by[0]));
  if (orderBy.length > 1 && kept[0] && (isNaNs || readsFieldOfKey(orderBy, kept[0])))
    throw badOption("orderBy returns what one record is sorted by, as in (value) => value.n, and compares no two");
  sorted.sort(({ by: a }, { by: b }) => {
    let order = 0;
    for (let at = 0; order === 0 && at < Math.max(a.length, b.length); at++) order = compare(a[at], b[at], descending);
    return order;
  });
  return sorted.map(({ entry }) => entry);
}

/** True if the function reads a property of the key that strings don't have. */
function readsFieldOfKey<E extends Pair>(orderBy: NonNullable<Selection<E>["orderBy"]>, [key, value]: E): boolean {
  let isRead = false;
  const get = (text: object, name: string | symbol): unknown => {
    isRead ||= typeof name === "string" && !(name in text) && !/^\d+$/.test(name);
    const member: unknown = Reflect.get(text, name);
    return typeof member === "function" ? member.bind(key) : member;
  };
  try {
    orderBy(value, new Proxy(Object(key), { get }));
  } catch {} // the function may need a primitive string
  return isRead;
}

/** Ignoring an unknown option would silently return a wrong list. */
function checkSelection(selection: object): void {
  if (typeof selection !== "object") throw badOption("a selection is an object, such as { where: (value) => … }");
  const kinds: Record<string, string> = { where: "function", orderBy: "function", descending: "boolean" };
  for (const [name, value] of Object.entries(selection)) {
    if (!kinds[name]) throw badOption(`a selection has where, orderBy and descending, but no ${name}`);
    if (value !== undefined && typeof value !== kinds[name]) throw badOption(`${name} must be a ${kinds[name]}`);
  }
}

/** A promise would be truthy, and would sort as equal to every other promise. */
function atOnce<T>(returned: T): T {
  if (returned instanceof Promise) throw badOption("where and orderBy can't be async functions");
  return returned;
}

function badOption(message: string): StarlingError {
  return new StarlingError("bad-option", message, 0);
}

/** Others may have written a value of any type, so every type has a place in the order. */
function compare(a: SortKey, b: SortKey, descending = false): number {
  const [kindA, kindB] = [kindOf(a), kindOf(b)];
  if (kindA < 0 || kindB < 0) return Number(kindA < 0) - Number(kindB < 0);
  const order = kindA - kindB || Number((a as string) > (b as string)) - Number((a as string) < (b as string));
  return descending ? -order : order;
}

function kindOf(value: unknown): number {
  // Records contain no Dates, so the function has created this one in order to sort by it.
  if (value instanceof Date) return Number.isNaN(value.getTime()) ? -1 : KINDS.indexOf("number");
  return Number.isNaN(value) ? -1 : KINDS.indexOf(typeof value === "bigint" ? "number" : typeof value);
}
