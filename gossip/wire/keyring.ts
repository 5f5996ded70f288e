import type { Aead } from "../../src/kernel/aead.ts";
import { InputError } from "../../src/kernel/assert.ts";
import { concatBytes, equalBytes } from "../../src/kernel/bytes.ts";
import { reject } from "./msgpack.ts";

// Gossip encryption in memberlist's format, with key rotation. In the library's public names, to "seal" is to encrypt.

/** The maximum number of keys in a keyring. It is low because an unreadable packet is tried with every key. */
export const KEYS_MAX = 8;
const KEY_SIZES: readonly number[] = [16, 24, 32];
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const BLOCK_BYTES = 16;
/** Bytes that encryption adds to a packet: version, nonce and tag. We send version 1, which has no padding. */
export const ENCRYPTION_BYTES: number = 1 + NONCE_BYTES + TAG_BYTES;

/** Version of memberlist's encryption: 0 pads to AES blocks (its protocol 1), 1 doesn't. */
export type EncryptionVersion = 0 | 1;

/** The keys of a pool (AES-GCM). All of them decrypt; the first one encrypts. To change the key without an interruption, install
 *  the new one on all members, then use it on all of them, then remove the old one. */
export class Keyring {
  readonly #aead: Aead;
  #keys: readonly Uint8Array[];

  /** The first key encrypts. Throws InputError if there are no keys or too many, or if one has a wrong size. */
  constructor(aead: Aead, keys: readonly Uint8Array[]) {
    this.#aead = aead;
    this.#keys = [];
    this.replace(keys);
  }

  /** Replaces all keys. Throws like the constructor, in which case the keyring is unchanged. */
  replace(keys: readonly Uint8Array[]): void {
    if (keys.length === 0) throw new InputError("no-gossip-key", "a keyring has at least one key");
    const previousKeys = this.#keys;
    this.#keys = [];
    try {
      for (const key of keys) this.install(key);
    } catch (error) {
      this.#keys = previousKeys;
      throw error;
    }
  }

  /** The key that encrypts is first. */
  get keys(): readonly Uint8Array[] {
    return this.#keys;
  }

  /** Adds a key for decryption. A known key changes nothing. Throws InputError for a wrong size or a full keyring. */
  install(key: Uint8Array): void {
    if (!KEY_SIZES.includes(key.length))
      throw new InputError("bad-gossip-key", `a gossip key has 16, 24 or 32 bytes, not ${key.length}`);
    if (this.#has(key)) return;
    if (this.#keys.length >= KEYS_MAX)
      throw new InputError("too-many-gossip-keys", `there are ${KEYS_MAX} gossip keys: remove one that is not used`);
    this.#keys = [...this.#keys, key];
  }

  /** Encrypts with this key from now on. Throws InputError if it isn't installed. */
  use(key: Uint8Array): void {
    if (!this.#has(key))
      throw new InputError("unknown-gossip-key", "this gossip key is not installed: install it first");
    this.#keys = [key, ...this.#keys.filter((other) => !equalBytes(other, key))];
  }

  /** Removes a key. An unknown key changes nothing. Throws InputError for the key that encrypts. */
  remove(key: Uint8Array): void {
    if (equalBytes(this.#keys[0] as Uint8Array, key))
      throw new InputError("gossip-key-in-use", "this gossip key is in use: use another one first");
    this.#keys = this.#keys.filter((other) => !equalBytes(other, key));
  }

  seal(plain: Uint8Array, associated: Uint8Array, version: EncryptionVersion = 1): Uint8Array {
    const key = this.#keys[0] as Uint8Array;
    const encrypted = this.#aead.seal(key, version === 0 ? padded(plain) : plain, associated);
    return concatBytes([Uint8Array.of(version), encrypted]);
  }

  /** Throws InputError "undecipherable" if no key decrypts the bytes. */
  open(encrypted: Uint8Array, associated: Uint8Array): Uint8Array {
    const version = encrypted[0];
    if (encrypted.length < ENCRYPTION_BYTES || version === undefined || version > 1)
      throw reject("undecipherable", "the message is too short, or uses an unknown encryption version");
    for (const key of this.#keys) {
      const plain = this.#aead.open(key, encrypted.subarray(1), associated);
      if (plain) return version === 0 ? unpadded(plain) : plain;
    }
    throw reject("undecipherable", "no installed key decrypts the message");
  }

  #has(key: Uint8Array): boolean {
    return this.#keys.some((other) => equalBytes(other, key));
  }
}

/** The size of `plainBytes` after encryption. */
export function encryptedBytes(plainBytes: number, version: EncryptionVersion = 1): number {
  return ENCRYPTION_BYTES + plainBytes + (version === 0 ? BLOCK_BYTES - (plainBytes % BLOCK_BYTES) : 0);
}

/** PKCS #7 padding: always 1 to 16 bytes, each of which contains the length of the padding. */
function padded(plain: Uint8Array): Uint8Array {
  const count = BLOCK_BYTES - (plain.length % BLOCK_BYTES);
  return concatBytes([plain, new Uint8Array(count).fill(count)]);
}

function unpadded(plain: Uint8Array): Uint8Array {
  const count = plain[plain.length - 1] ?? 0;
  if (count < 1 || count > BLOCK_BYTES || count > plain.length) throw reject("undecipherable", "its padding is wrong");
  return plain.subarray(0, plain.length - count);
}
