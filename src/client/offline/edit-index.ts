import type { Count, Edit, Part, Saw } from "./device.ts";

// Finds edits by their records.

/** A part of an edit. Its edit may have no number yet. */
export interface Pending extends Part {
  readonly edit: Edit;
  readonly saw: Saw | undefined;
  readonly counts: readonly Count[];
}

export function partsOf(edit: Edit): Pending[] {
  return edit.parts.map((part, at) => ({ ...part, edit, saw: edit.saw?.[at], counts: edit.taken?.counts[at] ?? [] }));
}

/** The confirmed edits, indexed. */
export class Journal {
  /** Their size as JSON. */
  chars = 0;
  readonly #byName = new Map<string, Edit>();
  readonly #byId = new Map<unknown, Edit>();
  readonly #byKey = new Map<string, Pending[]>();

  has(name: string): boolean {
    return this.#byName.has(name);
  }

  withId(id: number): Edit | undefined {
    return this.#byId.get(id);
  }

  /** The oldest first. */
  all(): Edit[] {
    return [...this.#byName.values()].sort((a, b) => a.n - b.n);
  }

  on(key: string): readonly Pending[] {
    return this.#byKey.get(key) ?? [];
  }

  /** Adds or replaces an edit if it is confirmed, and otherwise removes it. */
  note(edit: Edit, isConfirmed: boolean | undefined): void {
    const old = this.#byName.get(edit.name);
    if (old) {
      this.chars -= JSON.stringify(old).length;
      this.#byName.delete(old.name);
      this.#byId.delete(old.id);
      for (const { key } of old.parts) {
        const left = this.on(key).filter((part) => part.edit !== old);
        if (left.length > 0) this.#byKey.set(key, left);
        else this.#byKey.delete(key);
      }
    }
    if (!isConfirmed) return;
    this.chars += JSON.stringify(edit).length;
    this.#byName.set(edit.name, edit);
    this.#byId.set(edit.id, edit);
    for (const part of partsOf(edit)) if (!this.#byKey.get(part.key)?.push(part)) this.#byKey.set(part.key, [part]);
  }
}
