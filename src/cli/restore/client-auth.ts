import type { ClusterPlan } from "../../cluster/backup/restore/homes.ts";
import type { Effective } from "../../runtime/config/resolve.ts";
import { CliError, EXIT } from "../framework/exit.ts";

// A restored cluster must not be open if the old one required tokens.

/** True if the restore must set `security.clients` to `tokens`, because the operator hasn't chosen a value. Throws a CliError
 *  if the backups leave that in doubt. */
export function mustKeepTokens(
  { requiresToken, state, newest }: Pick<ClusterPlan, "requiresToken" | "state" | "newest">,
  { settings }: Pick<Effective, "settings">,
): boolean {
  const from = settings.find(({ name }) => name === "security.clients")?.from ?? "default";
  if (from !== "default" && from !== "data directory") return false;
  // A cluster with certificates requires tokens by default.
  if (state.security !== undefined) return false;
  if (requiresToken !== null) return requiresToken;
  if ([state, newest].every(({ apiTokens, roles, issuers }) => apiTokens.size + roles.size + issuers.size === 0))
    return false;
  throw new CliError(
    EXIT.usage,
    "these backups have tokens or roles, but don't say whether clients had to present a token: add --security.clients tokens, " +
      "or --security.clients open if everybody may do everything. Nothing is written",
  );
}
