import {
  type Deletion,
  type DeletionScope,
  JSON_TYPE,
  rfc3339,
  SEGMENT_MAX,
  toJson,
  type View,
} from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { checkParameters, flagOf, type HttpRequest, type Query } from "../../listener/request.ts";
import { type Api, baseHeaders } from "../handler/api.ts";
import { mayHaveBody, refuseBody } from "../handler/unexpected-body.ts";
import { writeContextOf } from "../request/context.ts";
import { refuseClaim, refuseConditions, refuseIdempotencyKey } from "./writes.ts";

/** `DELETE /v1/kv/{bucket}?prefix=`, `?segment=&name=` or `?all`: responds 202 with the URL that reports progress. With `?dryRun` it only counts
 *  the records. */
export async function deleteKeys(api: Api, call: HttpRequest, bucket: string, query: Query): Promise<BufferedResponse> {
  if (mayHaveBody(call)) await refuseBody(call);
  const scope = scopeOf(call, bucket, query);
  const context = writeContextOf(call);
  const { ranges } = api.db;
  if (flagOf(query, "dryRun"))
    return respond(api, call, 200, {
      ...scopeView(scope),
      dryRun: true,
      records: await ranges.countToDelete(context, scope),
    });
  const deletion = await ranges.delete(context, scope);
  return respond(api, call, 202, deletionView(deletion), { location: `/v1/operations/${deletion.id}` });
}

function scopeOf(call: HttpRequest, bucket: string, query: Query): DeletionScope {
  checkParameters(query, ["prefix", "segment", "name", "all", "dryRun"]);
  refuseIdempotencyKey(call);
  refuseClaim(call);
  refuseConditions(call, "delete single keys, or send a batch");
  const prefix = query.get("prefix") ?? "";
  const isAll = flagOf(query, "all");
  if (query.has("segment") || query.has("name")) {
    if (isAll || query.has("prefix"))
      throw new InputError("bad-parameter", "give a segment, a prefix, or all: only one");
    return { bucket, prefix, segment: segmentOf(query) };
  }
  if (isAll === (prefix !== ""))
    throw new InputError(
      "bad-parameter",
      isAll ? "give a prefix, or all: not both" : "name a prefix or a segment; the whole bucket goes only with ?all",
    );
  return { bucket, prefix };
}

function segmentOf(query: Query): NonNullable<DeletionScope["segment"]> {
  const [position, name] = [query.get("segment") ?? "", query.get("name") ?? ""];
  if (!/^[1-9]\d*$/.test(position) || Number(position) > SEGMENT_MAX)
    throw new InputError("bad-parameter", `segment is a position from 1 to ${SEGMENT_MAX}, as in segment=2&name=acme`);
  if (name === "" || name.includes("/"))
    throw new InputError("bad-parameter", "name is the text of one segment: it can't be empty, or contain a slash");
  return { position: Number(position), name };
}

function scopeView({ bucket, prefix, segment }: DeletionScope): { readonly [name: string]: View } {
  return { bucket, prefix, ...(segment && { segment: segment.position, name: segment.name }) };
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
  const { id, state, startedMs, finishedMs, deleted, problems, waitsFor } = deletion;
  return {
    id,
    kind: "delete",
    state,
    ...scopeView(deletion),
    started: rfc3339(startedMs),
    finished: finishedMs === null ? null : rfc3339(finishedMs),
    progress: { done: deleted, unit: "records" },
    waitsFor,
    problems,
  };
}
