import {
  BYTES_TYPE,
  check,
  checkContentType,
  opsFrom,
  tooManyOps,
  type Write,
  weighOps,
  weighPatch,
} from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { RowKey } from "../../../storage/store.ts";
import { bufferedBody, checkType, readBody, readJson } from "../../listener/body.ts";
import { checkParameters, type HttpRequest, type Query } from "../../listener/request.ts";
import type { Api } from "../handler/api.ts";
import { opsSchema } from "../handler/op-schemas.ts";
import { MINIMAL, prefers, writeContextOf } from "../request/context.ts";
import { sendAck, VALUE_PARAMETERS, WRITE_PARAMETERS, writeOf } from "./writes.ts";

export const OPS_TYPE = "application/vnd.starling.ops+json";
export const MERGE_PATCH_TYPE = "application/merge-patch+json";
const ACCEPT_PATCH = `${OPS_TYPE}, ${MERGE_PATCH_TYPE}`;

/** `PUT /v1/kv/{bucket}/{key}`: assigns a register. Body and Content-Type are stored as they are. */
export function putKey(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, VALUE_PARAMETERS);
  const contentType = checkContentType(call.headers.get("content-type") ?? BYTES_TYPE);
  const assign = (bytes: Uint8Array): Promise<BufferedResponse> =>
    write(api, call, key, query, [{ path: [], slot: { op: "assign", contentType, bytes } }]);
  const limit = {
    bytes: api.config.limits.valueBytes,
    slug: "value-too-large",
    setting: "limits.value_bytes",
  } as const;
  // Most bodies have arrived already, so there is no need to wait for one.
  const buffered = bufferedBody(call, limit);
  return buffered ? assign(buffered) : readBody(call, limit).then(assign);
}

/** Responds 204 even if there was nothing to delete. */
export function deleteKey(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, WRITE_PARAMETERS);
  return write(api, call, key, query, [{ path: [], removeAll: true }]);
}

/** `PATCH /v1/kv/{bucket}/{key}`. */
export async function patchKey(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, VALUE_PARAMETERS);
  const type = checkType(call, [OPS_TYPE, MERGE_PATCH_TYPE], { "accept-patch": ACCEPT_PATCH });
  if (type === OPS_TYPE) return applyOps(api, call, key, query);
  const mergePatch = await readJson(call, api.config.limits.bodyBytes);
  call.budget?.charge(weighPatch(mergePatch));
  return write(api, call, key, query, { mergePatch }, true).catch((error: unknown) => {
    if (!(error instanceof InputError && error.slug === "unsupported-type")) throw error;
    throw new ProblemError(error.slug, error.message, { headers: { "accept-patch": ACCEPT_PATCH } });
  });
}

/** `POST /v1/ops/{bucket}/{key}`. */
export async function postOps(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, VALUE_PARAMETERS);
  checkType(call, ["application/json", OPS_TYPE]);
  return applyOps(api, call, key, query);
}

async function applyOps(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  const { bodyBytes, opsPerRequest } = api.config.limits;
  const body = await readJson(call, bodyBytes, { itemsMax: opsPerRequest, tooMany: () => tooManyOps(opsPerRequest) });
  const { ops } = check(opsSchema, body, "bad-op");
  call.budget?.charge(weighOps(ops));
  return write(api, call, key, query, opsFrom(ops, opsPerRequest, query.has("ttl")), true);
}

/** @param offersValue true if the response includes the new value, unless the client prefers a minimal response */
function write(
  api: Api,
  call: HttpRequest,
  key: RowKey,
  query: Query,
  change: Write["change"],
  offersValue = false,
): Promise<BufferedResponse> {
  const context = writeContextOf(call, query);
  const request = writeOf(call, key, query, change, offersValue && !prefers(call, MINIMAL));
  return api.db.records.writeAt(api, context, request, (ack, unmet) => sendAck(api, call, ack, unmet, offersValue));
}
