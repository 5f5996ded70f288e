import { reachOf } from "../../health/reachability.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";

/** `GET /cluster/reach`: which regions can reach which others. */
export function reach(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const reaches = reachOf(api.members());
  const unknown = reaches.filter(({ state }) => state === "unknown").map(({ from, to }) => `${from} to ${to}`);
  return jsonResponse(api, call, {
    node: api.replica.node,
    reach: reaches.map((one) => ({ ...one })),
    note:
      unknown.length === 0 ? undefined : `gossip tells this node too little of ${unknown.join(", ")}: ask a node there`,
  });
}
