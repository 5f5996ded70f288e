import { InputError } from "../../kernel/assert.ts";

// The reasons for which the state machine rejects a command, as stable slugs for clients.

/** Reasons to refuse a command, each with the HTTP status that fits. */
export const REFUSALS = {
  "no-cluster": 404,
  "already-founded": 409,
  "version-mismatch": 412,
  "too-old": 409,
  "level-not-final": 409,
  "table-full": 409,
  "wrong-cluster": 409,
  "bad-token": 403,
  "token-expired": 403,
  "token-used": 403,
  "token-region": 403,
  "node-exists": 409,
  "node-removed": 409,
  "node-lives": 409,
  "unknown-node": 404,
  "address-taken": 409,
  "protocol-mismatch": 409,
  "wrong-state": 409,
  "bad-founder": 400,
  "no-instance": 409,
  "instance-taken": 409,
  "last-node": 409,
  "last-voter": 409,
  "too-few-copies": 409,
  "would-lose-quorum": 409,
  "too-many-voters": 409,
  "bad-incarnation": 409,
  "bad-voters": 400,
  "bad-level": 409,
  "token-exists": 409,
  "no-such-token": 404,
  "bad-expiry": 400,
  "no-such-role": 404,
  "role-in-use": 409,
  "no-such-issuer": 404,
  "issuer-exists": 409,
  "last-issuer": 409,
  "issuers-share-records": 409,
  "no-such-limits": 404,
  "no-such-bucket": 404,
  "no-such-key": 404,
  "wrong-key": 409,
  "derived-key": 409,
  "key-destroyed": 410,
  "has-table": 409,
  "bucket-encrypted": 409,
  "no-such-table": 404,
  "no-such-text": 404,
  "no-such-schema": 404,
  "gateway-bucket": 409,
  "no-such-home": 404,
  "bad-home": 400,
  "home-fixed": 409,
  "prefix-taken": 409,
  "outside-home": 409,
  "holds-shards": 409,
  "home-reshards": 409,
  "home-in-use": 409,
  "no-such-move": 404,
  "bucket-moves": 409,
  "same-home": 409,
  "bucket-dropping": 409,
  "no-such-drop": 404,
} as const;

export type Slug = keyof typeof REFUSALS;

/** Thrown while a command is applied, and caught only by `apply`. Nothing has changed then. */
export class Refusal extends InputError {
  override readonly slug: Slug;
  constructor(slug: Slug, message: string) {
    super(slug, message);
    this.slug = slug;
  }
}

export function refuse(slug: Slug, message: string): never {
  throw new Refusal(slug, message);
}
