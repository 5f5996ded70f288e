import { DEFAULT_KEY } from "../../core/metadata/default-key.ts";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes, fromBase64, toBase64, toHex, utf8 } from "../../kernel/bytes.ts";
import type { Env } from "../../runtime/env/env.ts";
import { DATA_KEY_BYTES } from "./keyring.ts";

// Envelope encryption: a bucket's data key is only stored and sent wrapped, by a key that is kept outside the data
// directory.

/** A bucket's key or the default key, as all nodes have it. */
export interface AgreedKey {
  readonly bucket: string;
  /** SHA-256 of the key, hex. */
  readonly fingerprint: string;
  /** The wrapped key in base64; null if it was destroyed. */
  readonly wrapped: string | null;
  /** `wrapped` is null, but nobody has asked to destroy the wrapping key (core/metadata/dropped-keys.ts). */
  readonly expired?: true;
  /** Only the default key has these two (core/metadata/default-key.ts). */
  readonly exempt?: readonly string[];
  readonly revision?: number;
}

/** Peers compare this number to see who is missing a key. Each revision of the default key counts, because it encrypts
 *  one more bucket.
 *  @param releases the revision of the released keys, which keeps the number from falling */
export function countKeys(keys: Iterable<AgreedKey>, releases = 0): number {
  return [...keys].reduce((sum, { revision = 1 }) => sum + revision, releases);
}

/** A wrapped key, and the fingerprint of the wrapping key that opens it. */
export interface Wrapped {
  readonly key: AgreedKey;
  readonly wrapping: string;
}

const FINGERPRINT_CHARS = 32;

/** Wraps and unwraps the keys of buckets with the keys in this node's key file. All methods reject with InputError
 *  `no-bucket-key`. */
export class KeyWrapping {
  readonly #env: Env;

  constructor(env: Env) {
    this.#env = env;
  }

  /** Null if the key is destroyed. */
  async unwrap({ bucket, wrapped, fingerprint }: AgreedKey): Promise<Uint8Array | null> {
    if (wrapped === null) return null;
    const candidates = await this.#find(bucket);
    // A node that continued without the default key would drop the values of all new buckets.
    if (candidates === "destroyed" && bucket === DEFAULT_KEY) throw noKey(bucket, "its line says that it is destroyed");
    if (candidates === "destroyed") return null;
    for (const key of candidates) {
      const dataKey = this.#env.aead.open(key, fromBase64(wrapped), aboutKey(bucket));
      if (dataKey && toHex(this.#env.sha256(dataKey)) === fingerprint) return dataKey;
    }
    throw noKey(
      bucket,
      candidates.length === 0
        ? "the key file has no entry for it"
        : "none of its keys in the key file is the right one",
    );
  }

  /** Wraps the bucket's key with the newest wrapping key, and first creates a key if the bucket has none. A key that is
   *  already wrapped with the newest wrapping key keeps its bytes, so the caller can see that nothing has changed. */
  async wrap(bucket: string, agreed: AgreedKey | undefined): Promise<Wrapped> {
    const candidates = await this.#find(bucket);
    const newest = candidates === "destroyed" ? undefined : candidates.at(-1);
    if (!newest)
      throw noKey(bucket, candidates === "destroyed" ? "it is destroyed" : "the key file has no entry for it");
    const dataKey = (agreed && (await this.unwrap(agreed))) ?? this.#env.secretBytes(DATA_KEY_BYTES);
    const { aead } = this.#env;
    const wrapped =
      agreed?.wrapped && aead.open(newest, fromBase64(agreed.wrapped), aboutKey(bucket))
        ? agreed.wrapped
        : toBase64(aead.seal(newest, dataKey, aboutKey(bucket)));
    const key = { bucket, wrapped, fingerprint: toHex(this.#env.sha256(dataKey)) };
    return { key, wrapping: this.#fingerprint(newest) };
  }

  /** Nodes exchange these fingerprints to check that they have the same wrapping key. Never rejects. */
  async fingerprints(bucket: string): Promise<string[]> {
    const candidates = await this.#find(bucket).catch(() => []);
    return candidates === "destroyed" ? [] : candidates.map((key) => this.#fingerprint(key));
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
