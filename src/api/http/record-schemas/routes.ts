import { z } from "@hono/zod-openapi";
import type { Api } from "../handler/api.ts";
import { change, get, REFUSED, type Route, type RouteBase } from "../handler/route.ts";
import { deleteSchema, getSchema, listSchemas, putSchema, schemaHistory } from "./definitions.ts";
import { listInvalidRecords, PAGING, trySchema } from "./invalid-records.ts";
import { SCHEMA_TYPES } from "./schema-body.ts";

const PATH = "/v1/schemas/{bucket}";
const NO_SCHEMA = { 404: "`no-such-schema`" };
const BAD_SCHEMA = { 400: "`bad-schema`", 409: "`gateway-bucket`" };
const PAGE = {
  200: "the invalid records among the next ones checked, so a page may be empty; continue with `cursor`",
  503: "a shard did not respond: `missing` names it",
};

/** The routes that read, change and try out the JSON Schemas of records. */
export function schemaRoutes(api: Api): Route[] {
  const schema = z.union([z.boolean(), z.record(z.string(), z.unknown())]);
  const body = Object.fromEntries(SCHEMA_TYPES.map((type) => [type, schema]));
  return [...readRoutes(api), ...changeRoutes(api, body), ...validationRoutes(api, body)];
}

function ofPrefix(route: RouteBase, ...others: string[]): RouteBase {
  return { ...route, query: ["prefix", ...others, ...(route.query ?? [])] };
}

function readRoutes(api: Api): Route[] {
  const getOne = get(PATH, "Returns the JSON Schema that was set for a bucket, or for keys with a prefix", (call, id) =>
    getSchema(api, call, id),
  );
  const history = get(`${PATH}/history`, "Lists the last 16 versions of a schema, the newest first", (call, id) =>
    schemaHistory(api, call, id),
  );
  return [
    {
      ...get("/v1/schemas", "Lists the buckets and prefixes that have a JSON Schema", (call) => listSchemas(api, call)),
      id: "listSchemas",
      right: "read some",
      response: "recordSchemas.list",
    },
    {
      ...ofPrefix(getOne, "version"),
      id: "getSchema",
      right: "read",
      response: "recordSchemas.one",
      responseHeaders: ["ETag"],
      headers: ["If-None-Match"],
      answers: { 200: "the schema, and who set it", 304: "unchanged", ...NO_SCHEMA },
    },
    {
      ...ofPrefix(history),
      id: "getSchemaHistory",
      right: "read",
      response: "recordSchemas.history",
      answers: { 200: "the versions, without their schemas", ...NO_SCHEMA },
    },
  ];
}

function changeRoutes(api: Api, body: Record<string, z.ZodType>): Route[] {
  const put = change("put", PATH, "Sets the JSON Schema that writes to a bucket or a prefix must satisfy", (call, id) =>
    putSchema(api, call, id),
  );
  const remove = change("delete", PATH, "Removes a schema; its history stays", (call, id) =>
    deleteSchema(api, call, id),
  );
  return [
    {
      ...ofPrefix(put),
      id: "putSchema",
      right: "policy",
      response: "recordSchemas.set",
      responseHeaders: ["ETag"],
      body,
      answers: { ...put.answers, 200: "its version", ...BAD_SCHEMA },
    },
    {
      ...ofPrefix(remove),
      id: "deleteSchema",
      right: "policy",
      responseHeaders: ["ETag"],
      answers: { 204: "the schema is removed", ...NO_SCHEMA, 412: "`version-mismatch`", ...REFUSED },
    },
  ];
}

function validationRoutes(api: Api, body: Record<string, z.ZodType>): Route[] {
  return [
    {
      method: "post",
      path: `${PATH}/try`,
      id: "trySchema",
      right: "policy",
      response: "recordSchemas.invalidPage",
      summary: "Lists the stored records that would fail this schema if it were set. It also needs the right to read",
      query: ["prefix", ...PAGING],
      body,
      answers: { ...PAGE, ...BAD_SCHEMA },
      handle: (call, id) => trySchema(api, call, id),
    },
    {
      method: "get",
      path: "/v1/invalid-records",
      id: "listInvalidRecords",
      right: "read keys",
      response: "recordSchemas.invalidPage",
      summary: "Lists the stored records that fail their schema, by bucket and key",
      query: ["bucket", "prefix", ...PAGING],
      answers: PAGE,
      handle: (call) => listInvalidRecords(api, call),
    },
  ];
}
