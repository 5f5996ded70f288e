import { isNumber } from "lossless-json";
import { parseExact } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";

// Gives the values of `starling query` their types. A shell passes only text, which SQLite sorts after every number.

const JSON_STRING = /^"(?:[^"\\\p{Cc}]|\\["\\/bfnrt]|\\u[\da-fA-F]{4})*"$/u;

/** A JSON number becomes a number with the same digits, and a JSON string its text. Anything else is text as it is. */
export function parameterOf(value: string): unknown {
  if (JSON_STRING.test(value)) return JSON.parse(value);
  if (!isNumber(value)) return value;
  const fits = /^-?\d+$/.test(value)
    ? BigInt.asIntN(64, BigInt(value)) === BigInt(value)
    : Number.isFinite(Number(value));
  if (fits) return parseExact(value);
  throw new CliError(EXIT.usage, `${value} is too large for a number in SQL: to send it as text, write '"${value}"'`);
}

/** Refuses the text `true` or `false` for a statement that names a boolean column, because it would equal none of its values. */
export async function refuseBooleanText(client: NodeClient, sql: string, values: readonly string[]): Promise<void> {
  const value = values.find((text) => /^(?:true|false)$/i.test(text));
  if (value === undefined) return;
  const words = new Set(sql.toLowerCase().match(/\w+/g));
  const { tables } = await client.get("/v1/tables");
  const columns = tables.filter(({ table }) => words.has(table)).flatMap((table) => table.columns);
  const booleans = ["conflict", ...columns.filter(({ type }) => type === "boolean").map(({ name }) => name)];
  const column = booleans.find((name) => words.has(name));
  if (column !== undefined)
    throw new CliError(
      EXIT.usage,
      `${value} would be sent as text, but the column ${column} contains numbers: pass 1 or 0, or '"${value}"' for the text`,
    );
}
