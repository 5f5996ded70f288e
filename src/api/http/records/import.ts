import { checkEncoding, checkType } from "../../listener/body.ts";
import { checkParameters, flagOf, type HttpRequest, integerOf, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { writeContextOf } from "../request/context.ts";
import { linesOf } from "../request/lines.ts";

export const NDJSON_TYPES = ["application/x-ndjson", "application/ndjson", "application/jsonl"];

/** `POST /v1/import`: takes one record a line. If a file is sent in parts, `firstLine` says with which of its lines a part begins. */
export async function importRecords(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["firstLine", "dryRun"]);
  const firstLine = integerOf(query, "firstLine", { min: 1, max: 2 ** 32, otherwise: 1 });
  const isDryRun = flagOf(query, "dryRun");
  checkType(call, NDJSON_TYPES);
  checkEncoding(call);
  const context = writeContextOf(call);
  const body = call.source?.body;
  const lines = body ? linesOf(body, api.config.limits.lineBytes) : [];
  const summary = await api.db.ranges.import(context, { lines, linesBefore: firstLine - 1, isDryRun });
  return jsonResponse(api, call, { ...summary, ...(isDryRun && { dryRun: true }) });
}
