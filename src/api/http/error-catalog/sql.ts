import type { ErrorSubject } from "./types.ts";

export const SQL_ERRORS: ErrorSubject = {
  heading: "SQL",
  groups: [
    {
      note: "See [Queries](../build/queries.md).",
      errors: [
        {
          type: "bad-query",
          status: [400],
          cause: "The body of the query is malformed.",
          remedy: "Send `sql` and, optionally, `params`.",
        },
        {
          type: "bad-sql",
          status: [400],
          cause: "The statement is invalid, is not a query, or names an unknown table or column.",
          remedy: "Correct the statement, or check your rights.",
        },
        {
          type: "bad-params",
          status: [400],
          cause: "The parameters don't fit the statement.",
          remedy: "Check their number and their types.",
        },
        {
          type: "bad-table",
          status: [400],
          cause: "The table's name or declaration is invalid.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "no-such-table",
          status: [404],
          cause: "There is no such table.",
          remedy: "List the tables with `starling table ls`.",
        },
        {
          type: "query-too-long",
          status: [413],
          cause: "The statement ran for too long.",
          remedy: "Narrow the query, or add an index.",
        },
        {
          type: "too-many-rows",
          status: [413],
          cause: "The result has too many rows or bytes.",
          remedy: "Narrow the query with `WHERE` or `LIMIT`.",
        },
        {
          type: "too-heavy",
          status: [413],
          cause: "A statement, or an operation on a document, needed too much memory or time.",
          remedy: "Narrow the query, or send a smaller edit.",
        },
        {
          type: "too-many-queries",
          status: [503],
          cause: "Too many statements are waiting at this node.",
          remedy: "Retry later, or use another node.",
        },
        {
          type: "table-building",
          status: [503],
          cause: "The table is being built.",
          remedy: "Retry later. `starling table ls` shows the progress.",
        },
        {
          type: "table-waits",
          status: [503],
          cause: "The node can't keep the table up to date.",
          remedy: "Fix the cause in the detail, or use another node.",
        },
        {
          type: "no-keeper",
          status: [503],
          cause: "No replica of the table is available.",
          remedy: "Retry later, and check the nodes of the bucket's home.",
        },
        {
          type: "no-queries",
          status: [503],
          cause: "This node runs no queries, or is stopping.",
          remedy: "Use another node.",
        },
      ],
    },
    {
      note: "The [PostgreSQL gateway](../protocols/postgres.md) reports its errors with a SQLSTATE. These types occur only there:",
      errors: [
        {
          type: "not-here",
          status: [],
          cause: "The statement uses a feature of PostgreSQL that Starling doesn't have.",
          remedy: "Use the alternative in the message.",
        },
        {
          type: "out-of-range",
          status: [],
          cause: "A number doesn't fit its type.",
          remedy: "Cast the number to a wider type.",
        },
        {
          type: "other-type",
          status: [],
          cause: "A column's type or a prepared statement's columns have changed.",
          remedy: "Cast the column, or prepare the statement again.",
        },
        {
          type: "no-such-statement",
          status: [],
          cause: "The session has no such prepared statement or portal.",
          remedy: "Prepare the statement first.",
        },
        {
          type: "too-many-statements",
          status: [],
          cause: "The session has too many prepared statements or portals.",
          remedy: "Close some of them.",
        },
        {
          type: "no-transaction",
          status: [],
          cause: "The command needs a transaction.",
          remedy: "Send `BEGIN` first.",
        },
        {
          type: "failed-transaction",
          status: [],
          cause: "An earlier statement of the transaction has failed.",
          remedy: "Send `ROLLBACK`.",
        },
        {
          type: "no-savepoint",
          status: [],
          cause: "There is no such savepoint.",
          remedy: "Check the savepoint's name.",
        },
      ],
    },
  ],
};
