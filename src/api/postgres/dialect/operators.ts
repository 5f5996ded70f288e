import { InputError } from "../../../kernel/assert.ts";
import { typeOfArithmetic } from "./cast-types.ts";
import type { Rewriter } from "./rewriter.ts";
import type { Scope } from "./scope.ts";
import { assignKind, openIn, refused, relate, type Term, term } from "./terms.ts";
import { quoted } from "./tokens.ts";
import { type Kind, ParamConstraints, type Typed } from "./type-inference.ts";

/** The precedence of operators in SQLite: a higher number binds more tightly. */
const BINDS = { or: 1, and: 2, not: 3, equals: 4, compares: 5, bits: 6, adds: 7, times: 8, joins: 9, collates: 10 };
const RANKS: ReadonlyMap<string, number> = new Map([
  ["or", BINDS.or],
  ["and", BINDS.and],
  ...ranked("= == <> != is isnull notnull in like ilike glob regexp match between not similar", BINDS.equals),
  ...ranked("~ !~ ~* !~* operator", BINDS.equals),
  ...ranked("< > <= >=", BINDS.compares),
  ...ranked("& | << >>", BINDS.bits),
  ...ranked("+ -", BINDS.adds),
  ...ranked("* / %", BINDS.times),
  ...ranked("|| -> ->>", BINDS.joins),
  ["collate", BINDS.collates],
]);
export const UNARY = 11;
export const NOT = BINDS.not;

function ranked(names: string, rank: number): [string, number][] {
  return names.split(" ").map((name) => [name, rank]);
}

const COMPARES = new Set(["=", "==", "<>", "!=", "<", ">", "<=", ">="]);
const MATCHES = new Set(["~", "!~", "~*", "!~*"]);
/** Tokens that end an expression without being part of it. */
const ENDS = new Set([",", ")", "]", "(", "[", "::", ".", ":=", "=>", ";"]);

/** The deepest nesting of expressions. SQLite refuses deeper ones, too. */
export const DEPTH_MAX = 200;

/** The base of the parser: reads operators and their operands by precedence, infers their types, and rewrites them for SQLite. */
export abstract class Operators {
  protected readonly draft: Rewriter;
  protected readonly paramConstraints: ParamConstraints;
  /** The index of the token that is read next. */
  protected at = 0;
  /** True for a query of system tables. Such queries use things that are empty here, such as lists: these become NULL. */
  protected abstract readonly isCatalogue: boolean;
  #depth = 0;

  constructor(draft: Rewriter, sent: readonly (Kind | null)[]) {
    this.draft = draft;
    this.paramConstraints = new ParamConstraints(sent);
  }

  protected abstract first(end: number, scope: Scope): Term;
  protected abstract subquery(end: number, scope: Scope): Typed;

  /** Reads one expression. Tokens that aren't understood are left to SQLite.
   *  @param rank the lowest precedence of operators that still belong to the expression */
  protected expression(end: number, scope: Scope, rank = 0): Term {
    this.deeper(1);
    let left = this.first(end, scope);
    while (this.at < end) {
      const name = this.draft.tokens[this.at]?.value ?? "";
      const isOperator = this.draft.tokens[this.at]?.kind === "symbol" || this.draft.tokens[this.at]?.kind === "word";
      const binds = isOperator ? RANKS.get(name) : undefined;
      if (
        binds === undefined &&
        this.draft.tokens[this.at]?.kind === "symbol" &&
        !ENDS.has(name) &&
        left.to > left.from
      )
        throw refused(`The operator ${name}`, "See sqlite.org/lang_expr.html for those that it has.");
      if (binds === undefined || binds < rank || left.to === left.from) break;
      const start = this.at;
      left = this.#infix(left, name, binds, end, scope);
      if (this.at === start) break;
    }
    this.deeper(-1);
    return left;
  }

  protected deeper(levels: 1 | -1): void {
    this.#depth += levels;
    if (this.#depth > DEPTH_MAX) throw new InputError("bad-sql", `the statement is more than ${DEPTH_MAX} levels deep`);
  }

  /** Reads expressions with commas or other words between them. */
  protected list(end: number, scope: Scope): Term[] {
    const terms: Term[] = [];
    while (this.at < end) {
      const start = this.at;
      const operand = this.expression(end, scope);
      if (operand.to > operand.from) terms.push(operand);
      if (this.at === start) this.at += 1;
    }
    return terms;
  }

  protected requireKind(leaves: Term["open"], kind: Kind): void {
    assignKind(this.draft, this.paramConstraints, leaves, kind, "value");
  }

  protected related(terms: readonly Term[]): Kind | null {
    return relate(this.draft, this.paramConstraints, terms);
  }

  #infix(left: Term, name: string, binds: number, end: number, scope: Scope): Term {
    const at = this.at++;
    const over = (kind: Kind | null, open: Term["open"] = []): Term => term(left.from, this.at, kind, { open });
    if (name === "and" || name === "or") {
      const right = this.expression(end, scope, binds + 1);
      this.requireKind(openIn([left, right]), "boolean");
      return over("boolean");
    }
    if (name === "collate") return this.#collated(left, at);
    if (COMPARES.has(name)) {
      if (this.draft.isWord(this.at, "any", "some", "all") && this.draft.isSymbol(this.at + 1, "("))
        return this.#any(left, at, name, scope);
      this.#compared([left, this.expression(end, scope, binds + 1)]);
      return over("boolean");
    }
    if (binds === BINDS.equals) {
      this.#keywordOperator(left, at, name, end, scope);
      return over("boolean");
    }
    const right = this.expression(end, scope, binds + 1);
    if (name === "||") {
      this.requireKind(openIn([left, right]), "text");
      return over("text");
    }
    if (name === "->" || name === "->>") {
      this.requireKind(right.open, "text");
      return name === "->" ? over("json") : { ...over(null), arrow: at };
    }
    const kind = this.related([left, right]) ?? (left.open.length * right.open.length > 0 ? "real" : null);
    if (kind !== null) this.requireKind(openIn([left, right]), kind);
    const gives = binds === BINDS.bits || kind === "boolean" ? "integer" : kind === "text" ? null : kind;
    const type = gives === "integer" || gives === "real" ? typeOfArithmetic(name, [left, right], gives) : undefined;
    // A large numeric and an integral parameter are integers in SQLite, whose division would drop the remainder.
    const isFraction =
      (type?.name === "numeric" && !type.isImplied) || (gives === "real" && openIn([left, right]).length > 0);
    if (name === "/" && isFraction) this.draft.put(at, at + 1, "* 1.0 /");
    return { ...over(gives), type };
  }

  /** Gives compared values a common type. In Postgres the result of `->>` is a text if it is compared with a text. */
  #compared(terms: readonly Term[]): void {
    const isText = terms.some(({ kind, open }) => kind === "text" || open.length > 0);
    for (const operand of terms) if (operand.arrow !== undefined && isText) this.#asText(operand, operand.arrow);
    const arrows = terms.some(({ arrow }) => arrow !== undefined);
    if (arrows && isText) this.requireKind(openIn(terms), "text");
    else if (this.related(terms) === null) this.#compareUntyped(terms);
  }

  /** Compares a parameter with a value whose type is known only at run time, as in JSON. Compared with a text the parameter is a text;
   *  compared with a number it is a number. */
  #compareUntyped(terms: readonly Term[]): void {
    const other = terms.find(({ kind, open, to, from }) => kind === null && open.length === 0 && to > from);
    if (!other || terms.some(({ kind }) => kind !== null)) return;
    const sql = this.draft.text(other.from, other.to);
    for (const { from, to } of terms) {
      const token = this.draft.tokens[from];
      if (token?.kind !== "param" || to !== from + 1) continue;
      const number = `iif(json_valid(${token.text}), json_extract(${token.text}, '$'), ${token.text})`;
      this.draft.put(from, to, `CASE typeof(${sql}) WHEN 'text' THEN ${token.text} ELSE ${number} END`);
    }
  }

  #asText({ from, to }: Term, arrow: number): void {
    const [left, right] = [this.draft.text(from, arrow), this.draft.text(arrow + 1, to)];
    const sql = `cast(${left} ->> ${right} AS text)`;
    this.draft.put(
      from,
      to,
      `CASE ${left} -> ${right} WHEN 'true' THEN 'true' WHEN 'false' THEN 'false' ELSE ${sql} END`,
    );
  }

  /** Removes Postgres' own collations, because they sort as SQLite does by default. */
  #collated(left: Term, at: number): Term {
    const hasSchema = this.draft.isSymbol(this.at + 1, ".");
    const name = this.draft.tokens[this.at + (hasSchema ? 2 : 0)]?.value.toLowerCase() ?? "";
    this.at += hasSchema ? 3 : 1;
    if (["default", "c", "posix", "c.utf-8", "ucs_basic"].includes(name)) this.draft.put(at, this.at, "");
    return { ...left, to: this.at };
  }

  /** Translates `= ANY (…)` to IN, and `<> ALL (…)` to NOT IN. */
  #any(left: Term, at: number, name: string, scope: Scope): Term {
    const word = this.draft.tokens[this.at]?.value ?? "";
    const open = this.at + 1;
    const close = this.draft.closes(open);
    const isIn = (name === "=" || name === "==") && word !== "all";
    if (!isIn && !((name === "<>" || name === "!=") && word === "all"))
      throw refused(`${name} ${word.toUpperCase()}`, "Use = ANY or <> ALL.");
    this.draft.put(at, open, isIn ? "IN" : "NOT IN");
    this.at = open + 1;
    if (this.draft.isWord(this.at, "select", "with", "values")) this.subquery(close, scope);
    else if (this.draft.isWord(this.at, "array") && this.draft.isSymbol(this.at + 1, "[")) {
      const end = this.draft.closes(this.at + 1);
      this.draft.put(this.at, this.at + 2, "");
      this.at += 2;
      this.#compared([left, ...this.list(end, scope)]);
      this.draft.put(end, close, "");
    } else this.#anyOf(left, open, close, scope);
    this.at = Math.min(close + 1, this.draft.tokens.length);
    return term(left.from, this.at, "boolean");
  }

  /** Translates a list that is a single value. A parameter is bound as JSON (api/postgres/types.ts), and a column may contain JSON, too. */
  #anyOf(left: Term, open: number, close: number, scope: Scope): void {
    const { draft } = this;
    const token = draft.tokens[this.at];
    const isCast = draft.isSymbol(this.at + 1, "::") && draft.isSymbol(close - 1, "]");
    if (token?.kind === "param" && (this.at + 1 === close || isCast)) {
      const param = Number(token.value);
      const kind = left.kind ?? "text";
      this.paramConstraints.see(param);
      this.paramConstraints.list(param);
      this.paramConstraints.requireKind(param, kind, "value");
      this.requireKind(left.open, kind);
      draft.put(this.at, close, token.text);
    } else if (token?.kind === "text" && (this.at + 1 === close || isCast)) {
      const items = itemsOf(token.value).map((item) => (item === null ? "NULL" : quoted(item)));
      draft.put(open, close + 1, `(${items.join(", ")})`);
      return;
    } else this.list(close, scope);
    // In system tables each list has a single element (functions.ts).
    if (this.isCatalogue && token?.kind !== "param") return;
    // The query may have a column with the same name as one of json_each, which would hide it. So the list is selected
    // separately.
    const list = `(SELECT ${draft.text(open + 1, close)} AS _list) AS _lists`;
    draft.put(open, close + 1, `(SELECT json_each.value FROM ${list}, json_each(_list))`);
  }

  /** Reads IS, IN, BETWEEN, LIKE and similar operators, with or without NOT. */
  #keywordOperator(left: Term, at: number, word: string, end: number, scope: Scope): void {
    const { draft } = this;
    let name = word;
    if (name === "not") name = draft.tokens[this.at++]?.value ?? "";
    if (name === "null" || name === "isnull" || name === "notnull") return;
    if (name === "is") {
      if (draft.isWord(this.at, "not")) this.at += 1;
      if (draft.isWord(this.at, "distinct")) this.at += 2;
      this.#compared([left, this.expression(end, scope, BINDS.compares)]);
    } else if (name === "between") {
      if (draft.isWord(this.at, "symmetric")) throw refused("BETWEEN SYMMETRIC", "Write the smaller one first.");
      const low = this.expression(end, scope, BINDS.compares);
      if (draft.isWord(this.at, "and")) this.at += 1;
      this.#compared([left, low, this.expression(end, scope, BINDS.compares)]);
    } else if (name === "in") this.#in(left, end, scope);
    else if (name === "similar") throw refused("SIMILAR TO", "Use LIKE or GLOB.");
    else if (MATCHES.has(name) || name === "operator") this.#matched(left, at, name, end, scope);
    else this.#like(left, this.at - 1, name, end, scope);
  }

  #in(left: Term, end: number, scope: Scope): void {
    if (!this.draft.isSymbol(this.at, "(")) {
      this.expression(end, scope, UNARY);
      return;
    }
    const close = this.draft.closes(this.at);
    this.at += 1;
    if (this.draft.isWord(this.at, "select", "with", "values")) {
      const { kind } = this.subquery(close, scope);
      if (kind !== null) this.requireKind(left.open, kind);
    } else this.#compared([left, ...this.list(close, scope)]);
    this.at = Math.min(close + 1, this.draft.tokens.length);
  }

  #like(left: Term, at: number, name: string, end: number, scope: Scope): void {
    const { draft } = this;
    if (draft.isWord(this.at, "any", "all") && draft.isSymbol(this.at + 1, "("))
      throw refused(`${name.toUpperCase()} ANY`, "Write one LIKE for each, with OR.");
    const right = this.expression(end, scope, BINDS.compares);
    this.requireKind(openIn([left, right]), "text");
    if (name === "ilike") draft.put(at, at + 1, "LIKE");
    if (draft.isWord(this.at, "escape")) {
      this.at += 1;
      this.expression(end, scope, BINDS.compares);
      return;
    }
    // In Postgres a backslash makes the next character of the pattern an ordinary one.
    const pattern = right.to === right.from + 1 ? draft.tokens[right.from] : undefined;
    const isPlain = pattern?.kind === "text" && !pattern.value.includes("\\");
    if ((name === "like" || name === "ilike") && !isPlain)
      draft.put(right.from, right.to, `${draft.text(right.from, right.to)} ESCAPE '\\'`);
  }

  /** Translates Postgres' regular expressions, as far as GLOB can express them. */
  #matched(left: Term, at: number, word: string, end: number, scope: Scope): void {
    const { draft } = this;
    let name = word;
    if (name === "operator") {
      const close = draft.closes(this.at);
      name = draft.tokens[close - 1]?.value ?? "";
      this.at = close + 1;
    }
    const operator = this.at;
    const right = this.expression(end, scope, BINDS.compares);
    const pattern = draft.tokens[right.from];
    const glob = pattern?.kind === "text" && (name === "~" || name === "!~") ? globOf(pattern.value) : null;
    if (glob === null) throw refused(`This use of ${name}`, "Use LIKE, GLOB, or a plain name between ^ and $.");
    this.requireKind(left.open, "text");
    draft.put(right.from, right.from + 1, quoted(glob));
    draft.put(at, operator, name === "~" ? "GLOB" : "NOT GLOB");
  }
}

/** The GLOB pattern for a regular expression; null if GLOB can't express it. */
export function globOf(pattern: string): string | null {
  const [, start, open, body = "", close, end] = /^(\^?)(\(?)(.*?)(\)?)(\$?)$/s.exec(pattern) ?? [];
  if ((open === "") !== (close === "") || !/^(?:[\w \-,/:]|\.\*|\.|\\[^\w])*$/.test(body)) return null;
  const glob = body.replaceAll(/\.\*|\\.|\./g, (part) => (part === ".*" ? "*" : part === "." ? "?" : `[${part[1]}]`));
  return `${start === "" ? "*" : ""}${glob}${end === "" ? "*" : ""}`;
}

/** Reads the items of a list in Postgres' text format: `{a,"b c",NULL}`. Throws InputError `bad-params`. */
export function itemsOf(list: string): (string | null)[] {
  const inside = /^\s*\{([\s\S]*)\}\s*$/.exec(list)?.[1];
  const wrong = new InputError("bad-params", `${list.slice(0, 40)} is not a list, such as {a,b}`);
  if (inside === undefined) throw wrong;
  if (inside.trim() === "") return [];
  const items: (string | null)[] = [];
  // Only one part of the pattern can match a space. Otherwise a long run of spaces would take cubic time.
  const item = /(?:\s*"((?:[^"\\]|\\[\s\S])*)"\s*|([^",{}\\]+))(,|$)/y;
  for (let isLast = false; !isLast;) {
    const match = item.exec(inside);
    if (!match) throw wrong;
    const [, quotedItem, plain = "", end] = match;
    items.push(quotedItem?.replaceAll(/\\([\s\S])/g, "$1") ?? (/^null$/i.test(plain.trim()) ? null : plain.trim()));
    isLast = end === "";
  }
  return items;
}
