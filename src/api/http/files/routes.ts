import { z } from "@hono/zod-openapi";
import type { Api } from "../handler/api.ts";
import { HEADERS, type Route } from "../handler/route.ts";
import { GET_PARAMETERS, getFile } from "./downloads.ts";
import { FILES, UPLOADS } from "./target.ts";
import {
  deleteUpload,
  getParts,
  PART_PARAMETERS,
  PUT_PARAMETERS,
  putFile,
  putPart,
  UPLOAD_PARAMETERS,
} from "./uploads.ts";

const FILE = `${FILES}/{bucket}/{key}`;
const UPLOAD = `${UPLOADS}/{bucket}/{key}`;
const bytes = z.string().openapi({ format: "binary" });
const field = z
  .union([z.string(), z.array(z.string())])
  .openapi({ description: "The field of the record that has the file. For a nested field, repeat it for each depth." });

/** The routes that download and upload the files of records, in one request or in parts. */
export function fileRoutes(api: Api): Route[] {
  return [
    {
      method: "get",
      path: FILE,
      id: "getFile",
      right: "read key",
      summary: "Returns the bytes of a record's file: the file with the id in ?file, or the current file at ?field",
      query: GET_PARAMETERS,
      ownParameters: { field },
      headers: ["Range", "If-Range", "If-None-Match", "Starling-Session"],
      responseHeaders: ["ETag", ...HEADERS.session],
      answers: {
        200: "the file",
        206: "the range",
        304: "the file still has this tag",
        404: "`unknown`, `deleted` or `unknown-file`",
        412: "`precondition-failed`: the file no longer has the tag in If-Match",
        416: "`range-not-satisfiable`",
      },
      types: ["*/*"],
      handle: (call) => getFile(api, call),
    },
    {
      method: "put",
      path: FILE,
      id: "putFile",
      right: "write key",
      summary: "Uploads a whole file, and attaches it to the record at ?field. Content-Type is the file's type",
      query: PUT_PARAMETERS,
      ownParameters: { field },
      headers: [
        "Starling-Context",
        "Starling-Session",
        "Starling-Reason",
        "If-Match",
        "If-None-Match",
        "Idempotency-Key",
      ],
      responseHeaders: HEADERS.written,
      body: { "*/*": bytes, "application/octet-stream": bytes },
      isBodyOptional: true,
      answers: { 204: "attached", 413: "`file-too-large`", 507: "`quota-exceeded`" },
      handle: (call) => putFile(api, call),
    },
    ...uploadRoutes(api),
  ];
}

function uploadRoutes(api: Api): Route[] {
  return [
    {
      method: "put",
      path: UPLOAD,
      id: "putUploadPart",
      right: "write key",
      summary: "Stores one part of an upload, for the operation `attach`. Each part but the last has 4 MiB",
      query: PART_PARAMETERS,
      required: ["upload", "part"],
      body: { "*/*": bytes, "application/octet-stream": bytes },
      isBodyOptional: true,
      answers: {
        204: "the part or its fragment is on a holder's disk",
        409: "`too-many-uploads`, `wrong-offset`",
        413: "`body-too-large`, `file-too-large`",
        507: "`quota-exceeded`",
      },
      handle: (call) => putPart(api, call),
    },
    {
      method: "get",
      path: UPLOAD,
      id: "getUploadParts",
      right: "write key",
      response: "files.parts",
      summary: "Lists the parts of the caller's upload, with their sizes and hashes",
      query: UPLOAD_PARAMETERS,
      required: ["upload"],
      answers: { 200: "the parts; an unknown upload has none" },
      handle: (call) => getParts(api, call),
    },
    {
      method: "delete",
      path: UPLOAD,
      id: "deleteUpload",
      right: "write key",
      summary: "Aborts an unfinished upload, so that it no longer counts against the quota",
      query: UPLOAD_PARAMETERS,
      required: ["upload"],
      answers: { 204: "the upload was deleted, or did not exist" },
      handle: (call) => deleteUpload(api, call),
    },
  ];
}
