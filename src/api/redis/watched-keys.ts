import { fail } from "./arguments.ts";
import type { Watched } from "./plans.ts";

// The keys that one connection watches, with the versions that their holder gave them (src/replica/write/watches.ts).

export const KEYS_MAX = 1_000;
/** What a watched key takes in memory besides its name. */
const KEY_BYTES = 256;

export class WatchedKeys {
  /** True after a refused WATCH. The client may not have waited for its reply, so the next transaction must fail. */
  isRefused = false;
  bytes = 0;
  readonly #keys = new Map<string, Watched>();

  get all(): Watched[] {
    return [...this.#keys.values()];
  }

  /** The memory that these keys would add. Throws ReplyError if the connection may not watch them, too. */
  growthBy(bucket: string, keys: readonly string[]): number {
    const added = new Set(keys.map((key) => `${bucket}/${key}`).filter((id) => !this.#keys.has(id)));
    if (this.#keys.size + added.size > KEYS_MAX) fail(`a connection watches at most ${KEYS_MAX} keys`);
    return added.values().reduce((sum, id) => sum + bytesOfKey(id), 0);
  }

  /** A key that is already watched keeps its first version. */
  add(watched: Watched): void {
    const id = `${watched.bucket}/${watched.key}`;
    if (this.#keys.has(id)) return;
    this.#keys.set(id, watched);
    this.bytes += bytesOfKey(id);
  }
}

function bytesOfKey(id: string): number {
  return KEY_BYTES + 2 * id.length;
}
