import { fnv1a } from "../../kernel/hashing.ts";
import { formatCount } from "../output/format.ts";
import { preview } from "../output/output.ts";

/** The largest number of keys that are compared. Only a hash of each is kept. */
export const KEYS_KNOWN_MAX = 2_000_000;

/** Counts the records of a file that have the same key as an earlier one. */
export class DuplicateKeys {
  count = 0;
  first: { readonly key: string; readonly line: number } | null = null;
  readonly #known = new Set<number>();

  add(key: string, line: number): void {
    const bytes = Buffer.from(key);
    const hash = fnv1a(bytes) * 2 ** 20 + (fnv1a(bytes, 1) % 2 ** 20);
    if (this.#known.has(hash)) {
      this.count += 1;
      this.first ??= { key, line };
    } else if (this.#known.size < KEYS_KNOWN_MAX) this.#known.add(hash);
  }

  /** Null if no key is repeated. */
  describe(what: "row" | "record"): string | null {
    if (!this.first) return null;
    return `${formatCount(this.count)} ${what}s have the same key as an earlier ${what}, such as ${preview(this.first.key)}. Choose a unique key with --key-column, or add --last-wins to keep only the last ${what} of each key`;
  }

  notes(what: "row" | "record"): string[] {
    const notes: string[] = [];
    if (this.first)
      notes.push(
        `${formatCount(this.count)} ${what}s have the same key as an earlier ${what}, and replace it: the last one wins. The first such key is ${preview(this.first.key)}`,
      );
    if (this.#known.size === KEYS_KNOWN_MAX)
      notes.push(`there are too many ${what}s to check whether some have the same key; if so, the last one wins`);
    return notes;
  }
}
