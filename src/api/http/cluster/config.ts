import { autopilotSchema } from "../../../core/metadata/schemas.ts";
import { viewOf } from "../../../core/metadata/view.ts";
import { check } from "../../../db/values/validate.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import {
  agree,
  checkWrite,
  elsewhere,
  isUnchanged,
  mayForward,
  notModified,
  readSmallJson,
  stateOf,
  timeoutOf,
  versionTag,
} from "../handler/control.ts";

// The handlers that read the agreed configuration, and set autopilot.

/** `GET /v1/config`: the agreed configuration as this node knows it. With `?consistent` it includes everything that any node had
 *  acknowledged before the request; without a quorum that is a 503. */
export async function getConfig(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["consistent", "timeoutMs", "watch"]);
  const isConsistent = flagOf(query, "consistent");
  const [timeoutMs] = [timeoutOf(call), mayForward(call)]; // wrong values are reported even where they have no effect
  const other = isConsistent ? elsewhere(api, call) : null;
  if (other) return other;
  const state = isConsistent ? await api.plane.read(timeoutMs) : stateOf(api);
  const { version } = state;
  if (isUnchanged(call, version)) return notModified(api, call, version);
  const hash = state === api.plane.state ? api.plane.hash : null;
  const view = { version, hash, consistent: isConsistent, config: viewOf(state) };
  return jsonResponse(api, call, view, { headers: { etag: versionTag(version) } });
}

/** `PUT /v1/config/autopilot`: replaces all of its settings. */
export async function putAutopilot(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const other = elsewhere(api, call);
  if (other) return other;
  const settings = check(autopilotSchema, await readSmallJson(call), "bad-autopilot");
  const version = await agree(api, call, { kind: "set-autopilot", settings });
  return jsonResponse(api, call, { version, autopilot: { ...settings } }, { headers: { etag: versionTag(version) } });
}
