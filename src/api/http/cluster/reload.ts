import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";

/** `POST /v1/reload`: this node reads its settings again. */
export function reloadSettings(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { changed, waiting } = api.reload({ by: call.caller.name, from: call.from, request: call.id });
  return jsonResponse(api, call, {
    node: api.config.node.id,
    changed: changed.map((one) => ({ ...one })),
    waiting: waiting.map((one) => ({ ...one })),
  });
}
