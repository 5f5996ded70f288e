import { decodeElement, type Row } from "../../../crdt/index.ts";
import { compareText } from "../../kernel/bytes.ts";
import { RULES_OF_PATTERN_MAX } from "./key-rules.ts";

// Pure: an inverted index of the sets under one prefix, from each element to the names of the sets that have it.

/** What a set takes in memory, and what each of its elements takes, besides their characters. */
export const SET_BYTES = 256;
export const ELEMENT_BYTES = 320;
/** No usable claim is longer. */
export const ELEMENT_CHARS_MAX = 255;

/** The sets that have one element. */
interface Joined {
  /** By the name of a set, when the element was added to it (wall ms). */
  readonly sinceMs: Map<string, number>;
  version: number;
}

export class SetIndex {
  /** About how much memory it takes. */
  bytes = 0;
  /** Counts the changes of elements. */
  changes = 0;
  readonly #elementsOf = new Map<string, readonly string[]>();
  readonly #joined = new Map<string, Joined>();

  /** Returns false if the record gives nobody a right. @param row null if the record is gone */
  take(name: string, row: Row | null): boolean {
    // With a slash, the set `red/x` would reach into the keys of the set `red`.
    if (name === "" || name.includes("/")) return false;
    const current = elementsIn(row);
    const previous = this.#elementsOf.get(name) ?? [];
    for (const element of previous) if (!current.has(element)) this.#leave(element, name);
    for (const [element, sinceMs] of current) this.#join(element, name, sinceMs);
    const elements = [...current.keys()];
    this.bytes += bytesOf(name, elements) - bytesOf(name, previous);
    if (current.size > 0) this.#elementsOf.set(name, elements);
    else this.#elementsOf.delete(name);
    return current.size > 0;
  }

  /** Changes whenever the result of `namesWith` for this element may have changed. */
  versionOf(element: string): number {
    return this.#joined.get(element)?.version ?? 0;
  }

  /** If there are more sets than give a right, the oldest memberships come first: an invitation must not cost a user another team. */
  namesWith(elements: readonly string[]): string[] {
    const since = new Map<string, number>();
    for (const element of elements)
      for (const [name, ms] of this.#joined.get(element)?.sinceMs ?? [])
        since.set(name, Math.min(ms, since.get(name) ?? ms));
    if (since.size <= RULES_OF_PATTERN_MAX) return [...since.keys()].sort(compareText);
    return [...since].sort(([a, aMs], [b, bMs]) => aMs - bMs || compareText(a, b)).map(([name]) => name);
  }

  #join(element: string, name: string, sinceMs: number): void {
    const joined = this.#joined.get(element) ?? { sinceMs: new Map<string, number>(), version: 0 };
    const previous = joined.sinceMs.get(name);
    if (previous === sinceMs) return;
    joined.sinceMs.set(name, sinceMs);
    this.#joined.set(element, joined);
    if (previous === undefined || joined.sinceMs.size > RULES_OF_PATTERN_MAX) joined.version = ++this.changes;
  }

  #leave(element: string, name: string): void {
    const joined = this.#joined.get(element);
    if (!joined) return;
    joined.sinceMs.delete(name);
    joined.version = ++this.changes;
    if (joined.sinceMs.size === 0) this.#joined.delete(element);
  }
}

/** The elements that a claim can equal, each with the time of its first add. A record that also has a value of another type has none:
 *  that value may hide the set, and nobody should have a right that readers of the record can't see. */
function elementsIn(row: Row | null): Map<string, number> {
  const elements = new Map<string, number>();
  for (const { path, content, stamp } of row?.cells.values() ?? []) {
    if (path.length > 0 || content.kind !== "element") return new Map();
    const text = decodeElement(content.element);
    // To a set, 42 and "42" are two elements. If both gave a right, the removal of one would leave the member.
    if (typeof text !== "string" || text.length > ELEMENT_CHARS_MAX) continue;
    elements.set(text, Math.min(stamp.hlc.ms, elements.get(text) ?? stamp.hlc.ms));
  }
  return elements;
}

function bytesOf(name: string, elements: readonly string[]): number {
  if (elements.length === 0) return 0;
  return elements.reduce((sum, { length }) => sum + ELEMENT_BYTES + length, SET_BYTES + name.length);
}
