import type { Cell, DotKey, Entry } from "../../../crdt/index.ts";
import { counter, slotTypeOf } from "../../../crdt/index.ts";
import { toHex } from "../../../src/kernel/bytes.ts";
import type { Written } from "./disk-state.ts";
import { textAfter } from "./documents.ts";
import { keyId } from "./history.ts";
import { liveCells, registerText, shownAmong } from "./naive.ts";

/** Stands for the reason of each entry that a move, or a carrier of strays, has written. */
export const CARRIED = "carried";
/** Of removals, ends and receipts, which have no stamp of a client. */
const MOVED = "its bucket lives in another home";

/** Tells the entries of clients from those that carry their values to another replica, with the stamps that the values had. */
export class Origins {
  readonly #stamps = new Set<string>();
  readonly #carried = new WeakSet<Entry>();

  /** To be called once for each entry, in the order in which entries become durable. */
  tagOf(entry: Entry): string {
    const { reason = "", hlc } = entry.stamp;
    const stamp = `${keyId(entry)} ${reason} ${hlc.ms}.${hlc.counter}`;
    const isCarried = reason === MOVED || this.#stamps.has(stamp);
    this.#stamps.add(stamp);
    if (isCarried) this.#carried.add(entry);
    return isCarried ? CARRIED : reason;
  }

  isCarried({ entry }: Written): boolean {
    return this.#carried.has(entry);
  }
}

/** Adds to the dots that a reader saw those of the live cells that hold the same values: a bucket that moves away and back has its values
 *  under new dots. A copy is recognized by its stamp, place and content, and not by the id that the product gives it.
 *  @param writes all writes of the key */
export function withCopies(
  saw: ReadonlySet<DotKey>,
  live: ReadonlyMap<DotKey, Cell>,
  writes: readonly Written[],
): ReadonlySet<DotKey> {
  const gone = writes.flatMap(({ cells }) => [...cells].filter(([dot]) => saw.has(dot) && !live.has(dot)));
  const values = new Set(gone.flatMap(([, cell]) => originText(cell) ?? []));
  const copies = [...live].filter(([, cell]) => values.has(originText(cell) ?? ""));
  return new Set([...saw, ...copies.map(([dot]) => dot)]);
}

/** Equal for all copies of one written value. Null for cells that a move doesn't copy one by one. */
function originText({ path, content, stamp: { reason, hlc } }: Cell): string | null {
  if (content.kind !== "register" && content.kind !== "element" && content.kind !== "flag") return null;
  const value = content.kind === "element" ? toHex(content.element) : registerText(content);
  return JSON.stringify([reason, hlc.ms, hlc.counter, path, content.kind, value]);
}

/** All values that these writes of a key leave, without their dots, as a text that is equal in each replica with these values. Each
 *  sibling counts, also if it equals another. */
export function valuesText(writes: readonly Written[]): string {
  const [registers, others] = [[] as string[], new Set<string>()];
  const counters = new Map<string, Cell[]>();
  for (const cell of shownAmong(liveCells(writes)).values()) {
    const { content, stamp } = cell;
    const at = JSON.stringify(cell.path);
    if (content.kind === "register") registers.push(`${at} ${registerText(content)} by ${stamp.reason}`);
    else if (content.kind === "element") others.add(`${at} has ${toHex(content.element)}`);
    else if (slotTypeOf(content) === "counter") counters.set(at, [...(counters.get(at) ?? []), cell]);
    else others.add(`${at} ${content.kind}`);
  }
  for (const [at, some] of counters) others.add(`${at} counts ${counter.show(some)}`);
  const text = textAfter(writes);
  if (text !== null) others.add(`the text ${JSON.stringify(text)}`);
  return [...registers, ...others].sort().join(", ") || "nothing";
}
