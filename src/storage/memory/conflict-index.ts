import { compareText } from "../../kernel/bytes.ts";
import { nameOfKey } from "../check-commit.ts";
import { compareRowKeys } from "../key-order.ts";
import type { Opening, OpeningCount, OpeningPlace, OpeningRange, RowKey } from "../store.ts";
import { LazySorted } from "./lazy-sorted.ts";

// The conflict index of the in-memory store.

export type MemoryOpening = Opening & RowKey;

function compareAge(a: OpeningPlace, b: OpeningPlace): number {
  return a.openedMs - b.openedMs || compareRowKeys(a, b);
}

/** The index entries (openings), sorted by key and by age. */
export class MemoryConflictIndex {
  readonly #open = new Map<string, MemoryOpening>();
  readonly #byKey = new LazySorted<MemoryOpening>(compareRowKeys);
  readonly #byAge = new LazySorted<MemoryOpening>(compareAge);

  constructor(image: readonly MemoryOpening[]) {
    for (const opening of image) this.put(opening, opening);
  }

  image(): readonly MemoryOpening[] {
    return [...this.#byKey.list()];
  }

  put({ bucket, key }: RowKey, opening: Opening | null): void {
    const name = nameOfKey({ bucket, key });
    const existing = this.#open.get(name);
    if (existing) {
      this.#open.delete(name);
      this.#byKey.remove(existing);
      this.#byAge.remove(existing);
    }
    if (!opening) return;
    const { regions, tags } = opening;
    const added = { bucket, key, openedMs: existing?.openedMs ?? opening.openedMs, regions, tags };
    this.#open.set(name, added);
    this.#byKey.add(added);
    this.#byAge.add(added);
  }

  list({ order, bucket, prefix = "", tags, openedBeforeMs, after }: OpeningRange): OpeningPlace[] {
    const [sorted, compare] = order === "key" ? [this.#byKey, compareRowKeys] : [this.#byAge, compareAge];
    return sorted
      .list()
      .slice(after ? sorted.firstIndex((entry) => compare(entry, after) > 0) : 0)
      .filter((entry) => bucket === undefined || (entry.bucket === bucket && entry.key.startsWith(prefix)))
      .filter((entry) => openedBeforeMs === undefined || entry.openedMs < openedBeforeMs)
      .filter((entry) => tags.every((tag) => entry.tags.includes(tag)))
      .map(({ openedMs, bucket: of, key }) => ({ openedMs, bucket: of, key }));
  }

  count(): OpeningCount[] {
    const counts = new Map<string, OpeningCount>();
    for (const { bucket, regions, openedMs } of this.#byKey.list()) {
      const name = JSON.stringify([bucket, regions]);
      const { open, oldestMs } = counts.get(name) ?? { open: 0, oldestMs: openedMs };
      counts.set(name, { bucket, regions, open: open + 1, oldestMs: Math.min(oldestMs, openedMs) });
    }
    return [...counts].sort(([a], [b]) => compareText(a, b)).map(([, count]) => count);
  }
}
