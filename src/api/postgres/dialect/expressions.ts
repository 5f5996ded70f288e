import { InputError } from "../../../kernel/assert.ts";
import { commonType, KINDS, type Target, targetAt, typeOfCall, typeOfNumber, UNKNOWN } from "./cast-types.ts";
import { castTo } from "./casts.ts";
import { elementOf, firstOf, signatureOf, type TranslatedCall } from "./functions.ts";
import { NOT, Operators, UNARY } from "./operators.ts";
import type { Rewriter } from "./rewriter.ts";
import type { Scope } from "./scope.ts";
import { openIn, refused, type Term, term } from "./terms.ts";
import type { Kind } from "./type-inference.ts";

// The primary expressions of the recursive-descent parser. It infers each one's type, and rewrites it for SQLite while it reads.

/** Schemas that Postgres allows before a name. SQLite doesn't have them. */
const SCHEMAS = new Set(["public", "pg_catalog", "information_schema"]);
/** Words that end an expression. Without quotes none of them can be a column's name. */
const STOPS = new Set(["when", "then", "else", "end", "as", "from", "where", "and", "or", "order", "group", "limit"]);
/** Functions that are called without brackets. */
const BARE = new Set(["user", "current_user", "session_user", "current_catalog", "current_schema"]);
const CLOCKS = new Set(["current_timestamp", "current_date", "current_time"]);
/** Types that can precede a string literal, as in `date '2024-01-01'`. */
const DATED = new Set(["date", "time", "timestamp", "timestamptz", "interval"]);
/** Names of types that SQLite's own CAST understands. */
const SQLITE_TYPES = /int|char|text|clob|blob|real|floa|doub|numeric|decimal/;
const NO_DATES = "Dates are texts in tables: compare them as texts, or use strftime and unixepoch.";

export interface FunctionTranslations {
  /** Translates functions of Postgres into SQLite's dialect. */
  readonly writers: ReadonlyMap<string, (args: readonly string[]) => TranslatedCall>;
  /** Functions that are translated only for queries of system tables, where their arguments are always empty or have one element. */
  readonly onlyOfCatalogue: ReadonlySet<string>;
}

/** Reads values: names, functions, casts, and expressions in brackets. */
export abstract class Expressions extends Operators {
  readonly #functions: FunctionTranslations;

  constructor(draft: Rewriter, sent: readonly (Kind | null)[], functions: FunctionTranslations) {
    super(draft, sent);
    this.#functions = functions;
  }

  protected first(end: number, scope: Scope): Term {
    const { draft, at } = this;
    if (draft.isWord(at, "not")) {
      this.at += 1;
      this.requireKind(this.expression(end, scope, NOT).open, "boolean");
      return term(at, this.at, "boolean");
    }
    if (draft.isSymbol(at, "-", "+", "~")) {
      this.at += 1;
      const { kind, type, open } = this.expression(end, scope, UNARY);
      return term(at, this.at, kind === "boolean" ? "integer" : kind, {
        open,
        type: kind === "boolean" ? undefined : type,
      });
    }
    let value = this.#value(end, scope);
    while (this.at < end && value.to > value.from) {
      if (draft.isSymbol(this.at, "::")) value = this.#cast(value);
      else if (draft.isSymbol(this.at, "[") || (draft.isSymbol(this.at, ".") && draft.isSymbol(this.at - 1, ")")))
        value = this.#element(value, scope);
      else break;
    }
    return value;
  }

  #value(end: number, scope: Scope): Term {
    const { draft, at } = this;
    const token = draft.tokens[at];
    if (!token || at >= end) return term(at, at, null);
    if (token.kind === "symbol") return token.value === "(" ? this.#bracket(scope) : term(at, at, null);
    if (token.kind === "quoted") return this.#name(scope);
    if (token.kind === "word") return this.#word(token.value, end, scope);
    this.at += 1;
    if (token.kind === "text") return term(at, this.at, null, { open: [{ text: at }], type: UNKNOWN });
    if (token.kind === "number") {
      const isInteger = /^(?:\d+|0x.*)$/i.test(token.value);
      const type = typeOfNumber(token.value);
      return term(at, this.at, /^x'/i.test(token.value) ? null : isInteger ? "integer" : "real", { type });
    }
    const param = Number(token.value);
    this.paramConstraints.see(param);
    return term(at, this.at, null, {
      open: [{ param }],
      type: this.paramConstraints.sent(param) ? undefined : UNKNOWN,
    });
  }

  #bracket(scope: Scope): Term {
    const from = this.at;
    const close = this.draft.closes(from);
    this.at += 1;
    if (this.draft.isWord(this.at, "select", "with", "values")) {
      const { kind, type } = this.subquery(close, scope);
      this.at = Math.min(close + 1, this.draft.tokens.length);
      return term(from, this.at, kind, { type });
    }
    const terms = this.list(close, scope);
    this.at = Math.min(close + 1, this.draft.tokens.length);
    const [first] = terms;
    return first && terms.length === 1
      ? { ...first, from, to: this.at }
      : term(from, this.at, null, { open: openIn(terms) });
  }

  #word(word: string, end: number, scope: Scope): Term {
    const { draft, at } = this;
    const isCall = draft.isSymbol(at + 1, "(");
    if (word === "case") return this.#cases(end, scope);
    if (word === "cast" && isCall) return this.#castCall(scope);
    if (word === "exists" && isCall) {
      this.at += 1;
      return { ...this.#bracket(scope), from: at, kind: "boolean", type: undefined, open: [] };
    }
    // The bracket in `ORDER BY (a + b)::int` is not a call.
    if (STOPS.has(word) || (word === "by" && draft.isWord(at - 1, "group", "order", "partition")))
      return term(at, at, null);
    if (word === "array" && this.isCatalogue) {
      this.at = draft.closes(at + 1) + 1;
      draft.put(at, this.at, "NULL");
      return term(at, this.at, "text", { called: word });
    }
    if (word === "array") throw refused("ARRAY", "Lists are for = ANY and <> ALL.");
    if (word === "row" && isCall) throw refused("ROW", "Write the columns by themselves.");
    if (DATED.has(word) && draft.tokens[at + 1]?.kind === "text") throw refused(`${word.toUpperCase()} '…'`, NO_DATES);
    if (word === "null") return term(at, ++this.at, null, { type: UNKNOWN });
    if (word === "true" || word === "false" || CLOCKS.has(word)) {
      this.at += 1;
      return term(at, this.at, CLOCKS.has(word) ? "text" : "boolean");
    }
    const written =
      BARE.has(word) && !isCall && scope.column(null, word) === undefined && this.#functions.writers.get(word);
    if (written) {
      const { sql, kind } = written([]);
      draft.put(at, ++this.at, sql);
      return term(at, this.at, kind, { called: word });
    }
    return this.#name(scope);
  }

  /** Reads a column or a function. */
  #name(scope: Scope): Term {
    const { draft, at: from } = this;
    const names = [draft.tokens[this.at++]?.value.toLowerCase() ?? ""];
    while (draft.isSymbol(this.at, ".") && draft.tokens[this.at + 1] && !draft.isSymbol(this.at + 1, "*")) {
      names.push(draft.tokens[this.at + 1]?.value.toLowerCase() ?? "");
      this.at += 2;
    }
    const hasSchema =
      names.length > 1 && SCHEMAS.has(names[0] ?? "") && scope.column(names[0] ?? "", names[1] ?? "") === undefined;
    if (hasSchema) {
      draft.put(from, from + 2, "");
      names.shift();
    }
    const name = names.at(-1) ?? "";
    if (draft.isSymbol(this.at, "(")) return this.#call(from, name, scope);
    if (draft.isSymbol(this.at, ".")) this.at += 2; // all columns of a table
    const source = names.length > 1 ? (names.at(-2) ?? "") : null;
    // SQLite would read an unknown name in double quotes as a text, and a sum of it would be 0.
    if (draft.tokens[from]?.text.startsWith('"') && source === null && scope.column(null, name) === undefined)
      throw new InputError("bad-sql", `no such column: ${name}`);
    const { kind, type } = scope.column(source, name) ?? { kind: null };
    return term(from, this.at, kind, { type, column: name, called: name });
  }

  #call(from: number, name: string, scope: Scope): Term {
    const { draft } = this;
    const open = this.at;
    const close = draft.closes(open);
    this.at += 1;
    if (name === "extract") throw refused("EXTRACT", NO_DATES);
    if (name === "trim" || name === "substring" || name === "position" || name === "overlay")
      this.#rewriteKeywordArguments(name, open, close, scope);
    if (draft.isWord(this.at, "distinct", "all") && !draft.isSymbol(this.at + 1, ",")) this.at += 1;
    const args: Term[] = [];
    const texts: [number, number][] = [];
    for (let begin = open + 1; begin < close;) {
      const next = this.nextComma(begin, close);
      args.push(...this.list(next, scope).slice(0, 1));
      texts.push([begin, next]);
      begin = next + 1;
      this.at = begin;
    }
    this.at = Math.min(close + 1, draft.tokens.length);
    const isKnown = this.isCatalogue || !this.#functions.onlyOfCatalogue.has(name);
    const writer = isKnown ? this.#functions.writers.get(name) : undefined;
    const written = writer?.(texts.map(([begin, end]) => draft.text(begin, end)));
    const kind = written ? written.kind : this.#kindOfCall(name, args);
    if (written) draft.put(from, this.at, written.sql);
    this.#window(scope);
    const stays = !written && kind === null && signatureOf(name).gives === "all";
    const second = args[1] ? draft.text(args[1].from, args[1].to) : "";
    const type = written ? undefined : typeOfCall(name, args, kind, second);
    return term(from, this.at, kind, { type, called: name, open: stays ? openIn(args) : [] });
  }

  #kindOfCall(name: string, args: readonly Term[]): Kind | null {
    const { gives, takes } = signatureOf(name);
    const alike = args.filter((_, i) => (takes[i] ?? takes.at(-1)) === "all");
    const together = this.related(alike);
    for (const [i, { open }] of args.entries()) {
      const kind = takes[i] ?? takes.at(-1);
      if (kind && kind !== "all") this.requireKind(open, kind);
    }
    if (gives === "number") {
      if (together === null) this.requireKind(openIn(args), "real");
      return together ?? (openIn(args).length > 0 ? "real" : null);
    }
    const first = args[0]?.kind ?? null;
    if (gives === "first") return first;
    if (gives === "sum") return first === "boolean" ? "integer" : first === "text" || first === "json" ? null : first;
    return gives === "all" ? together : gives;
  }

  /** Reads what may follow a function's brackets: FILTER and OVER. */
  #window(scope: Scope): void {
    const { draft } = this;
    if (draft.isWord(this.at, "within"))
      throw refused("WITHIN GROUP", "Order the rows, and take one by LIMIT and OFFSET.");
    for (const word of ["filter", "over"])
      if (draft.isWord(this.at, word)) {
        const close = draft.isSymbol(this.at + 1, "(") ? draft.closes(this.at + 1) : this.at + 1;
        this.at += 2;
        if (draft.isWord(this.at, "where")) this.at += 1;
        this.list(close, scope);
        this.at = Math.min(close + 1, draft.tokens.length);
      }
  }

  /** Translates functions whose arguments have words between them. */
  #rewriteKeywordArguments(name: string, open: number, close: number, scope: Scope): void {
    const { draft } = this;
    const word = draft.tokens.findIndex(
      (_, at) => at > open && at < close && draft.isWord(at, "from", "in", "placing") && this.isOutside(open + 1, at),
    );
    if (word < 0) return;
    if (name !== "trim")
      throw refused(`${name.toUpperCase()} with words between its values`, "Write substr and instr.");
    const side = draft.tokens[open + 1]?.value ?? "";
    const begin = open + (draft.isWord(open + 1, "both", "leading", "trailing") ? 2 : 1);
    for (const [from, end] of [
      [begin, word],
      [word + 1, close],
    ] as const) {
      this.at = from;
      this.list(end, scope);
    }
    const chars = draft.text(begin, word);
    const text = draft.text(word + 1, close);
    draft.put(open - 1, open, side === "leading" ? "ltrim" : side === "trailing" ? "rtrim" : "trim");
    draft.put(open + 1, close, chars === "" ? text : `${text}, ${chars}`);
    this.at = close;
  }

  #cases(end: number, scope: Scope): Term {
    const { draft, at: from } = this;
    this.at += 1;
    const operand = draft.isWord(this.at, "when") ? null : this.expression(end, scope);
    const [whens, thens]: [Term[], Term[]] = [[], []];
    while (this.at < end && draft.isWord(this.at, "when", "then", "else")) {
      const isWhen = draft.isWord(this.at++, "when");
      (isWhen ? whens : thens).push(this.expression(end, scope));
    }
    if (draft.isWord(this.at, "end")) this.at += 1;
    if (operand) this.related([operand, ...whens]);
    else this.requireKind(openIn(whens), "boolean");
    const kind = this.related(thens);
    const isOpen = thens.every(
      (branch) => branch.kind === null && (branch.open.length > 0 || branch.to === branch.from + 1),
    );
    return term(from, this.at, kind, {
      type: commonType(thens, kind),
      called: "case",
      open: kind === null && isOpen ? openIn(thens) : [],
    });
  }

  /** Reads `x::type`. */
  #cast(value: Term): Term {
    const target = targetAt(this.draft, this.at + 1, this.isCatalogue);
    this.at = target.end;
    return this.#castAs(value, target, this.draft.text(value.from, value.to));
  }

  /** Reads `CAST(x AS type)`. Casts to types that only SQLite has stay unchanged. */
  #castCall(scope: Scope): Term {
    const { draft, at: from } = this;
    const close = draft.closes(from + 1);
    this.at += 2;
    const value = this.expression(close, scope);
    if (!draft.isWord(this.at, "as")) {
      this.at = Math.min(close + 1, draft.tokens.length);
      return term(from, this.at, null);
    }
    const end = this.at;
    const target = targetAt(draft, end + 1, this.isCatalogue);
    this.at = Math.min(close + 1, draft.tokens.length);
    if (target.name === null && !DATED.has(target.said) && SQLITE_TYPES.test(target.said))
      return term(from, this.at, null, { called: value.called });
    return this.#castAs({ ...value, from }, target, `(${draft.text(from + 2, end)})`);
  }

  #castAs(value: Term, target: Target, text: string): Term {
    const { name, said: spelling } = target;
    for (const leaf of value.open)
      if ("param" in leaf && name) this.paramConstraints.cast(leaf.param, KINDS[name], name);
    // In Postgres the result of ->> is a text, so 4.5 is no integer.
    const isText = value.arrow !== undefined && name !== null && KINDS[name] === "integer";
    const from = { kind: isText ? "text" : (value.kind ?? this.ownKind(value.open)), type: value.type } as const;
    const { sql, kind, type } = castTo(target, text, from);
    this.draft.put(value.from, this.at, sql);
    const hasName = value.column !== null || !["?column?", "case", value.type?.name].includes(value.called);
    return term(value.from, this.at, kind, { type, called: hasName ? value.called : (name ?? spelling) });
  }

  /** The type of a value whose context requires none: a string literal is text, and a parameter has the type that the client sends. */
  protected ownKind([first, ...more]: Term["open"]): Kind | null {
    if (first === undefined || more.length > 0) return null;
    return "text" in first ? "text" : this.paramConstraints.sent(first.param);
  }

  /** Reads an element of a list, or a field of a row. Only system tables have these, and there each list has a single element
   *  (functions.ts). */
  #element(value: Term, scope: Scope): Term {
    const { draft, at } = this;
    const isList = draft.isSymbol(at, "[");
    if (!this.isCatalogue) throw refused(isList ? "x[1]" : "(x).name", "JSON has ->> and json_extract.");
    const operand = draft.text(value.from, at);
    let sql = draft.isWord(at + 1, "n") ? firstOf(operand).sql : operand;
    if (isList) {
      const close = draft.closes(at);
      this.at += 1;
      this.list(close, scope);
      sql = elementOf(operand, draft.text(at + 1, close));
    }
    this.at = isList ? draft.closes(at) + 1 : at + 2;
    draft.put(value.from, this.at, sql);
    return term(value.from, this.at, null);
  }

  /** The index of the next comma outside brackets; `end` if there is none. */
  protected nextComma(from: number, end: number): number {
    let at = from;
    while (at < end && !this.draft.isSymbol(at, ","))
      at = this.draft.isSymbol(at, "(", "[") ? this.draft.closes(at) + 1 : at + 1;
    return Math.min(at, end);
  }

  /** True if `index` is outside all brackets that open after `from`. */
  protected isOutside(from: number, index: number): boolean {
    let at = from;
    while (at < index) at = this.draft.isSymbol(at, "(", "[") ? this.draft.closes(at) + 1 : at + 1;
    return at === index;
  }
}
