import { limited } from "../../../core/metadata/schemas.ts";
import { sorted } from "../../../core/metadata/state.ts";
import { check } from "../../../db/values/validate.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse } from "../handler/api.ts";
import { agree, checkWrite, elsewhere, readSmallJson, stateOf } from "../handler/control.ts";
import { limitsRequestSchema } from "../handler/schemas.ts";

// The handlers that set how much each caller may ask of a node.

/** `GET /v1/limits`. */
export function listLimits(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { version, limits } = stateOf(api);
  return jsonResponse(api, call, { version, limits: sorted(limits).map((one) => ({ ...one })) });
}

/** `PUT /v1/limits/{id}`: replaces all limits of a label, a role, or callers without a token. */
export async function putLimits(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const other = elsewhere(api, call);
  if (other) return other;
  const who = check(limited, id, "bad-limits");
  const limits = check(limitsRequestSchema, await readSmallJson(call), "bad-limits");
  const version = await agree(api, call, { kind: "set-limits", who, limits });
  return jsonResponse(api, call, { who, ...limits, version });
}

export async function deleteLimits(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const other = elsewhere(api, call);
  if (other) return other;
  await agree(api, call, { kind: "set-limits", who: check(limited, id, "bad-limits"), limits: null });
  return new Response(null, { status: 204, headers: baseHeaders(api, call) });
}
