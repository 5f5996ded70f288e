import type { Layout } from "../../../crdt/index.ts";
import { hashKey, leafOf, partitionOf, slotOf } from "../../../crdt/index.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import type { RowKey } from "../../storage/store.ts";
import { isAuxRow, recordOfAuxRow } from "./aux-rows.ts";

// Hash partitioning: maps a key to its slot, partition and Merkle leaf. Results are cached, because each lookup costs a
// hash.

/** Where a key lives. */
export interface KeyLocation extends RowKey {
  readonly keyHash: Uint8Array;
  readonly slot: number;
  readonly partition: number;
  readonly leaf: number;
}

/** A row's key in Maps. It is unique because bucket names contain no NUL. */
export function rowId({ bucket, key }: RowKey): string {
  return `${bucket}\0${key}`;
}

export interface Hashing {
  readonly sha256: Sha256;
  readonly salt: Uint8Array;
  readonly layout: Layout;
}

/** Computes a key's location. Scans and snapshots call this directly: they meet each key once, so a cache would only
 *  cost them time. */
export function locate({ sha256, salt, layout }: Hashing, { bucket, key }: RowKey): KeyLocation {
  // An auxiliary row has the location of its record.
  const hashed = isAuxRow({ bucket }) ? recordOfAuxRow({ key }).record : { bucket, key };
  const keyHash = hashKey(sha256, salt, hashed.bucket, hashed.key);
  const slot = slotOf(keyHash);
  return { bucket, key, keyHash, slot, partition: partitionOf(slot, layout), leaf: leafOf(slot, layout) };
}

/** More keys than two batches touch: a batch looks up each entry's location three times, and each miss costs a hash. */
const CACHE_SIZE = 1_024;

export class KeyLocator {
  readonly #options: Hashing;
  readonly #cache = new LruMap<string, KeyLocation>(CACHE_SIZE);

  constructor(options: Hashing) {
    this.#options = options;
  }

  of(key: RowKey): KeyLocation {
    const id = rowId(key);
    let location = this.#cache.get(id);
    if (!location) {
      location = locate(this.#options, key);
      this.#cache.set(id, location, 1);
    }
    return location;
  }
}
