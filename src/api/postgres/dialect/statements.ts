import { InputError } from "../../../kernel/assert.ts";
import { commonType } from "./cast-types.ts";
import type { FunctionTranslations } from "./expressions.ts";
import type { Rewriter } from "./rewriter.ts";
import { Scope } from "./scope.ts";
import { called, Sources, type Tables } from "./sources.ts";
import { refused } from "./terms.ts";
import { quotedName } from "./tokens.ts";
import { commonKind, type Kind, type Named, type Param, type Typed } from "./type-inference.ts";

const CLAUSES = ["from", "where", "group", "having", "window"];
const AFTER = ["order", "limit", "offset", "fetch", "for"];
const COMPOUNDS = ["union", "intersect", "except"];

/** The most columns of a result, as in SQLite. */
const COLUMNS_MAX = 2_000;

type Clauses = ReadonlyMap<string, number>;

/** The columns of a SELECT before its first `*`, and after its last one. */
export interface Edges {
  readonly first: readonly Named[];
  readonly last: readonly Named[];
}

/** Reads a whole SELECT, with the queries inside it. */
export class Statements extends Sources {
  protected readonly isCatalogue: boolean;
  /** The edges of the most recently finished query. After parsing, that is the outermost query. */
  #edges: Edges | null = null;

  constructor(
    draft: Rewriter,
    sent: readonly (Kind | null)[],
    functions: FunctionTranslations,
    tables: Tables,
    isCatalogue: boolean,
  ) {
    super(draft, sent, functions, tables);
    this.isCatalogue = isCatalogue;
  }

  /** Reads the statement. `columns` is null if not all of them are known; `edges` may still have some of them. */
  read(): {
    readonly columns: readonly Named[] | null;
    readonly edges: Edges | null;
    readonly params: readonly Param[];
  } {
    const columns = this.query(this.draft.tokens.length, new Scope());
    return { columns, edges: this.#edges, params: this.paramConstraints.params };
  }

  protected subquery(end: number, scope: Scope): Typed {
    return this.query(end, scope)?.[0] ?? { kind: null };
  }

  /** @param onFirst gets the columns of the first part: a recursive query needs them to read itself in the second part */
  protected query(
    end: number,
    outer: Scope,
    onFirst: (columns: readonly Named[] | null) => void = () => {},
  ): readonly Named[] | null {
    const { draft } = this;
    this.deeper(1);
    let scope = outer;
    if (draft.isWord(this.at, "with")) scope = this.#with(end, outer);
    let all: readonly Named[] | null = null;
    let inner = scope;
    let edges: Edges | null = null;
    for (let isFirst = true; this.at < end; isFirst = false) {
      const stop = this.next(this.at + 1, end, [...COMPOUNDS, ...AFTER]);
      const [columns, within, own = null] = this.#core(stop, scope);
      edges = isFirst ? own : null;
      if (isFirst) {
        [all, inner] = [columns, within];
        onFirst(columns);
      } else all = all && columns && merged(all, columns);
      this.at = stop;
      if (!draft.isWord(this.at, ...COMPOUNDS)) break;
      this.at += draft.isWord(this.at + 1, "all", "distinct") ? 2 : 1;
    }
    this.#ordered(end, inner);
    this.at = end;
    this.#edges = edges;
    this.deeper(-1);
    return all;
  }

  #with(end: number, outer: Scope): Scope {
    const { draft } = this;
    const queries = new Map<string, readonly Named[] | null>();
    const scope = new Scope(outer, [], queries);
    this.at += draft.isWord(this.at + 1, "recursive") ? 2 : 1;
    while (this.at < end) {
      const name = draft.tokens[this.at++]?.value.toLowerCase() ?? "";
      const names = this.names();
      queries.set(name, null);
      while (this.at < end && !draft.isSymbol(this.at, "(")) this.at += 1;
      const close = draft.closes(this.at);
      this.at += 1;
      const keep = (columns: readonly Named[] | null): void => {
        queries.set(name, columns && called(columns, names));
      };
      keep(this.query(close, scope, keep));
      this.at = close + 1;
      if (!draft.isSymbol(this.at, ",")) break;
      this.at += 1;
    }
    return scope;
  }

  #core(end: number, outer: Scope): readonly [readonly Named[] | null, Scope, Edges?] {
    const { draft } = this;
    if (draft.isSymbol(this.at, "("))
      throw refused("A SELECT in brackets beside UNION", "Write it without the brackets.");
    if (draft.isWord(this.at, "values")) {
      this.at += 1;
      const close = draft.closes(this.at);
      this.at += 1;
      const first = this.list(close, outer);
      let columns: readonly Named[] = first.map(({ kind, type }, i) => ({ name: `column${i + 1}`, kind, type }));
      for (this.at = close + 1; draft.isSymbol(this.at, ",") && draft.isSymbol(this.at + 1, "(") && this.at < end;) {
        const stop = Math.min(draft.closes(this.at + 1), end);
        this.at += 2;
        columns = merged(columns, this.list(stop, outer));
        this.at = stop + 1;
      }
      return [columns, outer];
    }
    this.at += 1;
    if (draft.isWord(this.at, "distinct", "all")) this.at += 1;
    if (draft.isWord(this.at, "on") && draft.isSymbol(this.at + 1, "("))
      throw refused("DISTINCT ON", "Use row_number() OVER (PARTITION BY …) = 1.");
    const begin = this.at;
    const clauses = this.#clausesOf(begin, end);
    const from = clauses.get("from") ?? end;
    const scope = from < end ? this.from(from + 1, endOf(clauses, from, end), outer) : new Scope(outer);
    this.at = begin;
    const { items, edges } = this.#items(Math.min(from, firstOf(clauses, end)), scope);
    scope.aliases = new Map(items?.map((item) => [item.name, item]));
    for (const clause of ["where", "group", "having", "window"]) {
      const at = clauses.get(clause);
      if (at === undefined) continue;
      const stop = endOf(clauses, at, end);
      this.at = at + 1;
      if (clause === "window") this.#windows(stop, scope);
      if (draft.isWord(at + 2, "grouping", "rollup", "cube") && clause === "group")
        throw refused("GROUP BY with several groupings", "Write one SELECT for each, with UNION ALL.");
      for (const { open } of this.list(stop, scope)) if (clause !== "group") this.requireKind(open, "boolean");
    }
    return [items, scope, edges];
  }

  /** Reads `name AS (…)`, with commas between several. */
  #windows(end: number, scope: Scope): void {
    for (; this.at < end; this.at += 1) {
      if (!this.draft.isSymbol(this.at, "(")) continue;
      const close = Math.min(this.draft.closes(this.at), end);
      this.at += 1;
      this.list(close, scope);
      this.at = close;
    }
  }

  #ordered(end: number, scope: Scope): void {
    const { draft } = this;
    while (this.at < end) {
      const word = draft.tokens[this.at]?.value ?? "";
      if (draft.isWord(this.at, "fetch")) throw refused("FETCH FIRST", "Write LIMIT.");
      if (draft.isWord(this.at, "for")) throw refused("FOR UPDATE", "Nothing is written here, so nothing is locked.");
      const stop = this.next(this.at + 1, end, AFTER);
      const from = ++this.at;
      if (word === "order") this.list(stop, scope);
      else if (draft.isWord(from, "all")) draft.put(from, stop, "-1");
      else {
        for (const { open } of this.list(stop, scope)) this.requireKind(open, "integer");
        // In Postgres NULL means: no limit.
        if (draft.tokens[from]?.kind === "param" && stop === from + 1)
          draft.put(from, stop, `coalesce(${draft.text(from, stop)}, ${word === "limit" ? -1 : 0})`);
      }
      this.at = stop;
    }
  }

  #clausesOf(from: number, end: number): Clauses {
    const clauses = new Map<string, number>();
    for (let at = this.next(from, end, CLAUSES); at < end; at = this.next(at + 1, end, CLAUSES)) {
      const word = this.draft.tokens[at]?.value ?? "";
      // this FROM belongs to IS DISTINCT FROM
      if (!clauses.has(word) && !(word === "from" && at > from && this.draft.isWord(at - 1, "distinct")))
        clauses.set(word, at);
    }
    return clauses;
  }

  /** Reads the columns of a SELECT. `items` is null if not all of them are known. */
  #items(end: number, scope: Scope): { readonly items: readonly Named[] | null; readonly edges: Edges } {
    const { draft } = this;
    const items: Named[] = [];
    let isComplete = true;
    let [beforeStars, afterStars] = [COLUMNS_MAX, 0];
    while (this.at < end) {
      const from = this.at;
      const next = this.nextComma(from, end);
      if (draft.isSymbol(next - 1, "*") && (next - 1 === from || draft.isSymbol(next - 2, "."))) {
        beforeStars = Math.min(beforeStars, items.length);
        if (next - from > 3) draft.put(from, next - 3, ""); // removes a schema
        const source = next - 1 === from ? null : (draft.tokens[next - 3]?.value.toLowerCase() ?? null);
        for (const { name, columns } of scope.sources)
          if (source === null || source === name) {
            isComplete &&= columns !== null;
            items.push(...(columns ?? []));
          }
        isComplete &&= scope.sources.length > 0 && !this.hasUsing;
        afterStars = items.length;
      } else items.push(this.#item(next, scope));
      if (items.length > COLUMNS_MAX) throw new InputError("bad-sql", `a result has at most ${COLUMNS_MAX} columns`);
      this.at = next + 1;
    }
    this.at = end;
    return {
      items: isComplete ? items : null,
      edges: { first: items.slice(0, beforeStars), last: items.slice(afterStars) },
    };
  }

  #item(end: number, scope: Scope): Named {
    const { draft, at: from } = this;
    const { kind: inferred, type, open, column, called: name } = this.expression(end, scope);
    const kind = inferred ?? this.ownKind(open) ?? (open.length > 0 ? "text" : null);
    if (this.at < end) {
      const alias = draft.tokens[end - 1];
      // Postgres allows some words as names that SQLite reserves, so the name is put in quotes.
      if (alias?.kind === "word" && draft.isWord(end - 2, "as")) draft.put(end - 1, end, `"${alias.text}"`);
      return { name: alias?.value.toLowerCase() ?? "", kind, type };
    }
    // In Postgres, ORDER BY finds a column of the result before a column of a table.
    const isQualified = column !== null && this.isCatalogue && end > from + 1;
    // SQLite would name the column after the rewritten text.
    if (isQualified || (column === null && draft.isTouched(from, end)))
      draft.put(from, end, `${draft.text(from, end)} AS ${quotedName(name)}`);
    return { name, kind, type };
  }
}

function endOf(clauses: Clauses, at: number, end: number): number {
  return Math.min(end, ...[...clauses.values()].filter((other) => other > at));
}

function firstOf(clauses: Clauses, end: number): number {
  return Math.min(end, ...clauses.values());
}

/** The columns of a compound query. Each has the common type of all parts. */
function merged(columns: readonly Named[], others: readonly Typed[]): readonly Named[] {
  return columns.map((column, i) => {
    const other = others[i] ?? { kind: null };
    const kind = commonKind([column, other].flatMap((side) => side.kind ?? []));
    return { name: column.name, kind, type: commonType([column, other], kind) };
  });
}
