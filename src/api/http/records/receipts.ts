import { spreadOf } from "../../../db/consistency/durability.ts";
import { type Api, jsonResponse, rfc3339 } from "../handler/api.ts";
import { contextOf } from "../request/context.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../request/request.ts";

/** How long to wait for owners. Those that can be reached answer sooner. */
const ASK_MS = 1_000;

/** `GET /v1/receipts/{id}`: which owners have a write by now. Nothing is stored for a receipt: any node asks the owners. */
export async function getReceipt(api: Api, call: HttpRequest, id: string): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs"]);
  const timeoutMs = contextOf(call, query).timeoutMs ?? ASK_MS;
  const { wrote, atMs } = api.tokens.openReceipt(id);
  const { durability, owners } = api.replica;
  owners.mustServe();
  await durability.refresh(wrote, timeoutMs);
  return jsonResponse(api, call, { writtenBefore: rfc3339(atMs), ...spreadOf(api, wrote) });
}
