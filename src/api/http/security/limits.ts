import { limited } from "../../../core/metadata/schemas.ts";
import { sorted } from "../../../core/metadata/state.ts";
import { check } from "../../../db/api.ts";
import { meteredName } from "../../../security/oidc/person.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse } from "../handler/api.ts";
import { checkWrite, commitChange, readSmallJson, redirectToLeader, stateOf } from "../handler/control.ts";
import { limitsRequestSchema } from "../handler/schemas.ts";

// The handlers for the rate limits of callers.

export function listLimits(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { version, limits } = stateOf(api);
  return jsonResponse(api, call, { version, limits: sorted(limits).map((limit) => ({ ...limit })) });
}

/** `PUT /v1/limits/{id}`: replaces all limits of a label, a role, a user, or callers without a token. */
export async function putLimits(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const who = check(limited, meteredName(stateOf(api), id, api.env.sha256), "bad-limits");
  const limits = check(limitsRequestSchema, await readSmallJson(call), "bad-limits");
  const version = await commitChange(api, call, { kind: "set-limits", who, limits });
  return jsonResponse(api, call, { who, ...limits, version });
}

export async function deleteLimits(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  // Earlier releases stored a user's limits under the name as it was typed.
  const metered = meteredName(stateOf(api), id, api.env.sha256);
  const stored = [...new Set([id, metered])].filter((name) => stateOf(api).limits.has(name));
  for (const name of stored.length > 0 ? stored : [metered])
    await commitChange(api, call, { kind: "set-limits", who: check(limited, name, "bad-limits"), limits: null });
  return new Response(null, { status: 204, headers: baseHeaders(api, call) });
}
