import { versionOfRole } from "../../../core/metadata/access-commands.ts";
import { encodeState } from "../../../core/metadata/codec.ts";
import type { ApiToken } from "../../../core/metadata/schemas.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { withoutS3Secret } from "../../../core/metadata/token-hashes.ts";
import { hasFeature } from "../../../kernel/features.ts";
import type { Sha256 } from "../../../kernel/hashing.ts";

// The part of the cluster's metadata that goes into a backup.

/** Encodes the committed configuration for a backup, without the parts that belong to nodes rather than to data: members, voters and join
 *  tokens. The certificates of the cluster's authority are included, because they tell a restore that the new cluster needs an authority
 *  too. No private key is part of the configuration. */
export function configurationOf(state: ControlState): Uint8Array {
  return encodeState({
    ...state,
    members: new Map(),
    removed: { ids: new Map(), floorMs: 0 },
    joinTokens: new Map(),
    endedRuns: new Map(),
    keys: new Map(),
  });
}

/** Each shard's backup encodes the same tokens, which rarely change. */
const tokensWithoutSecrets = new WeakMap<ControlState["apiTokens"], ControlState["apiTokens"]>();

/** The state for an unencrypted backup. 0.2.0 would restore its tokens as unknown ones, so it needs a feature. */
export function withoutS3Secrets(state: ControlState, sha256: Sha256): ControlState {
  if (!hasFeature(state, "backupsWithoutSecrets")) return state;
  const apiTokens =
    tokensWithoutSecrets.get(state.apiTokens) ??
    new Map([...state.apiTokens].map(([id, token]) => [id, withoutS3Secret(sha256, token)]));
  tokensWithoutSecrets.set(state.apiTokens, apiTokens);
  return { ...state, apiTokens };
}

/** True if a token that had not expired is gone, or a role or an issuer is gone or has changed. */
export function mayWithdrawRights(before: ControlState, now: ControlState, nowMs: number): boolean {
  const isRevoked = ({ token, expiresAtMs }: ApiToken): boolean => expiresAtMs > nowMs && !now.apiTokens.has(token);
  return (
    (before.apiTokens !== now.apiTokens && [...before.apiTokens.values()].some(isRevoked)) ||
    [...before.roles].some(([name, role]) => versionOfRole(role) !== versionOfRole(now.roles.get(name))) ||
    [...before.issuers].some(([name, { version }]) => version !== now.issuers.get(name)?.version)
  );
}
