import { type Deletion, type DeletionScope, JSON_TYPE, rfc3339, toJson, type View } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { checkParameters, flagOf, type HttpRequest, type Query } from "../../listener/request.ts";
import { type Api, baseHeaders } from "../handler/api.ts";
import { mayHaveBody, refuseBody } from "../handler/unexpected-body.ts";
import { writeContextOf } from "../request/context.ts";
import { refuseClaim, refuseConditions, refuseIdempotencyKey } from "./writes.ts";

/** `DELETE /v1/kv/{bucket}?prefix=` or `?all`: responds 202 with the URL that reports progress. With `?dryRun` it only counts
 *  the records. */
export async function deleteKeys(api: Api, call: HttpRequest, bucket: string, query: Query): Promise<BufferedResponse> {
  if (mayHaveBody(call)) await refuseBody(call);
  const scope = scopeOf(call, bucket, query);
  const context = writeContextOf(call);
  const { ranges } = api.db;
  if (flagOf(query, "dryRun"))
    return respond(api, call, 200, { ...scope, dryRun: true, records: await ranges.countToDelete(context, scope) });
  const deletion = await ranges.delete(context, scope);
  return respond(api, call, 202, deletionView(deletion), { location: `/v1/operations/${deletion.id}` });
}

function scopeOf(call: HttpRequest, bucket: string, query: Query): DeletionScope {
  checkParameters(query, ["prefix", "all", "dryRun"]);
  refuseIdempotencyKey(call);
  refuseClaim(call);
  refuseConditions(call, "delete single keys, or send a batch");
  const prefix = query.get("prefix") ?? "";
  const isAll = flagOf(query, "all");
  if (isAll === (prefix !== ""))
    throw new InputError(
      "bad-parameter",
      isAll ? "give a prefix, or all: not both" : "name a prefix; the whole bucket goes only with ?all",
    );
  return { bucket, prefix };
}

function respond(
  api: Api,
  call: HttpRequest,
  status: number,
  view: View,
  more: Readonly<Record<string, string>> = {},
): BufferedResponse {
  return { status, headers: { ...baseHeaders(api, call), "content-type": JSON_TYPE, ...more }, body: toJson(view) };
}

export function deletionView(deletion: Deletion): { readonly [name: string]: View } {
  const { id, state, bucket, prefix, startedMs, finishedMs, deleted, problems } = deletion;
  return {
    id,
    kind: "delete",
    state,
    bucket,
    prefix,
    started: rfc3339(startedMs),
    finished: finishedMs === null ? null : rfc3339(finishedMs),
    progress: { done: deleted, unit: "records" },
    problems,
  };
}
