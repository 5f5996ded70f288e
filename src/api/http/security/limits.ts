import { limited } from "../../../core/metadata/schemas.ts";
import { sorted } from "../../../core/metadata/state.ts";
import { check } from "../../../db/api.ts";
import { nameOf } from "../../../security/oidc/person.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse } from "../handler/api.ts";
import { agree, checkWrite, elsewhere, readSmallJson, stateOf } from "../handler/control.ts";
import { limitsRequestSchema } from "../handler/schemas.ts";

// The handlers for the rate limits of callers.

export function listLimits(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { version, limits } = stateOf(api);
  return jsonResponse(api, call, { version, limits: sorted(limits).map((one) => ({ ...one })) });
}

/** `PUT /v1/limits/{id}`: replaces all limits of a label, a role, a person, or callers without a token. */
export async function putLimits(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const other = elsewhere(api, call);
  if (other) return other;
  const who = check(limited, meteredName(api, id), "bad-limits");
  const limits = check(limitsRequestSchema, await readSmallJson(call), "bad-limits");
  const version = await agree(api, call, { kind: "set-limits", who, limits });
  return jsonResponse(api, call, { who, ...limits, version });
}

export async function deleteLimits(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const other = elsewhere(api, call);
  if (other) return other;
  // Earlier releases stored a person's limits under the name as it was typed.
  const metered = meteredName(api, id);
  const stored = [...new Set([id, metered])].filter((name) => stateOf(api).limits.has(name));
  for (const name of stored.length > 0 ? stored : [metered])
    await agree(api, call, { kind: "set-limits", who: check(limited, name, "bad-limits"), limits: null });
  return new Response(null, { status: 204, headers: baseHeaders(api, call) });
}

/** Nodes count a person whose `sub` is long, or not ASCII, under a name with a hash. Limits for `ISSUER:sub` would bind nobody. */
function meteredName(api: Api, id: string): string {
  const [, issuer, sub] = /^([^:#]+):(.+)$/s.exec(id) ?? [];
  if (issuer === undefined || sub === undefined) return id;
  const { issuers, apiTokens } = stateOf(api);
  const isLabel = [...apiTokens.values()].some(({ label }) => label === id);
  return issuers.has(issuer) && !isLabel ? nameOf({ issuer }, sub, api.env.sha256) : id;
}
