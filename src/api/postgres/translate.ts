import type { AgreedTable } from "../../core/metadata/tables.ts";
import type { QueryResult } from "../../db/api.ts";
import { columnsOf } from "../../db/sql/sqlite/schema.ts";
import { aliasOf, catalogueColumns, catalogueOf, DATABASE, TYPES } from "./catalogue.ts";
import type { FunctionTranslations } from "./dialect/expressions.ts";
import { ONLY_OF_CATALOGUE, writersOf } from "./dialect/functions.ts";
import { Rewriter } from "./dialect/rewriter.ts";
import type { Tables } from "./dialect/sources.ts";
import { type Edges, Statements } from "./dialect/statements.ts";
import type { Token } from "./dialect/tokens.ts";
import { commonKind, type Kind, type Named, type Param, type Typed } from "./dialect/type-inference.ts";
import { SETTINGS, SHOWN } from "./settings.ts";

/** A query in SQLite's dialect. */
export interface Translation {
  readonly sql: string;
  readonly params: readonly Param[];
  /** Rows of the system tables. They are bound after the parameters. */
  readonly more: readonly string[];
  /** The result's columns; null if not all of them are known. */
  readonly columns: readonly Named[] | null;
  readonly edges: Edges | null;
}

const PLAN_WORDS = ["explain", "query", "plan"];

/** True for `EXPLAIN QUERY PLAN` with a statement after it. */
export function isPlan(tokens: readonly Token[]): boolean {
  const isWord = (word: string, i: number): boolean => tokens[i]?.kind === "word" && tokens[i].value === word;
  return tokens.length > PLAN_WORDS.length && PLAN_WORDS.every(isWord);
}

const FUNCTIONS: FunctionTranslations = {
  writers: writersOf({
    version: SETTINGS.server_version ?? "",
    database: DATABASE,
    settings: new Map(Object.entries(SHOWN).map(([name, value]) => [name.toLowerCase(), value])),
    types: new Map(TYPES.map(({ oid, said: sqlName }) => [oid, sqlName])),
  }),
  onlyOfCatalogue: ONLY_OF_CATALOGUE,
};

/** Translates a statement from Postgres' dialect to SQLite's. Throws InputError if that isn't possible.
 *  @param tables the tables that the client may read
 *  @param sent the parameter kinds that the client declared, if they are numbers or booleans */
export function translate(
  tokens: readonly Token[],
  tables: readonly AgreedTable[],
  sent: readonly (Kind | null)[] = [],
): Translation {
  if (!isPlan(tokens)) return translateQuery(tokens, tables, sent);
  const query = translateQuery(tokens.slice(PLAN_WORDS.length), tables, sent);
  return { ...query, sql: `EXPLAIN QUERY PLAN ${query.sql}`, columns: null, edges: null };
}

function translateQuery(
  tokens: readonly Token[],
  tables: readonly AgreedTable[],
  sent: readonly (Kind | null)[],
): Translation {
  const rewriter = new Rewriter(tokens);
  // Other statements don't read; the query engine refuses them.
  if (!rewriter.isWord(0, "select", "with", "values") && !rewriter.isSymbol(0, "("))
    return { sql: rewriter.text(0, tokens.length), params: [], more: [], columns: null, edges: null };
  const isCatalogue = tokens.some(({ kind, value }) => kind !== "text" && /^(?:pg_|information_schema$)/.test(value));
  const { columns, edges, params } = new Statements(rewriter, sent, FUNCTIONS, namesOf(tables), isCatalogue).read();
  const sql = rewriter.text(0, tokens.length);
  const { queries, params: more } = catalogueOf(sql, tables, params.length + 1);
  if (queries.length === 0) return { sql, params, more, columns, edges };
  const prefixTokens = rewriter.isWord(0, "with") ? (rewriter.isWord(1, "recursive") ? 2 : 1) : 0;
  const rest = rewriter.text(prefixTokens, tokens.length);
  return {
    sql: `WITH ${prefixTokens === 2 ? "RECURSIVE " : ""}${queries.join(", ")}${prefixTokens > 0 ? "," : ""} ${rest}`,
    params,
    more,
    columns,
    edges,
  };
}

function namesOf(tables: readonly AgreedTable[]): Tables {
  return {
    columns(schema, name) {
      const table =
        schema === null || schema === "public" ? tables.find((candidate) => candidate.table === name) : undefined;
      if (table)
        return { columns: columnsOf(table).map((column) => ({ name: column.name, kind: column.type })), alias: null };
      const full = schema === "information_schema" ? `${schema}.${name}` : name;
      const columns = schema === "public" ? undefined : catalogueColumns(full);
      return columns ? { columns, alias: aliasOf(full) } : null;
    },
  };
}

/** The types of a result's columns, as far as they can be inferred from the statement. For columns of a table SQLite knows the type. */
export function typesOf({ columns, edges }: Pick<Translation, "columns" | "edges">, result: QueryResult): Typed[] {
  const count = result.columns.length;
  const placed = (i: number): Named | undefined =>
    columns?.length === count ? columns[i] : (edges?.first[i] ?? edges?.last[i - count + edges.last.length]);
  return result.columns.map(({ name, type: stored }, i) => {
    const { kind = null, type } = placed(i) ?? columns?.find((column) => column.name === name.toLowerCase()) ?? {};
    if (type && !type.isImplied) return { kind, type };
    return { kind: kind === null || stored === null ? (kind ?? stored) : (commonKind([kind, stored]) ?? stored) };
  });
}
