import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";

/** `GET /cluster/gossip/seeds`: the sources that must be asked for seeds. Seeds that are configured as plain addresses are not
 *  listed. */
export function listSeedSources(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const items = api.seedSources().map((one) => ({ ...one, addresses: [...one.addresses] }));
  return jsonResponse(api, call, { node: api.replica.node, items });
}
