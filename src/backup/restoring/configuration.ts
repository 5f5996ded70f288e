import { type ControlState, sorted } from "../../control/state.ts";
import type { Wish } from "../../plane/api.ts";

export interface ReplayOptions {
  /** Takes over the tokens of clients, and the issuers of persons' tokens. */
  readonly withTokens: boolean;
  readonly nowMs: number;
  /** The newest configuration in the archive. */
  readonly newest: ControlState;
}

/** A wrapped key that opens nothing: the state of a destroyed key follows only on that of a key. */
const NO_KEY = "A".repeat(80);

/** The commands that give a new cluster the configuration of an earlier one. Members, voters, join tokens and certificates belong to the
 *  earlier cluster alone. */
export function replayOf(state: ControlState, { withTokens, nowMs, newest }: ReplayOptions): Wish[] {
  const said = { by: "restore", reason: "restored from a backup", ifVersion: null };
  const wishes: Wish[] = [];
  for (const { bucket, version: _, ...settings } of sorted(state.buckets))
    wishes.push({ kind: "set-bucket", bucket, settings, ...said });
  for (const { bucket, prefix, policy, by, reason } of sorted(state.policies)) {
    const place = { bucket, ...(prefix !== undefined && { prefix }) };
    if (policy !== null) wishes.push({ kind: "set-policy", ...place, policy, by, reason, ifVersion: null });
  }
  for (const { bucket, fingerprint, wrapped } of sorted(newest.bucketKeys))
    for (const one of wrapped === null ? [NO_KEY, null] : [wrapped])
      wishes.push({ kind: "set-bucket-key", bucket, fingerprint, wrapped: one, ...said });
  // No table may show the values of a bucket that was encrypted since.
  for (const { table, declaration } of sorted(state.tables))
    if (!newest.bucketKeys.has(declaration.bucket)) wishes.push({ kind: "set-table", table, declaration, ...said });
  for (const { role, grants } of sorted(state.roles)) wishes.push({ kind: "set-role", role, grants, ...said });
  for (const { who, ...limits } of sorted(state.limits)) wishes.push({ kind: "set-limits", who, limits, ...said });
  wishes.push({ kind: "set-autopilot", settings: state.autopilot, ...said });
  wishes.push({ kind: "set-placement", minOwners: state.placement.minOwners, ...said });
  for (const { issuer, version: _, ...trust } of withTokens ? sorted(state.issuers) : [])
    wishes.push({ kind: "set-issuer", issuer, trust, ...said });
  for (const { token, hash, label, roles, expiresAtMs, by } of withTokens ? sorted(state.apiTokens) : [])
    if (expiresAtMs > nowMs)
      wishes.push({ kind: "api-token-create", token, hash, label, roles, expiresAtMs, ...said, by });
  return wishes;
}
