import { type ApiToken, tokenId } from "../../../core/metadata/schemas.ts";
import { sorted } from "../../../core/metadata/state.ts";
import { check, type View } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { toBase64Url, toHex, utf8 } from "../../../kernel/bytes.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { textOfCertificate } from "../../../security/auth/access.ts";
import { BUILT_IN } from "../../../security/auth/built-in-roles.ts";
import { s3SecretOf } from "../../../security/auth/s3-secret.ts";
import { COOKIE } from "../../listener/credentials.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse, rfc3339 } from "../handler/api.ts";
import {
  checkWrite,
  commitChange,
  type ProposedChange,
  proposalOf,
  readSmallJson,
  readSmallJsonIfAny,
  redirectToLeader,
  stateOf,
} from "../handler/control.ts";
import { apiTokenRequestSchema, loginSchema, renewSchema } from "../handler/schemas.ts";
import { grantView, mustStayApart } from "./roles.ts";

// The handlers of clients' tokens, and of the login to the console.

const ID_BYTES = 8;
const SECRET_BYTES = 32;
const TOKEN_TTL_MS = 30 * 86_400_000;
export const CERTIFICATE_TTL_MS: number = 365 * 86_400_000;

// ---- tokens

/** `POST /v1/tokens`: creates a token. Its secret appears only in this response. A request for a certificate gives the certificate's
 *  name instead, and gets no secret. */
export async function createApiToken(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const request = check(apiTokenRequestSchema, await readSmallJson(call), "bad-token-request");
  const { roles, label = "", certificate, ttlMs } = request;
  if (certificate === undefined) return makeToken(api, call, { roles, label }, ttlMs ?? TOKEN_TTL_MS);
  if (label !== "") throw new InputError("bad-token-request", "a certificate's name is the author: leave label out");
  return giveRoles(api, call, { roles, label: certificate }, ttlMs ?? CERTIFICATE_TTL_MS);
}

/** `POST /v1/tokens/{id}/renew`: creates another token with the same roles. The old one stays valid until it expires, so that its
 *  users have time to change. */
export async function renewApiToken(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const old = stateOf(api).apiTokens.get(check(tokenId, id, "bad-token-id"));
  const { ttlMs } = check(renewSchema, await readSmallJsonIfAny(call), "bad-token-request");
  if (!old) throw new ProblemError("no-such-token", `there is no token ${id}: make a new one`, { status: 404 });
  const make = old.hash === hashOfCertificate(api, old.label) ? giveRoles : makeToken;
  return make(api, call, old, ttlMs ?? old.expiresAtMs - old.atMs);
}

type Named = Pick<ApiToken, "roles" | "label">;

function hashOfCertificate({ env }: Api, name: string): string {
  return toHex(env.sha256(utf8(textOfCertificate(name))));
}

/** Gives roles to whoever presents a certificate with the name `label`. They replace the certificate's earlier roles. */
async function giveRoles(api: Api, call: HttpRequest, { roles, label }: Named, ttlMs: number): Promise<Response> {
  const hash = hashOfCertificate(api, label);
  const token = `cert-${toHex(api.env.secretBytes(ID_BYTES))}`;
  const created = await agreeOnToken(api, call, { token, hash, label, roles }, ttlMs);
  const superseded = [...stateOf(api).apiTokens.values()].filter(
    (existing) => existing.hash === hash && existing.token !== token,
  );
  for (const { token } of superseded) await agreeBesides(api, call, { kind: "api-token-revoke", token });
  return jsonResponse(api, call, created, { status: 201 });
}

async function makeToken(api: Api, call: HttpRequest, { roles, label }: Named, ttlMs: number): Promise<Response> {
  const { secretBytes, sha256 } = api.env;
  const token = toHex(secretBytes(ID_BYTES));
  const secret = `${token}.${toBase64Url(secretBytes(SECRET_BYTES))}`;
  const hash = toHex(sha256(utf8(secret)));
  const created = await agreeOnToken(api, call, { token, hash, label, roles }, ttlMs);
  const s3Secret = s3SecretOf(api, { token, hash });
  return jsonResponse(
    api,
    call,
    { ...created, secret, s3Secret },
    { status: 201, headers: { "cache-control": "no-store" } },
  );
}

async function agreeOnToken(
  api: Api,
  call: HttpRequest,
  created: Pick<ApiToken, "token" | "hash" | "label" | "roles">,
  ttlMs: number,
): Promise<{ readonly [name: string]: View }> {
  const { token, label, roles } = created;
  const state = stateOf(api);
  mustStayApart(state, { apiTokens: new Map<string, Named>(state.apiTokens).set(token, { label, roles }) });
  for (const role of roles) await ensureBuiltInRole(api, call, role);
  const expiresAtMs = Math.floor(api.env.clock.wallMs()) + ttlMs;
  const version = await commitChange(api, call, { kind: "api-token-create", ...created, expiresAtMs });
  return { token, label, roles, expiresAt: rfc3339(expiresAtMs), version };
}

export async function ensureBuiltInRole(api: Api, call: HttpRequest, role: string): Promise<void> {
  const grants = BUILT_IN.get(role);
  if (!grants || stateOf(api).roles.has(role)) return;
  await agreeBesides(api, call, { kind: "set-role", role, grants: [...grants] });
}

/** Proposes a change that accompanies the requested one. The request's `If-Match` doesn't apply to it. */
async function agreeBesides(api: Api, call: HttpRequest, change: ProposedChange): Promise<void> {
  const result = await api.plane.propose({ ...proposalOf(api, call, change), ifVersion: null }, 5_000);
  if (!result.ok) throw new ProblemError(result.slug, result.message, { status: result.status });
}

/** `GET /v1/tokens`: lists tokens without their secrets or hashes. */
export function listApiTokens(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { version, apiTokens } = stateOf(api);
  const nowMs = api.env.clock.wallMs();
  const tokens = sorted(apiTokens).map(
    ({ token, label, roles, expiresAtMs, by, atMs }): View => ({
      token,
      label,
      roles,
      state: expiresAtMs <= nowMs ? "expired" : "valid",
      expiresAt: rfc3339(expiresAtMs),
      by,
      at: rfc3339(atMs),
    }),
  );
  return jsonResponse(api, call, { version, tokens });
}

export async function revokeApiToken(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  await commitChange(api, call, { kind: "api-token-revoke", token: check(tokenId, id, "bad-token-id") });
  return new Response(null, { status: 204, headers: baseHeaders(api, call) });
}

// ---- browsers

/** `GET /v1/login`: the caller's name and rights. */
export function describeCaller(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { name, grants } = call.caller;
  const { access, config, credentials } = api;
  const view = {
    name,
    clients: access.requiresToken ? "tokens" : "open",
    grants: grants?.map(grantView) ?? null,
    auto: config.clients === "auto" ? { hasAdminToken: access.isAdminToken(credentials.shownBy(call)) } : undefined,
  };
  return jsonResponse(api, call, view, { headers: { "cache-control": "no-store" } });
}

/** `POST /v1/login`: stores the token in a cookie. The browser then sends it, but only for this node's own pages. */
export async function login(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const { token } = check(loginSchema, await readSmallJson(call), "bad-login");
  await api.access.check(token);
  const { name } = api.access.login(call, token);
  return jsonResponse(api, call, { name }, { headers: cookie(call, token) });
}

export function logout(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  return new Response(null, {
    status: 204,
    headers: { ...baseHeaders(api, call), ...cookie(call, "", "; Max-Age=0") },
  });
}

function cookie({ headers, isSecure }: HttpRequest, token: string, more = ""): Record<string, string> {
  const secure = isSecure || headers.get("origin")?.startsWith("https:") ? "; Secure" : "";
  const text = `${COOKIE}=${token}; Path=/; HttpOnly; SameSite=Strict${secure}${more}`;
  return { "set-cookie": text, "cache-control": "no-store" };
}
