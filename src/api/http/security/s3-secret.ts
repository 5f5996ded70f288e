import type { ApiToken } from "../../control/schemas.ts";
import { concatBytes, toHex, utf8 } from "../../kernel/bytes.ts";
import { MAC_BYTES, Mac } from "../../kernel/mac.ts";
import type { Api } from "../api/api.ts";

/** S3's clients sign with a secret that the node must know, and the cluster keeps only the hashes of tokens. So the secret is made from
 *  that hash and the cluster's salt, and ends with its token. Null for the token of a certificate. */
export function s3SecretOf(
  { world, config }: Pick<Api, "world" | "config">,
  { token, hash }: Pick<ApiToken, "token" | "hash">,
): string | null {
  if (token.startsWith("cert-")) return null;
  const mac = new Mac(world.sha256, world.sha256(concatBytes([utf8("secret keys of S3"), config.cluster.salt])));
  return toHex(mac.end(mac.begin().text(hash)).finish().slice(-MAC_BYTES));
}
