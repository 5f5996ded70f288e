import type { Layout } from "../../../crdt/index.ts";
import { hashKey, leafOf, partitionOf, slotOf } from "../../../crdt/index.ts";
import type { Sha256 } from "../../core/kernel/hashing.ts";
import { LruMap } from "../../core/kernel/lru-map.ts";
import type { RowKey } from "../../storage/store.ts";
import { isAuxRow, recordOfAuxRow } from "./aux-rows.ts";

// Hash partitioning: from a key to its slot, partition and Merkle leaf, with a cache because each answer costs a hash.

/** Where a key lives. */
export interface KeyLocation extends RowKey {
  readonly keyHash: Uint8Array;
  readonly slot: number;
  readonly partition: number;
  readonly leaf: number;
}

/** A row's name in Maps. Buckets hold no NUL, so each row has a name of its own. */
export function rowId({ bucket, key }: RowKey): string {
  return `${bucket}\0${key}`;
}

/** More places than two batches touch: a batch asks three times for the place of an entry, and each answer costs a hash. */
const REMEMBERED = 1_024;

export class KeyLocator {
  readonly #o: { readonly sha256: Sha256; readonly salt: Uint8Array; readonly layout: Layout };
  readonly #known = new LruMap<string, KeyLocation>(REMEMBERED);

  constructor(options: { readonly sha256: Sha256; readonly salt: Uint8Array; readonly layout: Layout }) {
    this.#o = options;
  }

  of(key: RowKey): KeyLocation {
    const id = rowId(key);
    let place = this.#known.get(id);
    if (!place) {
      place = this.#placeOf(key);
      this.#known.set(id, place, 1);
    }
    return place;
  }

  #placeOf({ bucket, key }: RowKey): KeyLocation {
    const { sha256, salt, layout } = this.#o;
    // What lies beside a record has its place.
    const hashed = isAuxRow({ bucket }) ? recordOfAuxRow({ key }).record : { bucket, key };
    const keyHash = hashKey(sha256, salt, hashed.bucket, hashed.key);
    const slot = slotOf(keyHash);
    return { bucket, key, keyHash, slot, partition: partitionOf(slot, layout), leaf: leafOf(slot, layout) };
  }
}
