import { BYTES_TYPE, type FileManifest } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { asPaced } from "../../../runtime/env/responses.ts";
import { isNotModified, notModified } from "../../listener/read-conditions.ts";
import type { HttpRequest } from "../../listener/request.ts";
import { addSandbox } from "../../listener/sandbox.ts";
import { type Api, addSessionState, baseHeaders, type HeaderMap, toResponse } from "../handler/api.ts";
import { sendAbsence } from "../records/kv-read.ts";
import { contextOf } from "../request/context.ts";
import { fileTargetOf } from "./target.ts";

// Serves the file that is attached to a record, with ranges and conditional requests.

export const GET_PARAMETERS: readonly string[] = ["key64", "file", "name", "contentType", "field", "r", "timeoutMs"];

/** The types that a browser may display inline. A type with `+xml`, such as SVG, can contain scripts. */
const INLINE = /^(?:image|audio|video)\/(?!svg)[\w.-]+$/i;
const ESSENCE = /^[\w!#$&^.+-]+\/[\w!#$&^.+-]+/;
/** A browser reads a header with a comma as a list of types, and takes the last one. */
const ONE_TYPE = /^[\x20-\x2b\x2d-\x7e]+$/;

/** `GET` and `HEAD /v1/files/{bucket}/{key}`. */
export async function getFile(api: Api, call: HttpRequest): Promise<Response> {
  const { key, path, query } = fileTargetOf(api, call, GET_PARAMETERS);
  const id = query.get("file");
  if (id !== undefined && path.length > 0)
    throw new InputError("bad-parameter", "name a file by ?file or by ?field, not both");
  const [name, type] = [query.get("name"), query.get("contentType")];
  if (id === undefined && (name ?? type) !== undefined)
    throw new InputError("bad-parameter", "?name and ?contentType choose among the references with the id in ?file");
  const choice = id === undefined ? { path } : { id, name, type };
  const { read, file } = await api.db.files.find(contextOf(call, query), key, choice);
  if (!read.view) return toResponse(sendAbsence(api, call, read));
  if (!file) {
    const which = id ?? (path.length > 0 ? `in the field ${path.join(".").slice(0, 200)}` : "as its value");
    throw new ProblemError("unknown-file", `the record ${key.bucket}/${key.key} has no file ${which} at this node`);
  }
  const etag = `"${file.digest}"`;
  const headers: HeaderMap = { ...baseHeaders(api, call), ...headersOf(file), etag };
  addSessionState(headers, read);
  // Conditions come before a range that can't be satisfied, and only GET has ranges (RFC 9110, 14.2).
  if (isNotModified(call, etag)) return toResponse(notModified(headers));
  const range = call.method === "GET" ? rangeOf(call, file.size, etag) : null;
  const [from, to] = range ?? [0, file.size];
  headers["content-length"] = String(to - from);
  if (range) headers["content-range"] = `bytes ${from}-${to - 1}/${file.size}`;
  const hasBody = call.method !== "HEAD" && to > from;
  const body = hasBody ? await api.db.files.read(key, file, from, to) : null;
  const response = new Response(body, { status: range ? 206 : 200, headers });
  return body ? asPaced(response) : response;
}

/** Files come from users. A browser must run no script of theirs in this node's origin. */
function headersOf({ type, name }: FileManifest): HeaderMap {
  const essence = ESSENCE.exec(type)?.[0] ?? BYTES_TYPE;
  const disposition = INLINE.test(essence) ? "inline" : "attachment";
  const contentType = ONE_TYPE.test(type) && type.startsWith(essence) ? type : essence;
  const headers = {
    "content-type": contentType,
    "content-disposition": name ? `${disposition}; ${nameParameters(name)}` : disposition,
    "x-content-type-options": "nosniff",
    "accept-ranges": "bytes",
    "cache-control": "no-store",
  };
  addSandbox(headers, contentType);
  return headers;
}

/** As in RFC 6266: plain ASCII for programs such as curl, and the exact name for browsers. */
function nameParameters(name: string): string {
  const plain = name.replaceAll(/[^\w .()+,=@-]/g, "_");
  if (plain === name) return `filename="${name}"`;
  const encode = (byte: number): string =>
    /[\w.-]/.test(String.fromCharCode(byte)) ? String.fromCharCode(byte) : `%${byte.toString(16).padStart(2, "0")}`;
  return `filename="${plain}"; filename*=UTF-8''${Array.from(Buffer.from(name), encode).join("")}`;
}

/** The first byte and the one after the last; null for the whole file. A malformed range, or several, are ignored, as RFC 9110 allows. */
function rangeOf({ headers }: HttpRequest, size: number, etag: string): readonly [number, number] | null {
  const [, first, last] = /^bytes=(\d*)-(\d*)$/i.exec(headers.get("range") ?? "") ?? [];
  const isChanged = (headers.get("if-range") ?? etag) !== etag;
  if ((!first && !last) || (first && last && Number(last) < Number(first)) || isChanged) return null;
  const from = first ? Number(first) : Math.max(0, size - Number(last));
  if (from >= size)
    throw new ProblemError("range-not-satisfiable", `the file has ${size} bytes`, {
      headers: { "content-range": `bytes */${size}` },
    });
  return [from, first && last ? Math.min(size, Number(last) + 1) : size];
}
