import { InputError } from "../../../kernel/assert.ts";

// Splits the SQL of Postgres clients into tokens that SQLite reads in the same way.

export interface Token {
  readonly kind: "word" | "quoted" | "text" | "number" | "param" | "symbol";
  /** A word in lower case; a name or a text without its quotes; the number of a parameter; other tokens unchanged. */
  readonly value: string;
  /** The token as SQLite reads it. */
  readonly text: string;
  /** The space before the token. A comment counts as one space. */
  readonly gap: string;
}

/** Longer symbols come first. Symbols that SQLite doesn't know are tokens, too, so that an error can name them. */
const TOKENS = new RegExp(
  [
    /(?<blank>\s+|--[^\n]*)/,
    /(?<escaped>[eE]'(?:[^'\\]|''|\\[\s\S])*')/,
    /(?<number>[xX]'[\da-fA-F]*'|0[xX][\da-fA-F]+|(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?)/,
    /(?<text>'(?:[^']|'')*')/,
    /(?<param>[$?]\d+|\?(?![|&]))/,
    /(?<dollars>\$(?:[A-Za-z_\u0080-\uffff][\w\u0080-\uffff]*)?\$)/,
    /(?<name>"(?:[^"]|"")*"|`(?:[^`]|``)*`)/,
    /(?<word>[A-Za-z_\u0080-\uffff][\w$\u0080-\uffff]*)/,
    /::|->>|->|#>>|#>|#-|@>|<@|@@|@\?|\?\||\?&|&&|\|\||\|\/|<=|>=|<>|!=|==|<<|>>|!~~\*|!~~|~~\*|~~|!~\*|!~|~\*|\^@|:=|=>|[\s\S]/,
  ]
    .map(({ source }) => source)
    .join("|"),
  "y",
);

export const PARAMS_MAX = 1_000;
/** The longest statement that the query engine takes. A statement with more tokens than this is too long, whatever they are. */
export const STATEMENT_CHARS_MAX = 65_536;

/** The characters that may follow a backslash in E'…'. */
const ESCAPES: Readonly<Record<string, string>> = { b: "\b", f: "\f", n: "\n", r: "\r", t: "\t" };

export const quoted = (text: string): string => `'${text.replaceAll("'", "''")}'`;
export const quotedName = (name: string): string => `"${name.replaceAll('"', '""')}"`;

/** The statements of a simple query, which may have several. Each has at least one token, and is read only when it is asked for.
 *  Throws InputError `bad-sql` for a quote that doesn't end, or a statement that is too long. */
export function* statementsIn(sql: string): Generator<Token[], void> {
  let statement: Token[] = [];
  for (const token of tokensIn(sql)) {
    if (token.kind !== "symbol" || token.value !== ";") {
      if (statement.push(token) > STATEMENT_CHARS_MAX) throw statementTooLong();
    } else if (statement.length > 0) {
      yield statement;
      statement = [];
    }
  }
  if (statement.length > 0) yield statement;
}

export function statementTooLong(): InputError {
  return new InputError("bad-sql", `a statement has at most ${STATEMENT_CHARS_MAX} characters`);
}

function* tokensIn(sql: string): Generator<Token, void> {
  let [at, count, gap] = [0, 0, ""];
  let previous: Token | null = null;
  const pieceOf = (match: RegExpExecArray): Token => {
    const { escaped, number, text, param, dollars, name, word } = match.groups ?? {};
    const [symbol] = match;
    if (word !== undefined) return { kind: "word", value: word.toLowerCase(), text: word, gap };
    if (number !== undefined) return { kind: "number", value: number, text: number, gap };
    if (text !== undefined) return { kind: "text", value: text.slice(1, -1).replaceAll("''", "'"), text, gap };
    if (escaped !== undefined) return textOf(unescaped(escaped.slice(2, -1)), gap);
    if (name !== undefined) return { kind: "quoted", value: unquoted(name), text: name, gap };
    if (param !== undefined) {
      const value = Number(param.slice(1)) || count + 1;
      if (value > PARAMS_MAX) throw new InputError("bad-params", `a statement has at most ${PARAMS_MAX} parameters`);
      count = Math.max(count, value);
      return { kind: "param", value: String(value), text: `?${value}`, gap };
    }
    const close = dollars ?? (symbol === "[" && !isSubscript(previous, gap) ? "]" : null);
    if (close !== null) {
      const end = sql.indexOf(close, at);
      if (end < 0) throw unterminated(symbol);
      const value = sql.slice(at, end);
      at = end + close.length;
      return dollars === undefined ? { kind: "quoted", value, text: `[${value}]`, gap } : textOf(value, gap);
    }
    if (/^['"`]$/.test(symbol)) throw unterminated(symbol);
    return { kind: "symbol", value: symbol, text: symbol, gap };
  };
  while (at < sql.length) {
    if (sql.startsWith("/*", at)) {
      at = endOfComment(sql, at);
      gap += " ";
      continue;
    }
    TOKENS.lastIndex = at;
    const match = TOKENS.exec(sql);
    if (!match) return;
    at += match[0].length;
    const blank = match.groups?.blank;
    if (blank !== undefined) {
      gap += blank.startsWith("-") ? " " : blank;
      continue;
    }
    previous = pieceOf(match);
    gap = "";
    yield previous;
  }
}

/** In Postgres, comments can contain other comments. */
function endOfComment(sql: string, from: number): number {
  const delimiters = /\/\*|\*\//g;
  delimiters.lastIndex = from;
  let depth = 0;
  for (let match = delimiters.exec(sql); match; match = delimiters.exec(sql)) {
    depth += match[0] === "/*" ? 1 : -1;
    if (depth === 0) return delimiters.lastIndex;
  }
  return sql.length;
}

/** True if a bracket begins a subscript, as in Postgres' `x[1]` and `ARRAY[1]`. In SQLite `[a name]` is a name. */
function isSubscript(previous: Token | null, gap: string): boolean {
  if (previous === null) return false;
  if (previous.kind === "word" && previous.value === "array") return true;
  return gap === "" && (previous.kind !== "symbol" || previous.value === ")" || previous.value === "]");
}

function textOf(value: string, gap: string): Token {
  return { kind: "text", value, text: quoted(value), gap };
}

function unescaped(text: string): string {
  return text.replaceAll(
    /''|\\(?:x([\da-fA-F]{1,2})|u([\da-fA-F]{4})|U([\da-fA-F]{8})|([0-7]{1,3})|([\s\S]))/g,
    (_, hex?: string, four?: string, eight?: string, octal?: string, other?: string) => {
      const code = hex ?? four ?? eight;
      if (code !== undefined) return String.fromCodePoint(Math.min(0x10ffff, Number.parseInt(code, 16)));
      if (octal !== undefined) return String.fromCodePoint(Number.parseInt(octal, 8));
      return other === undefined ? "'" : (ESCAPES[other] ?? other);
    },
  );
}

function unquoted(name: string): string {
  const [quote = ""] = name;
  return name.slice(1, -1).replaceAll(quote + quote, quote);
}

function unterminated(quote: string): InputError {
  return new InputError("bad-sql", `a text or name that begins with ${quote} doesn't end`);
}
