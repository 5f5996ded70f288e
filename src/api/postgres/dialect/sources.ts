import { Expressions, type FunctionTranslations } from "./expressions.ts";
import type { Rewriter } from "./rewriter.ts";
import { Scope, type Source } from "./scope.ts";
import { refused } from "./terms.ts";
import { quotedName } from "./tokens.ts";
import type { Kind, Named } from "./type-inference.ts";

/** The tables that exist, with their names in the rewritten statement. */
export interface Tables {
  /** Null if there is no such table. */
  columns(
    schema: string | null,
    name: string,
  ): { readonly columns: readonly Named[]; readonly alias: string | null } | null;
}

/** Keywords that appear between tables, and so are not names of tables. */
const JOINS = "join left right full inner outer cross natural on using indexed not tablesample".split(" ");

/** The columns of json_each and json_tree. */
const JSON_COLUMNS: readonly Named[] = [
  ...["key", "value", "atom"].map((name) => ({ name, kind: null })),
  ...["type", "fullkey", "path"].map((name) => ({ name, kind: "text" as const })),
  ...["id", "parent"].map((name) => ({ name, kind: "integer" as const })),
];

/** Reads a FROM: tables, queries in brackets, functions, and how they are joined. */
export abstract class Sources extends Expressions {
  readonly #tables: Tables;
  /** True after a join with USING, which returns the common column only once. */
  protected hasUsing = false;

  constructor(draft: Rewriter, sent: readonly (Kind | null)[], functions: FunctionTranslations, tables: Tables) {
    super(draft, sent, functions);
    this.#tables = tables;
  }

  /** Reads a query. Returns null if not all of its columns are known. */
  protected abstract query(end: number, outer: Scope): readonly Named[] | null;

  protected from(begin: number, end: number, outer: Scope): Scope {
    const { draft } = this;
    const sources: Source[] = [];
    const conditions: [number, number][] = [];
    this.at = begin;
    while (this.at < end) {
      if (draft.isWord(this.at, "on")) {
        const next = this.next(
          this.at + 1,
          end,
          JOINS.filter((word) => word !== "not"),
        );
        const stop = this.nextComma(this.at, next);
        conditions.push([this.at + 1, stop]);
        this.at = stop;
      } else if (draft.isWord(this.at, "using", "natural")) {
        this.hasUsing = true;
        this.at = draft.isSymbol(this.at + 1, "(") ? draft.closes(this.at + 1) + 1 : this.at + 1;
      } else if (draft.isWord(this.at, "lateral")) throw refused("LATERAL", "Use a SELECT in brackets as a column.");
      else if (draft.isWord(this.at, "tablesample")) throw refused("TABLESAMPLE", "Use ORDER BY random() LIMIT.");
      else if (draft.isSymbol(this.at, ",") || draft.isWord(this.at, ...JOINS)) this.at += 1;
      else sources.push(...this.#source(end, outer, sources));
    }
    const scope = new Scope(outer, sources);
    for (const [from, stop] of conditions) {
      this.at = from;
      for (const { open } of this.list(stop, scope)) this.requireKind(open, "boolean");
    }
    return scope;
  }

  #source(end: number, outer: Scope, preceding: readonly Source[]): readonly Source[] {
    const { draft, at: from } = this;
    if (draft.isSymbol(from, "(")) {
      const close = draft.closes(from);
      this.at += 1;
      if (draft.isWord(this.at, "select", "with", "values")) {
        const columns = this.query(close, outer);
        this.at = close + 1;
        return [this.#aliased(from, end, "", columns)];
      }
      this.deeper(1);
      const { sources } = this.from(this.at, close, outer);
      this.deeper(-1);
      this.at = close + 1;
      return sources;
    }
    let schema: string | null = null;
    let name = draft.tokens[this.at++]?.value.toLowerCase() ?? "";
    if (draft.isSymbol(this.at, ".")) {
      schema = name;
      name = draft.tokens[this.at + 1]?.value.toLowerCase() ?? "";
      this.at += 2;
    }
    if (draft.isSymbol(this.at, "(")) return [this.#function(from, end, name, new Scope(outer, preceding))];
    const query = schema === null ? outer.query(name) : undefined;
    const table = query === undefined ? this.#tables.columns(schema, name) : null;
    const to = this.at;
    const source = this.#aliased(from, end, name, query ?? table?.columns ?? null);
    if (table?.alias) draft.put(from, to, this.at > to ? table.alias : `${table.alias} AS ${quotedName(name)}`);
    else if (schema === "public") draft.put(from, from + 2, "");
    return [source];
  }

  /** Reads the name after a table, if there is one. Names for its columns move to a WITH, because SQLite allows them only there. */
  #aliased(from: number, end: number, table: string, columns: readonly Named[] | null): Source {
    const { draft } = this;
    const to = this.at;
    if (draft.isWord(this.at, "as")) this.at += 1;
    const token = draft.tokens[this.at];
    const isName =
      this.at < end && (token?.kind === "quoted" || (token?.kind === "word" && !JOINS.includes(token.value)));
    if (!isName || !token) return { name: table, columns };
    const alias = token.value.toLowerCase();
    this.at += 1;
    const names = this.names();
    if (names.length === 0) return { name: alias, columns };
    // The remaining columns keep their names.
    const remaining = (columns ?? []).slice(names.length).map((column) => column.name);
    const columnList = [...names, ...remaining].map(quotedName).join();
    draft.put(
      from,
      this.at,
      `(WITH ${quotedName(alias)}(${columnList}) AS (SELECT * FROM ${draft.text(from, to)}) SELECT * FROM ${quotedName(alias)}) AS ${quotedName(alias)}`,
    );
    return { name: alias, columns: called(columns ?? names.map((name) => ({ name, kind: null })), names) };
  }

  #function(from: number, end: number, name: string, scope: Scope): Source {
    const { draft } = this;
    const open = this.at;
    const close = draft.closes(open);
    this.at += 1;
    const terms = this.list(close, scope);
    this.at = close + 1;
    if (name === "string_to_array" && this.isCatalogue) {
      const alias = draft.tokens[this.at]?.value ?? name;
      draft.put(
        from,
        this.at,
        `(SELECT ${draft.text(open + 1, this.nextComma(open + 1, close))} AS ${quotedName(alias)})`,
      );
      return this.#aliased(from, end, name, [{ name: alias, kind: "text" }]);
    }
    if (name !== "generate_series") {
      const table = this.#tables.columns(null, name);
      if (table?.alias) draft.put(from, this.at, table.alias);
      return this.#aliased(
        from,
        end,
        name,
        table?.columns ?? (/^json_(?:each|tree)$/.test(name) ? JSON_COLUMNS : null),
      );
    }
    const [first = "NULL", last = "NULL"] = terms.map((argument) => draft.text(argument.from, argument.to));
    const counted = `SELECT ${first} WHERE ${first} <= ${last} UNION ALL SELECT _n + 1 FROM _series WHERE _n < ${last}`;
    const alias = draft.tokens[this.at + (draft.isWord(this.at, "as") ? 1 : 0)];
    // The function's only column has the same name as its table.
    const column =
      this.at < end && alias && alias.kind !== "symbol" && !JOINS.includes(alias.value) ? alias.value : name;
    draft.put(
      from,
      this.at,
      `(WITH RECURSIVE _series(_n) AS (${counted}) SELECT _n AS ${quotedName(column)} FROM _series)`,
    );
    return this.#aliased(from, end, name, [{ name: column.toLowerCase(), kind: "integer" }]);
  }

  /** Reads names of columns, as in `AS t (a, b)`. */
  protected names(): readonly string[] {
    if (!this.draft.isSymbol(this.at, "(")) return [];
    const close = this.draft.closes(this.at);
    const names = this.draft.tokens.slice(this.at + 1, close).filter(({ kind }) => kind !== "symbol");
    this.at = close + 1;
    return names.map(({ value }) => value.toLowerCase());
  }

  /** The index of the next of these words outside brackets. */
  protected next(from: number, end: number, words: readonly string[]): number {
    let at = from;
    while (at < end && !(this.draft.isWord(at, ...words) && !this.draft.isSymbol(at - 1, ".")))
      at = this.draft.isSymbol(at, "(", "[") ? this.draft.closes(at) + 1 : at + 1;
    return Math.min(at, end);
  }
}

/** The columns of a query, renamed by the names that follow it. */
export function called(columns: readonly Named[], names: readonly string[]): readonly Named[] {
  return columns.map((column, i) => ({ ...column, name: names[i] ?? column.name }));
}
