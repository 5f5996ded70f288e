import { checkParameters, type HttpRequest, integerOf } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { contextOf } from "../request/context.ts";
import { keyOf } from "../request/target.ts";

export const HISTORY = "/v1/history";

/** `GET /v1/history/{bucket}/{key}`. */
export async function keyHistory(api: Api, call: HttpRequest): Promise<Response> {
  const { key, query } = keyOf(call, HISTORY, api.config.limits.keyBytes);
  checkParameters(query, ["key64", "limit"]);
  const limit = integerOf(query, "limit", { min: 1, max: 1_000, otherwise: 100 });
  return jsonResponse(api, call, await api.db.records.historyAt(api, contextOf(call), { ...key, limit }));
}
