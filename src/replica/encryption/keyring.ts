import { DEFAULT_KEY, isCovered } from "../../core/metadata/default-key.ts";
import { concatBytes, equalBytes, toHex, utf8, Writer } from "../../kernel/bytes.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import type { Env } from "../../runtime/env/env.ts";

// Authenticated encryption with the unwrapped data keys, which never reach the disk.

export const DATA_KEY_BYTES = 32;

const SALT_BYTES = 16;
/** A salt begins with so many bytes of the fingerprint of its key. Salts of earlier releases are random throughout. */
const FINGERPRINT_BYTES = 4;
/** How many messages one derived key encrypts. Random nonces are safe for 2^32 messages under one key (NIST SP
 *  800-38D), and a busy cluster writes more. */
const MESSAGES_MAX = 2 ** 28;
/** Each run of each node has at least one derived key. */
const SUBKEYS_MAX = 4_096;

interface Subkey {
  readonly salt: Uint8Array;
  readonly key: Uint8Array;
  messages: number;
}

/** The keys of buckets, in memory only. Each ciphertext is bound to associated data (`about`), and decrypts only with
 *  the same data. */
export class Keyring {
  readonly #env: Pick<Env, "aead" | "sha256" | "secretBytes">;
  /** Null: the key was destroyed. */
  readonly #keys = new Map<string, Uint8Array | null>();
  /** The buckets whose keys don't derive from the default key; null if there is no such key. */
  #exempt: readonly string[] | null = null;
  /** True once the cluster may have released a key, so that stored bodies may be older than the key that their bucket
   *  has now. */
  hasReleased = false;
  readonly #writing = new LruMap<string, Subkey>(SUBKEYS_MAX);
  readonly #subkeys = new LruMap<string, Uint8Array>(SUBKEYS_MAX);

  constructor(env: Pick<Env, "aead" | "sha256" | "secretBytes">) {
    this.#env = env;
  }

  /** True if no bucket has a key, or ever had one. */
  get isEmpty(): boolean {
    return this.#keys.size === 0 && !this.hasReleased;
  }

  /** The name under which the bucket's key is held, if it has one. */
  nameOfKey(bucket: string): string {
    return this.#exempt !== null && isCovered(this.#exempt, bucket) ? DEFAULT_KEY : bucket;
  }

  /** From now on, all other buckets have keys that derive from the one that is held as `DEFAULT_KEY`. */
  deriveExcept(exempt: readonly string[]): void {
    this.#exempt = exempt;
  }

  has(bucket: string): boolean {
    return this.#keys.has(this.nameOfKey(bucket));
  }

  /** True if these bytes, which `open` refuses, aren't damaged: their key was destroyed or released. */
  isKeyGone(bucket: string, ciphertext: Uint8Array): boolean {
    const dataKey = this.#keys.get(this.nameOfKey(bucket));
    if (dataKey === null) return true;
    return (
      this.hasReleased &&
      !(dataKey && equalBytes(this.#fingerprintOf(dataKey), ciphertext.subarray(0, FINGERPRINT_BYTES)))
    );
  }

  hold(bucket: string, dataKey: Uint8Array): void {
    this.#keys.set(bucket, dataKey);
  }

  destroy(bucket: string): void {
    this.#keys.get(bucket)?.fill(0);
    this.#keys.set(bucket, null);
    this.#writing.delete(bucket);
    this.#subkeys.clear();
  }

  /** From now on, the bucket's name is like one that never had a key. */
  release(bucket: string): void {
    this.destroy(bucket);
    this.#keys.delete(bucket);
  }

  /** Null if the key was destroyed. */
  encrypt(bucket: string, about: string, plain: Uint8Array): Uint8Array | null {
    const dataKey = this.#keys.get(this.nameOfKey(bucket));
    if (!dataKey) return null;
    let subkey = this.#writing.get(bucket);
    if (!subkey || subkey.messages >= MESSAGES_MAX) {
      const salt = this.#env.secretBytes(SALT_BYTES);
      salt.set(this.#fingerprintOf(dataKey));
      subkey = { salt, key: this.#subkeyOf(bucket, dataKey, salt), messages: 0 };
      this.#writing.set(bucket, subkey, 1);
    }
    subkey.messages += 1;
    return concatBytes([subkey.salt, this.#env.aead.seal(subkey.key, plain, utf8(about))]);
  }

  /** Null if the key was destroyed, or if these bytes were encrypted with another key or other associated data. */
  open(bucket: string, about: string, ciphertext: Uint8Array): Uint8Array | null {
    const dataKey = this.#keys.get(this.nameOfKey(bucket));
    if (!dataKey || ciphertext.length < SALT_BYTES) return null;
    const salt = ciphertext.subarray(0, SALT_BYTES);
    const name = `${bucket} ${toHex(salt)}`;
    let key = this.#subkeys.get(name);
    if (!key) {
      key = this.#subkeyOf(bucket, dataKey, salt);
      this.#subkeys.set(name, key, 1);
    }
    return this.#env.aead.open(key, ciphertext.subarray(SALT_BYTES), utf8(about)) ?? null;
  }

  #fingerprintOf(dataKey: Uint8Array): Uint8Array {
    return this.#env.sha256(dataKey).subarray(0, FINGERPRINT_BYTES);
  }

  #subkeyOf(bucket: string, held: Uint8Array, salt: Uint8Array): Uint8Array {
    const isDerived = this.nameOfKey(bucket) === DEFAULT_KEY;
    return this.#derive(isDerived ? this.#derive(held, utf8(`key of ${bucket}`)) : held, salt);
  }

  /** The one-step derivation of NIST SP 800-56C: SHA-256(1 ‖ key ‖ salt). */
  #derive(dataKey: Uint8Array, salt: Uint8Array): Uint8Array {
    return new Writer().u8(0).u8(0).u8(0).u8(1).raw(dataKey).raw(salt).finishInto(this.#env.sha256);
  }
}
