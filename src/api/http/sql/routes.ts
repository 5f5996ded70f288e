import { tableRequestSchema } from "../../../core/metadata/tables.ts";
import type { Api } from "../handler/api.ts";
import type { Route } from "../handler/route.ts";
import { postQuery, QUERY_PARAMETERS, queryRequest } from "./query.ts";
import { deleteTable, getTable, listTables, putTable } from "./tables.ts";

const JSON_BODY = "application/json";

/** The routes for tables over records, and for SQL queries. */
export function queryRoutes(api: Api): Route[] {
  const path = "/v1/tables/{id}";
  const change = {
    path,
    query: ["timeoutMs"],
    headers: ["If-Match", "Starling-Reason", "Starling-Forward"],
  };
  return [
    {
      method: "post",
      path: "/v1/query",
      id: "query",
      // A caller sees only the rows that it may read.
      right: "read keys",
      response: "sql.result",
      summary:
        "Runs a SQLite SELECT over the tables of buckets that you may read. The rows include the writes of Starling-Session, unless r=node; r=session is the only other level. With ?live, or as an event stream, the response is a `snapshot` and then `changes`: remove the rows that a change names, then insert the new rows at their positions, in order",
      query: QUERY_PARAMETERS,
      responseHeaders: ["Starling-Late"],
      headers: ["Accept", "Starling-Session"],
      body: { [JSON_BODY]: queryRequest },
      answers: {
        200: "columns and rows",
        400: "`bad-sql`; `apart`: no node keeps all tables of the statement",
        421: "`lives-elsewhere`",
        413: "`query-too-long`, `too-many-rows`, `too-heavy`: the query was stopped",
        503: "`table-building`, `table-waits`, `no-keeper`, `too-many-queries`",
        504: "`session-not-met`; `staleness-not-met`: `late` names the members",
      },
      types: [JSON_BODY, "application/x-ndjson", "text/event-stream"],
      events: { "text/event-stream": "sql.event" },
      handle: (call) => postQuery(api, call),
    },
    {
      method: "get",
      path: "/v1/tables",
      id: "listTables",
      right: "read keys",
      response: "sql.tables",
      summary: "Lists tables, with their build progress on this node or on their table replicas",
      answers: { 200: "tables" },
      handle: (call) => listTables(api, call),
    },
    {
      method: "get",
      path,
      id: "getTable",
      right: "read keys",
      response: "sql.table",
      responseHeaders: ["ETag"],
      summary: "Returns one table",
      answers: { 200: "the table", 404: "`no-such-table`" },
      handle: (call, id) => getTable(api, call, id),
    },
    {
      method: "put",
      ...change,
      id: "putTable",
      // The handler checks the right on the table's bucket.
      right: "policy some",
      response: "sql.tableSet",
      responseHeaders: ["ETag"],
      summary:
        "Declares a table that shows the records of a bucket as rows. Until it is built, queries use its earlier version",
      body: { [JSON_BODY]: tableRequestSchema },
      answers: {
        200: "committed: every node builds it, or its home's table replicas",
        409: "`bucket-encrypted`, `table-full`",
        412: "`version-mismatch`",
      },
      handle: (call, id) => putTable(api, call, id),
    },
    {
      method: "delete",
      ...change,
      id: "deleteTable",
      right: "policy some",
      responseHeaders: ["ETag"],
      summary: "Drops a table. Its records stay",
      answers: { 204: "dropped", 404: "`no-such-table`", 412: "`version-mismatch`" },
      handle: (call, id) => deleteTable(api, call, id),
    },
  ];
}
