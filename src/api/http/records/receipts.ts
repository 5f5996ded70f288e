import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { contextOf } from "../request/context.ts";

/** `GET /v1/receipts/{id}`: which owners have a write by now. */
export async function getReceipt(api: Api, call: HttpRequest, id: string): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs"]);
  return jsonResponse(api, call, { ...(await api.db.records.receipt(contextOf(call, query), id)) });
}
