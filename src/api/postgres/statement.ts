import type { AgreedTable } from "../../core/metadata/tables.ts";
import { type QueriesApi, type QueryResult, type Reads, type SqlValue, sees } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Field } from "./backend-messages.ts";
import { castErrorIn } from "./dialect/casts.ts";
import type { Token } from "./dialect/tokens.ts";
import type { Param } from "./dialect/type-inference.ts";
import { isPlan, type Translation, translate, typesOf } from "./translate.ts";
import { type ColumnType, commonKindOf, defaultColumnType, kindSent, oidOf, oidOfParam } from "./types.ts";

export interface StatementContext {
  readonly queries: Pick<QueriesApi, "tables" | "run">;
  readonly reads: Reads;
}

/** What a token takes in memory besides its characters. */
const TOKEN_BYTES = 128;
/** A character may take two bytes in each of the statement's text, a token's value and the translation. */
const CHAR_BYTES = 6;

/** About how much memory a prepared statement takes. */
export function sizeOfStatement(sql: string, { tokens, oids }: Statement): number {
  return CHAR_BYTES * sql.length + TOKEN_BYTES * tokens.length + 8 * oids.length;
}

/** A client's statement, which may run many times. */
export class Statement {
  readonly tokens: readonly Token[];
  /** The types that the client named for its parameters; 0 for the others. */
  readonly oids: readonly number[];
  /** True for a named statement: the client may run it many times and ask only once for its columns. */
  readonly #isNamed: boolean;
  #translation: Translation | null = null;
  /** The tables for which the translation was made. */
  #tables = "";
  /** The column types that were reported to the client, which decodes all later rows with them. */
  #reportedTypes: readonly ColumnType[] | null = null;

  constructor(tokens: readonly Token[], oids: readonly number[], isNamed: boolean) {
    this.tokens = tokens;
    this.oids = oids;
    this.#isNamed = isNamed;
  }

  params(context: StatementContext): readonly Param[] {
    return this.#translated(context).params;
  }

  /** The types of the parameters: as the client named them, else as the statement needs them. */
  paramOids(context: StatementContext): readonly number[] {
    return this.params(context).map((param, i) => this.oids[i] || oidOfParam(param));
  }

  async run(context: StatementContext, params: readonly SqlValue[]): Promise<QueryResult> {
    const { sql, more } = this.#translated(context);
    return runQuery(context, sql, [...params, ...more]);
  }

  /** The columns of the result, without any rows. The parameters' values don't matter for that. */
  async describe(context: StatementContext): Promise<QueryResult> {
    const { sql, params, more } = this.#translated(context);
    // A plan can't be a subquery, and making it reads no rows.
    const probe = isPlan(this.tokens) ? sql : `SELECT * FROM (${sql}\n) LIMIT 0`;
    return runQuery(context, probe, [...params.map(() => null), ...more]);
  }

  /** Describes the result's columns; they stay the same for all runs. If a column's type can't be inferred from the statement, it is text
   *  for a named statement, else the type of the rows' values. */
  fields(
    context: StatementContext,
    result: QueryResult,
    formats: readonly number[],
  ): readonly (Field & { readonly told: ColumnType })[] {
    this.#reportedTypes ??= typesOf(this.#translated(context), result).map(({ kind, type }, i): ColumnType => {
      if (type?.name) return { name: type.name, size: type.size };
      if (this.#isNamed) return defaultColumnType(kind ?? "text");
      const values = commonKindOf(valuesOf(result.rows, i));
      return defaultColumnType(kind === null || (kind === "integer" && values === "real") ? values : kind);
    });
    const types = this.#reportedTypes;
    if (types.length !== result.columns.length)
      throw new InputError("other-type", "the statement has other columns than before: prepare it again");
    return result.columns.map(({ name }, i) => {
      const type = types[i] ?? defaultColumnType("text");
      return { name, told: type, oid: oidOf(type), isBinary: (formats.length === 1 ? formats[0] : formats[i]) === 1 };
    });
  }

  #translated({ queries, reads }: StatementContext): Translation {
    const tables: readonly AgreedTable[] = queries.tables().filter((table) => sees(reads, table));
    const versions = tables.map(({ table, version }) => `${table}.${version}`).join();
    if (this.#translation === null || this.#tables !== versions)
      this.#translation = translate(this.tokens, tables, this.oids.map(kindSent));
    this.#tables = versions;
    return this.#translation;
  }
}

async function runQuery(
  { queries, reads }: StatementContext,
  sql: string,
  params: readonly SqlValue[],
): Promise<QueryResult> {
  try {
    return await queries.run({ sql, params, reads });
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    if (error.message === "malformed JSON")
      throw new InputError("bad-params", "a text that is not valid JSON was read as JSON");
    throw castErrorIn(error.message) ?? error;
  }
}

function* valuesOf(rows: QueryResult["rows"], column: number): Generator<SqlValue> {
  for (const values of rows) yield values[column] ?? null;
}
