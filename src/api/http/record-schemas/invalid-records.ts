import { mustNotBeOfGateway } from "../../../core/metadata/record-schema-commands.ts";
import { checkBucket, type InvalidRequest } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { checkParameters, flagOf, type HttpRequest, integerOf, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { contextOf } from "../request/context.ts";
import { placeForSchema } from "./definitions.ts";
import { readSchema } from "./schema-body.ts";

// Lists the stored records that fail a schema.

export const PAGING = ["limit", "cursor", "partial"] as const;

/** `GET /v1/invalid-records` */
export function listInvalidRecords(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["bucket", "prefix", ...PAGING]);
  const [bucket, prefix] = [query.get("bucket"), query.get("prefix")];
  if (bucket === undefined && prefix !== undefined) throw new InputError("bad-parameter", "a prefix needs a bucket");
  return respondWithPage(api, call, {
    bucket: bucket === undefined ? undefined : checkBucket(bucket),
    prefix: prefix ?? "",
  });
}

/** `POST /v1/schemas/{bucket}/try`: the records that would be invalid under the schema in the body. */
export async function trySchema(api: Api, call: HttpRequest, name: string): Promise<Response> {
  const { bucket, prefix = "" } = placeForSchema(call, name, PAGING);
  mustNotBeOfGateway(bucket);
  // A caller who may read only some keys would see the trial pass although other records fail.
  call.caller.must("read", bucket);
  return respondWithPage(api, call, { bucket, prefix, trial: await readSchema(call) });
}

async function respondWithPage(
  api: Api,
  call: HttpRequest,
  scope: Pick<InvalidRequest, "bucket" | "prefix" | "trial">,
): Promise<Response> {
  const query = parseQuery(call.search);
  const { items, checked, cursor, missing, leftOut } = await api.db.invalidRecords.page(contextOf(call), {
    ...scope,
    limit: integerOf(query, "limit", { min: 1, max: 1_000, otherwise: 100 }),
    isPartial: flagOf(query, "partial"),
    cursor: query.get("cursor"),
  });
  return jsonResponse(api, call, {
    items,
    checked,
    complete: cursor === null,
    cursor: cursor ?? undefined,
    missing: missing.length > 0 ? missing : undefined,
    leftOut: leftOut.length > 0 ? leftOut : undefined,
  });
}
