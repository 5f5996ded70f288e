import type { AgreedTable, Column } from "../../../core/metadata/tables.ts";

// The DDL of materialized tables, made from their declarations.

type Type = Column["type"];

/** The column types as SQLite reports them for a result. The word TEXT makes SQLite store JSON as text. */
const TYPES: Readonly<Record<Type, string>> = {
  text: "TEXT",
  integer: "INTEGER",
  real: "REAL",
  boolean: "BOOLEAN",
  json: "JSON TEXT",
};

/** Null if SQLite computed the value. */
export function typeFrom(declared: string): Type | null {
  return (Object.keys(TYPES) as Type[]).find((type) => TYPES[type] === declared.toUpperCase()) ?? null;
}

/** The table's name in quotes, because a table may be called `order`. Names contain no quotes. */
export function nameOf({ table }: Pick<AgreedTable, "table">): string {
  return `"${table}"`;
}

/** The table's columns, including those that every table has. */
export function columnsOf({ declaration }: Pick<AgreedTable, "declaration">): readonly Pick<Column, "name" | "type">[] {
  return [
    { name: "key", type: "text" },
    ...declaration.columns,
    { name: "conflict", type: "boolean" },
    { name: "expires", type: "integer" },
  ];
}

/** Rows are stored in the order of their keys, so all nodes return the same order for a query without ORDER BY. */
export function rowsTableOf(table: AgreedTable): string {
  const columns = columnsOf(table).map(({ name, type }) => `"${name}" ${TYPES[type]}`);
  return `CREATE TABLE ${nameOf(table)} (${columns.join()}, PRIMARY KEY ("key")) WITHOUT ROWID`;
}

export function schemaOf(table: AgreedTable): string {
  return `BEGIN;
    ${rowsTableOf(table)};
    CREATE TABLE _facts (name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
    COMMIT;`;
}

/** The statements that create any missing indexes. They run once all rows are loaded. */
export function indexesOf(table: AgreedTable): readonly string[] {
  return createIndexes(table, "_expires", (_, i) => `_index${i}`);
}

/** An empty table with all its indexes, named after their columns, for `EXPLAIN QUERY PLAN`. Files have no statistics, so SQLite makes the
 *  same plans for this table as for the file. */
export function planTableOf(table: AgreedTable): string {
  const name = (columns: readonly string[]): string => `"${table.table}(${columns.join()})"`;
  return [rowsTableOf(table), ...createIndexes(table, name(["expires IS NOT NULL"]), name)].join(";");
}

function createIndexes(
  table: AgreedTable,
  expiresName: string,
  nameOfIndex: (columns: readonly string[], position: number) => string,
): string[] {
  const on = `ON ${nameOf(table)}`;
  return [
    `CREATE INDEX IF NOT EXISTS ${expiresName} ${on} (expires) WHERE expires IS NOT NULL`,
    ...table.declaration.indexes.map(
      (index, i) =>
        `CREATE INDEX IF NOT EXISTS ${nameOfIndex(index, i)} ${on} (${index.map((name) => `"${name}"`).join()})`,
    ),
  ];
}
