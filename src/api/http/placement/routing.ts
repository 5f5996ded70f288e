import { z } from "@hono/zod-openapi";
import { READS_BY } from "../../control/homes.ts";
import { needsLevel } from "../../control/state.ts";
import { type Api, jsonResponse } from "../api/api.ts";
import { agree, checkWrite, elsewhere, readSmallJson, stateOf } from "../api/control.ts";
import { type Call, checkParameters, parseQuery } from "../call/call.ts";
import { check } from "../call/check.ts";

export const routingRequest = z.strictObject({ reads: z.enum(READS_BY) });

/** `GET /cluster/routing` */
export function getRouting(api: Api, call: Call): Response {
  checkParameters(parseQuery(call.search), []);
  const { version, sharding } = stateOf(api);
  return jsonResponse(api, call, { version, reads: sharding?.reads ?? "nearest" });
}

/** `PUT /cluster/routing`: to which holder a node sends reads that it can't answer itself. */
export async function putRouting(api: Api, call: Call): Promise<Response> {
  checkWrite(call);
  const other = elsewhere(api, call);
  if (other) return other;
  const { reads } = check(routingRequest, await readSmallJson(call), "bad-routing");
  needsLevel(stateOf(api), 3, "homes");
  return jsonResponse(api, call, { version: await agree(api, call, { kind: "set-routing", reads }), reads });
}
