import { parseAesKey } from "../../../kernel/aead.ts";
import { InputError } from "../../../kernel/assert.ts";
import { concatBytes, toHex, utf8 } from "../../../kernel/bytes.ts";
import { Mac } from "../../../kernel/mac.ts";
import type { Archives } from "../../../runtime/env/backup-target.ts";
import type { Env } from "../../../runtime/env/env.ts";

// Deterministic encryption of backups, so that content addressing still finds equal files.

/** What an archive needs of the machine. */
export type ArchiveEnv = Pick<Env, "sha256" | "aead"> & { readonly archives: Archives };

export const KEY_BYTES = 32;
const SUM_BYTES = 16;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
/** How many bytes encryption adds to a file. */
export const ENCRYPTION_BYTES: number = NONCE_BYTES + TAG_BYTES;
const NAME_CHARS = 8;

/** Reads the file that `backup.key_file` names: a key of 32 bytes, as `starling keys generate` prints it. Throws InputError. */
export function parseBackupKey(text: string): Uint8Array {
  const key = parseAesKey(text.trim());
  if (key.length !== KEY_BYTES)
    throw new InputError("bad-key", `the key of backups has ${KEY_BYTES} bytes: \`starling keys generate\` makes one`);
  return key;
}

/** Encrypts the files of an archive with the key of `backup.key_file`. Equal contents give equal files. */
export class ArchiveEncryption {
  /** Identifies the key. */
  readonly name: string;
  readonly #env: ArchiveEnv;
  readonly #key: Uint8Array;
  readonly #nonces: Mac;
  readonly #sums: Mac;
  readonly #chunks: Uint8Array;

  constructor(env: ArchiveEnv, key: Uint8Array) {
    const derive = (use: string): Uint8Array => env.sha256(concatBytes([key, utf8(use)]));
    this.name = toHex(derive("name")).slice(0, NAME_CHARS);
    this.#env = env;
    this.#key = key;
    this.#nonces = new Mac(env.sha256, derive("nonce"));
    this.#sums = new Mac(env.sha256, derive("manifest"));
    this.#chunks = derive("chunk");
  }

  /** The nonce is a MAC of the content, so different contents share a nonce as rarely as with random nonces. */
  encrypt(kind: string, plain: Uint8Array): Uint8Array {
    const mac = this.#nonces.end(this.#nonces.begin().raw(this.#env.sha256(plain))).finish();
    const nonce = mac.subarray(mac.length - SUM_BYTES).subarray(0, NONCE_BYTES);
    return this.#env.aead.seal(this.#key, plain, utf8(kind), nonce);
  }

  /** Returns undefined if these bytes were encrypted with another key, or as a file of another kind. */
  open(kind: string, encrypted: Uint8Array): Uint8Array | undefined {
    return this.#env.aead.open(this.#key, encrypted, utf8(kind));
  }

  /** Without the key, the name doesn't reveal whether a chunk has some known content. */
  chunkName(hash: string): string {
    return toHex(this.#env.sha256(concatBytes([this.#chunks, utf8(hash)])));
  }

  sumOf(manifest: Uint8Array): string {
    const mac = this.#sums.end(this.#sums.begin().raw(manifest)).finish();
    return toHex(mac.subarray(mac.length - SUM_BYTES));
  }
}
