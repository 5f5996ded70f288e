import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse, rfc3339 } from "../handler/api.ts";

/** `GET /cluster/last-hour`: the load of each node over the last hour, as the nodes reported it to this one. */
export function lastHour(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { untilMs, stepMs, nodes } = api.others.lastHour.view();
  return jsonResponse(api, call, {
    until: rfc3339(untilMs),
    stepSeconds: stepMs / 1_000,
    nodes: [...nodes].map(([id, figures]) => ({ id, ...figures })).sort((a, b) => (a.id < b.id ? -1 : 1)),
  });
}
