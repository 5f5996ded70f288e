import { InputError } from "../../kernel/assert.ts";
import { toBase64 } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { Cryptography, Hasher, HashName } from "../../runtime/env/cryptography.ts";
import type { HeaderView } from "../../runtime/env/env.ts";

// Parses the digests that a request declares for its body, and compares them with the body.

/** The headers of RFC 9530, then their predecessors. `Repr-Digest` covers the same bytes, because no route takes partial content. */
export const DIGEST_HEADERS: readonly string[] = ["content-digest", "repr-digest", "digest", "content-md5"];

const ALGORITHMS: ReadonlyMap<string, { readonly hash: HashName; readonly bytes: number }> = new Map([
  ["sha-256", { hash: "sha256", bytes: 32 }],
  ["sha-512", { hash: "sha512", bytes: 64 }],
  ["sha", { hash: "sha1", bytes: 20 }],
  ["md5", { hash: "md5", bytes: 16 }],
]);

/** RFC 9530 puts colons around the base64, and allows parameters after it. `Digest` (RFC 3230) has neither. */
const VALUE = /^(:?)([A-Za-z0-9+/]*)={0,2}\1(?:;.*)?$/;

export interface Digest {
  readonly header: string;
  readonly hash: HashName;
  /** Base64 without padding. */
  readonly value: string;
}

/** An error that the reader of a streamed body gets in place of the body's end. */
export class DigestMismatch extends InputError {
  constructor({ header, hash }: Digest, actual: string) {
    super("digest-mismatch", `the body doesn't match its ${header}: the ${hash} of the received bytes is ${actual}`);
  }
}

/** Skips unknown algorithms, but throws `bad-digest` if the header names no known one: the client would think its body was verified. */
export function digestsIn(headers: HeaderView, header: string): Digest[] {
  const text = headers.get(header) ?? "";
  const digests = (header === "content-md5" ? [`md5=${text}`] : text.split(",")).flatMap((member) => {
    const [, name = "", encoded = ""] = /^([^=]*)=?(.*)$/.exec(member.trim()) ?? [];
    const algorithm = ALGORITHMS.get(name.toLowerCase());
    if (!algorithm) return [];
    const value = VALUE.exec(encoded)?.[2];
    if (value?.length !== Math.ceil((algorithm.bytes * 4) / 3))
      throw badDigest(`the ${name} in ${header} must be ${algorithm.bytes} bytes in base64`);
    return [{ header, hash: algorithm.hash, value }];
  });
  if (digests.length === 0) throw badDigest(`${header} names none of ${[...ALGORITHMS.keys()].join(", ")}`);
  return digests;
}

export function badDigest(why: string): ProblemError {
  return new ProblemError("bad-digest", `${why}: send Content-Digest: sha-256=:BASE64:`, {
    headers: { "want-content-digest": "sha-256=10, sha-512=5" },
  });
}

/** Hashes one body, once for each algorithm however often the request repeats it. */
export class DigestVerifier {
  readonly #digests: readonly Digest[];
  readonly #hashers = new Map<HashName, Hasher>();

  constructor(hashing: Pick<Cryptography, "hasher">, digests: readonly Digest[]) {
    this.#digests = digests;
    for (const { hash } of digests) if (!this.#hashers.has(hash)) this.#hashers.set(hash, hashing.hasher(hash));
  }

  /** Takes the last bytes. Throws DigestMismatch. */
  finish(last?: Uint8Array): void {
    for (const [hash, hasher] of this.#hashers) {
      if (last) hasher.update(last);
      const actual = toBase64(hasher.digest());
      const wrong = this.#digests.find((digest) => digest.hash === hash && !actual.startsWith(digest.value));
      if (wrong) throw new DigestMismatch(wrong, actual);
    }
  }

  /** Streams a body through, and throws DigestMismatch in place of its end if a digest differs. @param open called at the first read */
  async *verified(open: () => AsyncIterable<Uint8Array> | null): AsyncGenerator<Uint8Array> {
    for await (const bytes of open() ?? []) {
      for (const hasher of this.#hashers.values()) hasher.update(bytes);
      yield bytes;
    }
    this.finish();
  }
}
