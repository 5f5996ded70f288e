import { z } from "@hono/zod-openapi";
import { READS_BY } from "../../../core/metadata/homes.ts";
import { check } from "../../../db/api.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { checkWrite, commitChange, readSmallJson, redirectToLeader, stateOf } from "../handler/control.ts";

// The handlers of the setting that says to which holder of a shard a node sends reads.

export const routingRequest = z.strictObject({ reads: z.enum(READS_BY) });

/** `GET /cluster/routing` */
export function getRouting(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { version, sharding } = stateOf(api);
  return jsonResponse(api, call, { version, reads: sharding?.reads ?? "nearest" });
}

/** `PUT /cluster/routing`: sets to which holder a node sends reads that it can't serve itself. */
export async function putRouting(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const { reads } = check(routingRequest, await readSmallJson(call), "bad-routing");
  return jsonResponse(api, call, { version: await commitChange(api, call, { kind: "set-routing", reads }), reads });
}
