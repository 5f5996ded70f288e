import { type HashedToken, hasS3Secret } from "../../core/metadata/token-hashes.ts";
import { concatBytes, toHex, utf8 } from "../../kernel/bytes.ts";
import { MAC_BYTES, Mac } from "../../kernel/mac.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";

/** Derives a token's S3 secret from its hash and the cluster's salt. Null for the token of a certificate, and for a token that was
 *  restored from an unencrypted backup. */
export function s3SecretOf(
  { env, config }: { readonly env: Pick<Env, "sha256">; readonly config: Pick<Config, "cluster"> },
  token: HashedToken,
): string | null {
  if (!hasS3Secret(token)) return null;
  const mac = new Mac(env.sha256, env.sha256(concatBytes([utf8("secret keys of S3"), config.cluster.salt])));
  return toHex(mac.end(mac.begin().text(token.hash)).finish().slice(-MAC_BYTES));
}
