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

  /** Throws ReplyError if the connection may not watch these keys, too. */
  mustHaveRoom(bucket: string, keys: readonly string[]): void {
    const added = new Set(keys.filter((key) => !this.#keys.has(`${bucket}/${key}`)));
    if (this.#keys.size + added.size > KEYS_MAX) fail(`a connection watches at most ${KEYS_MAX} keys`);
  }

  /** A key that is already watched keeps its first version. */
  add(watched: Watched): void {
    const id = `${watched.bucket}/${watched.key}`;
    if (this.#keys.has(id)) return;
    this.#keys.set(id, watched);
    this.bytes += KEY_BYTES + 2 * id.length;
  }
}
