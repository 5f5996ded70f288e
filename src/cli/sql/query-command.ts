import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { eventsOf } from "../config/config-get.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { exactText, parseExact } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { Output } from "../output/output.ts";
import { parameterOf, refuseBooleanText } from "./query-values.ts";

type Value = string | number | null | { readonly $b64: string };
type Row = readonly Value[];

type QueryResponse = ResponseOf<"POST /v1/query", Value>;

interface LiveRow {
  readonly id: string;
  readonly values: Row;
}

type Change = { readonly change: string; readonly id: string; readonly at?: number; readonly values?: Row };

interface QueryOptions {
  readonly csv?: boolean;
  readonly live?: boolean;
}

/** A node sends a heartbeat every 15 s. */
const LIVE_TIMEOUT_MS = 45_000;

/** `starling query`: runs SQL on the tables of one node. */
export function queryCommand(): Command {
  const command = new Command("query")
    .description("run SQL on the tables of a node (see `starling table`)")
    .argument("<sql>", "one SELECT statement")
    .argument(
      "[values...]",
      `values for the parameters of the statement: ?, or ?1 and ?2. 50 is a number, and '"50"' is text`,
    )
    .option("--csv", "print CSV, for spreadsheets")
    .option("--live", "also print changes of the result, until Ctrl-C")
    .action(async (sql: string, values: readonly string[], { csv, live }: QueryOptions, self: Command) => {
      const context = contextOf(self);
      if (csv && (live || context.out.json))
        throw new CliError(EXIT.usage, "--csv can't be used together with --live or --json");
      const params = values.map(parameterOf);
      await refuseBooleanText(context.client, sql, values);
      if (live) return follow(context, { sql, params });
      // The schema allows any JSON in a cell; SQLite has only these values.
      const response = (await context.client.json("POST", "/v1/query", { sql, params })) as QueryResponse;
      if (csv) for (const row of csvOf(response)) context.out.data(row);
      else context.out.result(response, () => show(context.out, response));
    });
  return withExamples(
    command,
    ["with a parameter", 'query "SELECT name, lat FROM cities WHERE country = ? LIMIT 10" FR'],
    ["records that have a conflict", 'query "SELECT key FROM orders WHERE conflict"'],
    ["for a spreadsheet", 'query "SELECT * FROM orders" --csv > orders.csv'],
    ["as it changes", 'query "SELECT key, total FROM orders ORDER BY total DESC LIMIT 10" --live'],
  );
}

function show(out: Output, { columns, rows }: QueryResponse): void {
  out.table(
    columns.map(({ name }) => name),
    rows.map((row) => row.map(textOf)),
  );
  if (out.terminal) out.note(`${rows.length} ${rows.length === 1 ? "row" : "rows"}`);
}

function textOf(value: Value): string | number | null {
  return typeof value === "object" && value !== null ? value.$b64 : value;
}

/** Writes rows as CSV (RFC 4180). Text that begins like a formula gets a leading apostrophe, so that spreadsheets don't run it.
 *  The empty string is quoted and NULL is not, which is how `starling import` tells them apart. */
export function* csvOf({ columns, rows }: QueryResponse): Generator<string, void> {
  const cell = (value: Value): string => {
    if (value === "") return '""';
    const text = String(textOf(value) ?? "");
    const safe = typeof value !== "number" && /^[=+\-@\t\r]/.test(text) ? `'${text}` : text;
    return /[",\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
  };
  yield `${columns.map(({ name }) => cell(name)).join()}\r\n`;
  for (const row of rows) yield `${row.map(cell).join()}\r\n`;
}

async function follow(
  { out, client }: Context,
  query: { readonly sql: string; readonly params: readonly unknown[] },
): Promise<void> {
  const { body } = await client.request("POST", "/v1/query?live", {
    body: exactText(query),
    headers: { "content-type": "application/json" },
    stallTimeoutMs: LIVE_TIMEOUT_MS,
  });
  if (!body) throw new CliError(EXIT.unavailable, `${client.url} responded without an event stream`);
  let columns: QueryResponse["columns"] = [];
  let rows: readonly LiveRow[] = [];
  for await (const { name, data } of eventsOf(body, client.url)) {
    const event = parseExact(data) as {
      readonly columns: QueryResponse["columns"];
      readonly rows: readonly LiveRow[];
      readonly changes: readonly Change[];
      readonly detail: string;
    };
    if (name === "problem") throw new CliError(EXIT.refused, event.detail);
    if (name === "snapshot") ({ columns, rows } = event);
    else rows = applyChanges(rows, event.changes);
    if (out.json) out.jsonLine(`{"event":${JSON.stringify(name)},"data":${data}}`);
    else if (out.terminal || name === "snapshot") {
      out.clearScreen();
      show(out, { columns, rows: rows.map(({ values }) => values) });
    } else for (const change of event.changes) out.row([change.change, ...(change.values ?? [change.id]).map(textOf)]);
  }
  throw new CliError(
    EXIT.unreachable,
    `${client.url} ended the stream: run the command again, or use another node (--node)`,
  );
}

function applyChanges(rows: readonly LiveRow[], changes: readonly Change[]): LiveRow[] {
  const changedIds = new Set(changes.map(({ id }) => id));
  const result = rows.filter(({ id }) => !changedIds.has(id));
  for (const { id, at, values } of changes) if (at !== undefined && values) result.splice(at, 0, { id, values });
  return result;
}
