import { counter, gauge, type KeysOfIssuer, type Metrics, type Read, samples } from "./sources.ts";

// The metrics of sign-in with OpenID Connect: the issuers' keys, and the checks of JWTs.

const ofIssuers =
  (read: (keys: KeysOfIssuer) => number): Read =>
  ({ issuers }) =>
    [...(issuers?.keys ?? [])].map(([issuer, keys]) => ({ labels: { issuer }, value: read(keys) }));

export const USER_METRICS: Metrics = {
  starling_issuer_keys: gauge(
    "Keys of an issuer that this node has. With none, its persons can't sign in here.",
    ofIssuers(({ keys }) => keys.length),
  ),
  starling_issuer_reachable: gauge(
    "0 if this node's last fetch of an issuer's keys has failed.",
    ofIssuers(({ problem }) => Number(problem === null)),
  ),
  starling_jwt_checks_total: counter("Checks of JWTs by outcome. An accepted token is checked once.", ({ issuers }) =>
    issuers && issuers.keys.size > 0 ? samples("outcome", issuers.checks) : [],
  ),
};
