import {
  behindSecurity,
  withAuthority,
  withGossipKey,
  withNewCertificates,
  withoutOldAuthorities,
} from "../../../core/metadata/key-rotation.ts";
import type { AgreedSecurity, Security } from "../../../core/metadata/schemas.ts";
import { sorted } from "../../../core/metadata/state.ts";
import { check, type View } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { issuerFor } from "../cluster/join.ts";
import type { ClusterSecurity } from "../deps.ts";
import { type Api, baseHeaders, jsonResponse, rfc3339 } from "../handler/api.ts";
import {
  checkWrite,
  commitChange,
  mustBeCluster,
  readSmallJson,
  readSmallJsonIfAny,
  redirectToLeader,
  stateOf,
} from "../handler/control.ts";
import { ofClusterSchema, rotateSchema } from "../handler/schemas.ts";

// The handlers that turn on, show and rotate the cluster's own authority, its certificates and its gossip key.

/** How many digits of a key are shown. Gossip keys are shown with the same length everywhere. */
const SHOWN_DIGITS = 16;

/** `GET /cluster/authority`: the authority's certificate, for clients that know its fingerprint, or that trust this node's
 *  response. */
export function getAuthority(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { authorities } = securityOf(api);
  return new Response(authorities, {
    headers: { ...baseHeaders(api, call), "content-type": "application/x-pem-file" },
  });
}

/** `GET /cluster/security`: the trusted authorities, and the members that are behind. */
export function getSecurity(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  return jsonResponse(api, call, viewOf(api));
}

/** `POST /cluster/security/rotate`: replaces the authority, the certificates or the gossip key. */
export async function rotate(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const { what } = check(rotateSchema, await readSmallJson(call), "bad-rotation");
  const committed = committedSecurityOf(api);
  const security = securityOf(api);
  const issuer = what === "authority" && issuerFor(api, call);
  if (issuer) return issuer;
  const next = await rotated(what, committed, security, stateOf(api).cluster.name);
  await commitChange(api, call, { kind: "set-security", security: next }, committed.version);
  return jsonResponse(api, call, viewOf(api));
}

async function rotated(
  what: "authority" | "certificates" | "gossip-key",
  committed: AgreedSecurity,
  security: ClusterSecurity,
  cluster: string,
): Promise<Security> {
  if (what === "certificates") return withNewCertificates(committed);
  if (what === "gossip-key") {
    if (committed.gossipKeys.last !== null)
      throw unfinished(
        "not all members have stopped using the last key: `starling security status` says when they have",
      );
    return withGossipKey(committed, security.makeGossipKey());
  }
  if (committed.authorities.filter(({ trusted }) => trusted).length > 1)
    throw unfinished("two authorities are trusted already: run `starling security finalize` first");
  const authority = await security.makeAuthority(cluster);
  if (!authority) throw new ProblemError("no-authority", "this node has no authority's key: try again");
  return withAuthority(committed, authority);
}

/** `POST /cluster/security`: gives a plain-text cluster an authority, the first step towards encrypted connections. */
export async function enableSecurity(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  mustBeCluster(api, check(ofClusterSchema, await readSmallJsonIfAny(call), "bad-security").cluster);
  const { security, cluster } = stateOf(api);
  if (!api.security || (api.config.tls && !security) || (security && !security.plain))
    throw new ProblemError("secure-already", "this cluster has certificates already", { status: 409 });
  // On a retry, the second authority replaces the first, whose key may have been lost with the response.
  const ifVersion = security?.version ?? 0;
  await api.security.found(cluster.name, (next) =>
    commitChange(api, call, { kind: "set-security", security: next }, ifVersion),
  );
  return jsonResponse(api, call, viewOf(api));
}

/** `POST /cluster/security/finalize`: from now on nodes refuse plain text and older authorities. */
export async function finalizeSecurity(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  mustBeCluster(api, check(ofClusterSchema, await readSmallJsonIfAny(call), "bad-security").cluster);
  const committed = committedSecurityOf(api);
  const behind = behindIn(api);
  if (committed.plain && behind.length > 0)
    throw unfinished(`${behind.join(", ")} still speaks in plain text: restart it, or remove it if it is lost`);
  const late = behind.filter((id) => isAlive(api, id));
  if (late.length > 0) throw unfinished(`${late.join(", ")} has no certificate of the newest authority yet: try again`);
  await commitChange(
    api,
    call,
    { kind: "set-security", security: withoutOldAuthorities(committed) },
    committed.version,
  );
  return jsonResponse(api, call, viewOf(api));
}

function unfinished(message: string): ProblemError {
  return new ProblemError("rotation-unfinished", message, { status: 409 });
}

function securityOf({ security }: Api): ClusterSecurity {
  if (security?.fingerprint) return security;
  throw new ProblemError(
    "no-authority-of-its-own",
    "this cluster has no authority of its own (`starling init --secure` makes one): change its certificates where they are made",
    { status: 409 },
  );
}

function committedSecurityOf(api: Api): AgreedSecurity {
  securityOf(api);
  const state = stateOf(api);
  if (state.security) return state.security;
  throw new ProblemError("no-authority", "the members haven't agreed on their authority yet: try again in a moment");
}

function isAlive(api: Api, id: string): boolean {
  return api.members().some((member) => member.id === id && member.state === "alive");
}

function behindIn(api: Api): string[] {
  return behindSecurity(stateOf(api)).map(({ id }) => id);
}

function viewOf(api: Api): View {
  const { authorities, gossipKeys, generation, plain } = committedSecurityOf(api);
  const shown = (key: string | null): string | null => key?.slice(0, SHOWN_DIGITS) ?? null;
  const behind = new Set(behindIn(api));
  return {
    fingerprint: securityOf(api).fingerprint,
    authorities: authorities.map(({ key, trusted }) => ({ key: shown(key), trusted })),
    gossipKeys: { now: shown(gossipKeys.now), next: shown(gossipKeys.next), last: shown(gossipKeys.last) },
    generation,
    plain,
    nodes: sorted(stateOf(api).members).map(({ id, certificate }) => ({
      id,
      alive: isAlive(api, id),
      current: !behind.has(id),
      authority: shown(certificate?.authority ?? null),
      expiresAt: certificate ? rfc3339(certificate.untilMs) : null,
    })),
  };
}
