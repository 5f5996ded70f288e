import { lastIssuerRefusal } from "../../core/metadata/issuers.ts";

// Under `security.clients = auto`, the issuers decide whether clients need a token. So the first issuer could lock the operator out, and
// the removal of the last one would open the cluster. The node refuses both, and `starling apply` predicts these refusals.

export interface IssuerChange {
  readonly issuer: string;
  readonly isRemoval: boolean;
}

/** Returns why a node under `auto` refuses this change; null if it doesn't.
 *  @param issuers the names of the issuers before the change */
export function whyIssuerChangeIsRefused(
  issuers: Pick<ReadonlySet<string>, "size" | "has">,
  { issuer, isRemoval }: IssuerChange,
  hasAdminToken: boolean,
): string | null {
  if (isRemoval) return lastIssuerRefusal(issuers, issuer);
  return issuers.size === 0 && !hasAdminToken
    ? "with its first issuer, this cluster requires a token from every client, and this request has no administrator's token: " +
        "repeat it with --token-file DATA_DIR/admin-token, where DATA_DIR is this node's data directory"
    : null;
}
