import { InputError } from "../../core/kernel/assert.ts";
import { concatBytes, fromBase64, toBase64, toHex, utf8 } from "../../core/kernel/bytes.ts";
import type { Env } from "../../runtime/env/env.ts";
import { DATA_KEY_BYTES } from "./keyring.ts";

// Envelope encryption: a bucket's data key is stored and sent only wrapped, by a key that lies outside the data directory.

/** A bucket's key, as all nodes have it. */
export interface AgreedKey {
  readonly bucket: string;
  /** SHA-256 of the key, hex. */
  readonly fingerprint: string;
  /** The wrapped key in base64; null if it was destroyed. */
  readonly wrapped: string | null;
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
    if (found === "destroyed") return null;
    for (const key of found) {
      const dataKey = this.#env.aead.open(key, fromBase64(wrapped), aboutKey(bucket));
      if (dataKey && toHex(this.#env.sha256(dataKey)) === fingerprint) return dataKey;
    }
    throw noKey(bucket, found.length === 0 ? "there is none for it" : "none of those for it is the right one");
  }

  /** Makes a key for a bucket that has none, or takes the one that it has, and wraps it with the newest wrapping key. */
  async wrap(bucket: string, agreed: AgreedKey | undefined): Promise<Wrapped> {
    const found = await this.#find(bucket);
    const newest = found === "destroyed" ? undefined : found.at(-1);
    if (!newest) throw noKey(bucket, found === "destroyed" ? "it is destroyed" : "there is none for it");
    const dataKey = (agreed && (await this.unwrap(agreed))) ?? this.#env.secretBytes(DATA_KEY_BYTES);
    const wrapped = toBase64(this.#env.aead.seal(newest, dataKey, aboutKey(bucket)));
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

export function noKey(bucket: string, why: string): InputError {
  return new InputError(
    "no-bucket-key",
    `this node has no key for bucket ${bucket}: ${why}. Add a line with the bucket and its key to the file that security.key_file names, the same on all nodes`,
  );
}
