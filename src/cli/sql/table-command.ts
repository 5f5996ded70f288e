import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { nullColumns, schemaOfKeys, type TypedColumn } from "../framework/schema-fields.ts";
import { formatCount } from "../output/format.ts";
import type { Output } from "../output/output.ts";
import { writeHeaders } from "../records/write-options.ts";
import { defaultsFrom, withDefaults } from "./column-defaults.ts";

type Table = ResponseOf<"GET /v1/tables/{id}">;

/** `starling table`: declares tables, which show records as rows for `starling query`. */
export function tableCommand(): Command {
  return new Command("table")
    .description("tables: a bucket's records as rows for SQL, at any node")
    .addCommand(setCommand())
    .addCommand(listCommand())
    .addCommand(showCommand())
    .addCommand(dropCommand());
}

interface SetOptions {
  readonly bucket?: string;
  readonly prefix?: string;
  readonly column: readonly string[];
  readonly default: readonly string[];
  readonly index: readonly string[];
  readonly reason?: string;
}

const collect = (value: string, previous: readonly string[]): readonly string[] => [...previous, value];

function setCommand(): Command {
  const command = new Command("set")
    .description("declare or change a table; queries use the old version until the new one is built")
    .argument("<table>", "the table's name: a-z, 0-9 and _")
    .option("--bucket <name>", "the bucket whose records become rows (default: the bucket with the table's name)")
    .option("--prefix <text>", "only keys that begin with this text")
    .option(
      "--column <name:type=path>",
      "a column. The type is text (the default), integer, real, boolean or json. The path leads through fields of the value, such as address.city; the default is the column's name, and an empty path means the whole value. Repeat this for each column",
      collect,
      [],
    )
    .option(
      "--default <name=json>",
      "a column's value where a record has nothing at its path, such as done=false; null removes it. Other columns keep their defaults. Repeat this for each column",
      collect,
      [],
    )
    .option(
      "--index <columns>",
      "an index, which makes searches by these columns fast, such as country,name. Repeat this for each index",
      collect,
      [],
    )
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (table: string, options: SetOptions, self: Command) => {
      const { out, client } = contextOf(self);
      const { bucket = table, prefix, reason } = options;
      const columns = options.column.map(columnFrom);
      const defaults = defaultsFrom(options.default, columns);
      const current = await fetchTable(client, table);
      const declaration = {
        bucket,
        ...(prefix !== undefined && { prefix }),
        columns: withDefaults(columns, defaults, current?.columns ?? []),
        indexes: options.index.map((index) => index.split(",")),
      };
      const headers = writeHeaders({ ...(reason !== undefined && { reason }) });
      const response = await replaceTable({ out, client }, table, current, declaration, headers);
      const untyped = options.column.flatMap((column) => /^[^:=]+(?==|$)/.exec(column) ?? []);
      if (untyped.length > 0)
        out.note(
          `columns without a type are text, in which 9 comes after 100: ${untyped.join(", ")}. For numbers and counters, write NAME:integer or NAME:real, and for flags NAME:boolean`,
        );
      const schema = await schemaOfKeys(client, bucket, prefix ?? "");
      for (const warning of nullColumns(schema, declaration.columns)) out.note(warning);
      out.result(response, () =>
        out.line(`table ${table} shows the records of ${bucket} (version ${response.version}); it is being built now`),
      );
    });
  return withExamples(
    command,
    [
      "with an index by country",
      "table set cities --column name --column country --column lat:real --column lng:real --index country,name",
    ],
    ["from inside the value", "table set orders --column city=address.city --column total:integer"],
    ["with 0 where a record has no total", "table set orders --column total:integer --default total=0"],
  );
}

/** Null if there is no such table, or if the caller may not read it. */
function fetchTable(client: NodeClient, table: string): Promise<Table | null> {
  return client.get(pathOf(table)).catch((error: unknown) => {
    if (error instanceof CliError && (error.exitCode === EXIT.notFound || error.exitCode === EXIT.refused)) return null;
    throw error;
  });
}

/** Replaces only the version from which the defaults were taken. */
async function replaceTable(
  { out, client }: Context,
  table: string,
  current: Table | null,
  declaration: object,
  headers: Readonly<Record<string, string>>,
): Promise<ResponseOf<"PUT /v1/tables/{id}">> {
  const ifMatch = { ...headers, "if-match": `"${current?.version ?? 0}"` };
  try {
    return await client.json("PUT", pathOf(table), declaration, { headers: ifMatch });
  } catch (error) {
    if (current || !(error instanceof CliError && error.message.includes("version-mismatch"))) throw error;
  }
  // The right `policy` is enough to replace a table, but not to read it.
  const response = await client.json("PUT", pathOf(table), declaration, { headers });
  out.note(
    `warning: the old declaration of ${table} could not be read, so its columns now have only the defaults of --default`,
  );
  return response;
}

function columnFrom(text: string): TypedColumn {
  const [, name = "", type = "text", path] = /^([^:=]+)(?::([^=]*))?(?:=(.*))?$/s.exec(text) ?? [];
  if (name === "")
    throw new CliError(
      EXIT.usage,
      `${JSON.stringify(text)} is not a valid column: write name, name:type or name:type=path`,
    );
  return { name, type, path: path === undefined ? [name] : path === "" ? [] : path.split(".") };
}

function listCommand(): Command {
  const command = new Command("ls")
    .description("list the tables, and the node's progress in building them")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await client.get("/v1/tables");
      out.result(response, () =>
        out.table(
          ["table", "bucket", "columns", "version", "state"],
          response.tables.map((table) => [
            table.table,
            table.prefix === undefined ? table.bucket : `${table.bucket}/${table.prefix}…`,
            table.columns.length,
            table.version,
            stateOf(table),
          ]),
        ),
      );
    });
  return withExamples(command, ["all of them", "table ls"]);
}

function stateOf(table: Table): string {
  const keepers = table.keepers?.map(({ node, state }) => (state === "ready" ? node : `${node} (${state})`));
  return keepers ? `${progressOf(table)}; kept by ${keepers.join(", ")}` : progressOf(table);
}

function progressOf({ state, done, total = 0, behind = 0, problem = null }: Table): string {
  if (done === undefined) return state; // the caller may read only some keys
  if (problem !== null) return `waits: ${problem}`;
  if (state === "building") return `building: ${formatCount(done)} of about ${formatCount(total)} records`;
  return behind > 100 ? `${state}, ${formatCount(behind)} records behind` : state;
}

function showCommand(): Command {
  const command = new Command("show")
    .description("show the columns of a table")
    .argument("<table>")
    .action(async (name: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      const table = await client.get(pathOf(name));
      out.result(table, () => showTable(out, table));
    });
  return withExamples(command, ["where each column comes from", "table show cities"]);
}

function showTable(out: Output, table: Table): void {
  const builtIn = [
    ["key", "text", "the record's key"],
    ["conflict", "boolean", "true if the record has a conflict"],
    ["expires", "integer", "when the record expires, in ms since 1970"],
  ];
  const columns = table.columns.map(({ name, type, path, default: value }) => {
    const from = path.join(".") || "the whole value";
    return [name, type, value === undefined ? from : `${from} (default: ${JSON.stringify(value)})`];
  });
  out.table(["column", "type", "from"], [...builtIn.slice(0, 1), ...columns, ...builtIn.slice(1)]);
  for (const index of table.indexes) out.note(`index: ${index.join(", ")}`);
  out.note(stateOf(table));
}

function dropCommand(): Command {
  const command = new Command("drop")
    .description("remove a table; the bucket's records stay")
    .argument("<table>")
    .action(async (name: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      await client.send("DELETE", pathOf(name));
      out.result({ table: name, dropped: true }, () => out.line(`table ${name} is dropped; its records stay`));
    });
  return withExamples(command, ["a table that nobody queries any more", "table drop cities"]);
}

function pathOf(table: string): `/v1/tables/${string}` {
  return `/v1/tables/${encodeURIComponent(table)}`;
}
