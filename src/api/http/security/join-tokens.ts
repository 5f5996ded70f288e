import { type JoinToken, tokenId } from "../../../core/metadata/schemas.ts";
import { sorted } from "../../../core/metadata/state.ts";
import { check, isSecure, type View } from "../../../db/api.ts";
import { toBase64Url, toHex, utf8 } from "../../../kernel/bytes.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse, rfc3339 } from "../handler/api.ts";
import { checkWrite, commitChange, readSmallJson, redirectToLeader, stateOf } from "../handler/control.ts";
import { joinTokenRequestSchema } from "../handler/schemas.ts";

// The handlers that make, list and revoke the tokens with which nodes join.

const ID_BYTES = 8;
const SECRET_BYTES = 32;
const HOUR_MS = 3_600_000;

/** `POST /cluster/tokens`: creates a join token. Its secret appears only in this response; the cluster stores its SHA-256. */
export async function createToken(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const request = check(joinTokenRequestSchema, await readSmallJson(call), "bad-token-request");
  const { uses = 1, region = null, ttlMs = HOUR_MS } = request;
  const { expiresAtMs, ...made } = await makeJoinToken(api, call, { uses, region, ttlMs });
  const view: View = { ...made, uses, region, expiresAt: rfc3339(expiresAtMs) };
  return jsonResponse(api, call, view, { status: 201, headers: { "cache-control": "no-store" } });
}

interface MadeToken {
  readonly token: string;
  readonly secret: string;
  readonly expiresAtMs: number;
  readonly version: number;
}

/** Creates a join token on behalf of the caller. Throws a ProblemError if the change isn't committed. */
export async function makeJoinToken(
  api: Api,
  call: HttpRequest,
  { uses, region, ttlMs }: { readonly uses: number; readonly region: string | null; readonly ttlMs: number },
): Promise<MadeToken> {
  const { secretBytes, sha256, clock } = api.env;
  const token = toHex(secretBytes(ID_BYTES));
  const secret = `${token}.${toBase64Url(secretBytes(SECRET_BYTES))}`;
  const expiresAtMs = Math.floor(clock.wallMs()) + ttlMs;
  const hash = toHex(sha256(utf8(secret)));
  const version = await commitChange(api, call, { kind: "token-create", token, hash, uses, region, expiresAtMs });
  // The fingerprint tells the new node which authority to trust before it knows any member.
  const fingerprint = isSecure(api) && api.security?.fingerprint;
  const suffix = fingerprint ? `.${fingerprint}` : "";
  return { token, secret: secret + suffix, expiresAtMs, version };
}

/** `GET /cluster/tokens`: lists join tokens without their secrets or hashes. Expired ones stay until the next one is created. */
export function listTokens(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { version, joinTokens } = stateOf(api);
  const nowMs = api.env.clock.wallMs();
  return jsonResponse(api, call, { version, tokens: sorted(joinTokens).map((token) => tokenView(token, nowMs)) });
}

function tokenView({ token, uses, usesLeft, region, expiresAtMs, by, atMs }: JoinToken, nowMs: number): View {
  const state = usesLeft === 0 ? "used" : expiresAtMs <= nowMs ? "expired" : "open";
  return { token, state, uses, usesLeft, region, expiresAt: rfc3339(expiresAtMs), by, at: rfc3339(atMs) };
}

export async function revokeToken(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const token = check(tokenId, id, "bad-token-id");
  await commitChange(api, call, { kind: "token-revoke", token });
  return new Response(null, { status: 204, headers: baseHeaders(api, call) });
}
