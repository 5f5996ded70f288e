import { concatBytes, fromHex, toHex, utf8 } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { equalMacs } from "../../kernel/mac.ts";
import type { ApiToken } from "./schemas.ts";

// S3 clients sign with a secret that the node must know, but the cluster keeps only the hashes of tokens. So the secret
// is derived from the token's hash and the cluster's salt, and expires with its token.
//
// An unencrypted backup has the salt, so it must not have that hash. It has a second hash instead:
//
//   token  →  hash  →  second hash
//              ↓
//           S3 secret
//
// A cluster that was restored with the second hash still recognises the token, but can't derive its S3 secret.

export type HashedToken = Pick<ApiToken, "token" | "hash">;

/** Replaces the first 64 bits of a second hash. A first hash has them by chance once in 2^64 tokens. */
const SECOND_HASH_MARK = "0".repeat(16);

export function hasSecondHash({ hash }: Pick<ApiToken, "hash">): boolean {
  return hash.startsWith(SECOND_HASH_MARK);
}

export function hasS3Secret(token: HashedToken): boolean {
  return !token.token.startsWith("cert-") && !hasSecondHash(token);
}

/** Returns the token in a form from which no S3 secret can be derived. */
export function withoutS3Secret(sha256: Sha256, token: ApiToken): ApiToken {
  return hasS3Secret(token) ? { ...token, hash: secondHashOf(sha256, fromHex(token.hash)) } : token;
}

/** Compares in constant time. @param hash the SHA-256 of the token that a client has presented */
export function isHashOfToken(sha256: Sha256, hash: Uint8Array, known: Pick<ApiToken, "hash">): boolean {
  return equalMacs(hasSecondHash(known) ? fromHex(secondHashOf(sha256, hash)) : hash, fromHex(known.hash));
}

function secondHashOf(sha256: Sha256, hash: Uint8Array): string {
  const digits = toHex(sha256(concatBytes([utf8("token in a backup"), hash])));
  return SECOND_HASH_MARK + digits.slice(SECOND_HASH_MARK.length);
}
