import {
  type Arriving,
  BYTES_TYPE,
  checkUpload,
  FILE_BYTES_MAX,
  fileTooLarge,
  PART_BYTES,
  type Upload,
} from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { arrived, tooLarge } from "../../listener/body.ts";
import { checkParameters, type HttpRequest, integerOf, type Query } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse, toResponse } from "../handler/api.ts";
import { sendAck, VALUE_PARAMETERS, writeOf } from "../records/writes.ts";
import { contextOf, writeContextOf } from "../request/context.ts";
import { keyOf } from "../request/target.ts";
import { fileTargetOf, UPLOADS } from "./target.ts";

// The handlers that upload a record's file, either in one request or in parts.

export const UPLOAD_PARAMETERS: readonly string[] = ["key64", "upload"];
export const PART_PARAMETERS: readonly string[] = [...UPLOAD_PARAMETERS, "part", "offset", "partSize"];
export const PUT_PARAMETERS: readonly string[] = [...VALUE_PARAMETERS, "field", "name"];

const PART_LIMIT = { bytes: PART_BYTES, slug: "body-too-large", setting: "one part of an upload" } as const;

function uploadOf(api: Api, call: HttpRequest, parameters: readonly string[]): { upload: Upload; query: Query } {
  const { key, query } = keyOf(call, UPLOADS, api.config.limits.keyBytes);
  checkParameters(query, parameters);
  return { upload: { ...key, upload: checkUpload(query.get("upload")) }, query };
}

/** `PUT /v1/uploads/{bucket}/{key}`. */
export async function putPart(api: Api, call: HttpRequest): Promise<Response> {
  const { upload, query } = uploadOf(api, call, PART_PARAMETERS);
  if (!query.has("part")) throw new InputError("bad-parameter", "name the part: ?part=0 is the first");
  const part = integerOf(query, "part", { min: 0, max: Number.MAX_SAFE_INTEGER, otherwise: 0 });
  if (query.has("offset") !== query.has("partSize"))
    throw new InputError("bad-parameter", "a fragment of a part needs both offset and partSize");
  const partSize = integerOf(query, "partSize", { min: 1, max: PART_BYTES, otherwise: PART_BYTES });
  const offset = integerOf(query, "offset", { min: 0, max: partSize - 1, otherwise: 0 });
  const context = contextOf(call);
  await withBody(
    call,
    PART_BYTES,
    (size) => tooLarge(size, PART_LIMIT),
    async (bytes) => {
      if (query.has("offset")) await api.db.files.putFragment(context, upload, { part, offset, partSize }, bytes);
      else await api.db.files.putPart(context, upload, part, bytes);
    },
  );
  return new Response(null, { status: 204, headers: baseHeaders(api, call) });
}

/** `GET /v1/uploads/{bucket}/{key}`. */
export async function getParts(api: Api, call: HttpRequest): Promise<Response> {
  const parts = await api.db.files.parts(contextOf(call), uploadOf(api, call, UPLOAD_PARAMETERS).upload);
  return jsonResponse(api, call, parts, { headers: { "cache-control": "no-store" } });
}

/** `DELETE /v1/uploads/{bucket}/{key}`. */
export async function deleteUpload(api: Api, call: HttpRequest): Promise<Response> {
  await api.db.files.abort(contextOf(call), uploadOf(api, call, UPLOAD_PARAMETERS).upload);
  return new Response(null, { status: 204, headers: baseHeaders(api, call) });
}

/** `PUT /v1/files/{bucket}/{key}`. */
export async function putFile(api: Api, call: HttpRequest): Promise<Response> {
  const { key, path, query } = fileTargetOf(api, call, PUT_PARAMETERS);
  const { change: _, returnsValue: __, ...options } = writeOf(call, key, query);
  const file = { path, type: call.headers.get("content-type") ?? BYTES_TYPE, name: query.get("name") };
  const context = writeContextOf(call, query);
  const put = (bytes: Arriving) => api.db.files.put(context, { ...options, ...file, ...bytes });
  const ack = await withBody(call, FILE_BYTES_MAX, fileTooLarge, put);
  return toResponse(sendAck(api, call, ack));
}

/** Passes the request's body to `store` while it arrives. */
async function withBody<T>(
  { body, source, headers }: HttpRequest,
  bytesMax: number,
  refusal: (size: string) => Error,
  store: (bytes: Arriving) => Promise<T>,
): Promise<T> {
  const size = body?.length ?? (Number(headers.get("content-length")) || undefined);
  if (size !== undefined && size > bytesMax) throw refusal(`${size}`);
  const reader = body ? undefined : source?.body?.getReader();
  async function* pieces(): AsyncGenerator<Uint8Array> {
    if (body) yield body;
    for (let total = 0; reader;) {
      const { done, value } = await arrived(reader.read());
      if (done) return;
      total += value.length;
      if (total > bytesMax) throw refusal(`more than ${bytesMax}`);
      yield value;
    }
  }
  try {
    return await store({ source: pieces(), size });
  } catch (error) {
    // Many clients read the response only after they have sent their part, and would see a reset connection instead of the refusal.
    for (let left = PART_BYTES; reader && left > 0;)
      left -= (await reader.read().catch(() => null))?.value?.length ?? left;
    throw error;
  }
}
