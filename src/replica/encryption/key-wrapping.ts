import { InputError } from "../../core/kernel/assert.ts";
import { concatBytes, fromBase64, toBase64, toHex, utf8 } from "../../core/kernel/bytes.ts";
import { DEFAULT_KEY } from "../../core/metadata/default-key.ts";
import type { Env } from "../../runtime/env/env.ts";
import { DATA_KEY_BYTES } from "./keyring.ts";

// Envelope encryption: a bucket's data key is stored and sent only wrapped, by a key that lies outside the data directory.

/** A bucket's key or the default key, as all nodes have it. */
export interface AgreedKey {
  readonly bucket: string;
  /** SHA-256 of the key, hex. */
  readonly fingerprint: string;
  /** The wrapped key in base64; null if it was destroyed. */
  readonly wrapped: string | null;
  /** Only the default key has these two (core/metadata/default-key.ts). */
  readonly exempt?: readonly string[];
  readonly revision?: number;
}

/** The number that peers compare to see who lacks a key. Each revision of the default key counts, because it encrypts one more bucket. */
export function countKeys(keys: Iterable<AgreedKey>): number {
  return [...keys].reduce((sum, { revision = 1 }) => sum + revision, 0);
}

/** A wrapped key, and the fingerprint of the wrapping key that opens it. */
export interface Wrapped {
  readonly key: AgreedKey;
  readonly wrapping: string;
}

const FINGERPRINT_CHARS = 32;

/** Wraps and unwraps the keys of buckets with the keys in this node's key file. All methods reject with InputError `no-bucket-key`. */
export class KeyWrapping {
  readonly #env: Env;

  constructor(env: Env) {
    this.#env = env;
  }

  /** Null if the key is destroyed. */
  async unwrap({ bucket, wrapped, fingerprint }: AgreedKey): Promise<Uint8Array | null> {
    if (wrapped === null) return null;
    const found = await this.#find(bucket);
    // A node that went on without the default key would drop the values of all new buckets.
    if (found === "destroyed" && bucket === DEFAULT_KEY) throw noKey(bucket, "its line says that it is destroyed");
    if (found === "destroyed") return null;
    for (const key of found) {
      const dataKey = this.#env.aead.open(key, fromBase64(wrapped), aboutKey(bucket));
      if (dataKey && toHex(this.#env.sha256(dataKey)) === fingerprint) return dataKey;
    }
    throw noKey(bucket, found.length === 0 ? "there is none for it" : "none of those for it is the right one");
  }

  /** Makes a key for a bucket that has none, or takes the one that it has, and wraps it with the newest wrapping key. A key that is wrapped
   *  so already keeps its bytes, which tells the caller that nothing has changed. */
  async wrap(bucket: string, agreed: AgreedKey | undefined): Promise<Wrapped> {
    const found = await this.#find(bucket);
    const newest = found === "destroyed" ? undefined : found.at(-1);
    if (!newest) throw noKey(bucket, found === "destroyed" ? "it is destroyed" : "there is none for it");
    const dataKey = (agreed && (await this.unwrap(agreed))) ?? this.#env.secretBytes(DATA_KEY_BYTES);
    const { aead } = this.#env;
    const wrapped =
      agreed?.wrapped && aead.open(newest, fromBase64(agreed.wrapped), aboutKey(bucket))
        ? agreed.wrapped
        : toBase64(aead.seal(newest, dataKey, aboutKey(bucket)));
    const key = { bucket, wrapped, fingerprint: toHex(this.#env.sha256(dataKey)) };
    return { key, wrapping: this.#fingerprint(newest) };
  }

  /** Nodes tell each other these fingerprints to see that they have the same wrapping key. Never rejects. */
  async fingerprints(bucket: string): Promise<string[]> {
    const found = await this.#find(bucket).catch(() => []);
    return found === "destroyed" ? [] : found.map((key) => this.#fingerprint(key));
  }

  async #find(bucket: string): Promise<readonly Uint8Array[] | "destroyed"> {
    const { wrappingKeys } = this.#env;
    if (!wrappingKeys) throw noKey(bucket, "security.key_file isn't set");
    try {
      return await wrappingKeys.find(bucket);
    } catch (error) {
      throw noKey(bucket, error instanceof Error ? error.message : String(error));
    }
  }

  #fingerprint(key: Uint8Array): string {
    return toHex(this.#env.sha256(concatBytes([utf8("starling wrapping key"), key]))).slice(0, FINGERPRINT_CHARS);
  }
}

function aboutKey(bucket: string): Uint8Array {
  return utf8(`key of ${bucket}`);
}

/** What a key is for, in a message. */
export function subjectOf(bucket: string): string {
  return bucket === DEFAULT_KEY ? `new buckets (${DEFAULT_KEY})` : `bucket ${bucket}`;
}

export function noKey(bucket: string, why: string): InputError {
  const line = bucket === DEFAULT_KEY ? `"${DEFAULT_KEY} KEY"` : "with the bucket and its key";
  return new InputError(
    "no-bucket-key",
    `this node has no key for ${subjectOf(bucket)}: ${why}. Add a line ${line} to the file that security.key_file names, the same on all nodes`,
  );
}
