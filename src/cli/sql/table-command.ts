import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { nullColumns, schemaOfKeys } from "../framework/schema-fields.ts";
import { collect, conditionFor, ifReadable, retryOnMismatch, unreadable } from "../framework/stored-options.ts";
import { formatCount } from "../output/format.ts";
import type { Output } from "../output/output.ts";
import { writeHeaders } from "../records/write-options.ts";
import { declarationOf, keysOf, namesEverything, type TableOptions, valueColumns } from "./table-declaration.ts";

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

interface SetOptions extends TableOptions {
  readonly reason?: string;
}

function setCommand(): Command {
  const command = new Command("set")
    .description(
      "declare or change a table; omitted options keep their values, and none removes one. Queries use the old version until the new one is built",
    )
    .argument("<table>", "the table's name: a-z, 0-9 and _")
    .option(
      "--bucket <name>",
      "the bucket whose records become rows (for a new table, by default the bucket with the table's name)",
    )
    .option("--prefix <text>", "only keys that begin with this text")
    .option(
      "--column <name:type=path>",
      "a column. The type is text, integer, real, boolean or json; it is required unless the schema or the stored table has one. The path leads through fields of the value, such as address.city; the default is the column's name, and an empty path means the whole value. name:type@2 takes the second segment of the key instead. Repeat this for each column",
      collect,
    )
    .option(
      "--default <name=json>",
      "a column's value where a record has nothing at its path, such as done=false; null removes it. Other columns keep their defaults, unless you add --default none. Repeat this for each column",
      collect,
    )
    .option(
      "--index <columns>",
      "an index, which makes searches by these columns fast, such as country,name. Repeat this for each index",
      collect,
    )
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action((table: string, options: SetOptions, self: Command) => setTable(self, table, options));
  return withExamples(
    command,
    [
      "with an index by country",
      "table set cities --column name:text --column country:text --column lat:real --column lng:real --index country,name",
    ],
    ["from inside the value", "table set orders --column city:text=address.city --column total:integer"],
    ["from keys such as ticket/acme/7", "table set tickets --column tenant:text@2 --column id:integer@3"],
    ["with 0 where a record has no total", "table set orders --column total:integer --default total=0"],
  );
}

async function setTable(command: Command, table: string, { reason, ...options }: SetOptions): Promise<void> {
  const { out, client } = contextOf(command);
  const isComplete = namesEverything(options);
  let isUnreadable = false;
  await retryOnMismatch(async () => {
    const stored = await ifReadable(client.get(pathOf(table)));
    isUnreadable = !stored;
    const keys = keysOf(table, options, stored);
    // The note about an unknown bucket reads this option.
    command.setOptionValue("bucket", keys.bucket);
    const schema = await schemaOfKeys(client, keys.bucket, keys.prefix ?? "");
    const declaration = declarationOf(keys, options, stored, schema);
    const headers = {
      ...writeHeaders({ ...(reason !== undefined && { reason }) }),
      ...conditionFor(stored?.version ?? null, undefined, isComplete),
    };
    const response = await client.json("PUT", pathOf(table), declaration, { headers });
    for (const warning of nullColumns(schema, valueColumns(declaration.columns))) out.note(warning);
    out.result(response, () =>
      out.line(
        `table ${table} shows the records of ${keys.bucket} (version ${response.version}); it is being built now`,
      ),
    );
  }).catch((error: unknown) => {
    const all = "--bucket, --prefix, --column, --index and --default none";
    throw isUnreadable ? unreadable(error, `table ${table}`, all) : error;
  });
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
  const columns = table.columns.map(({ name, type, path, segment, default: value }) => {
    const from = segment === undefined ? path.join(".") || "the whole value" : `segment ${segment} of the key`;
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
