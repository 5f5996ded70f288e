import { InputError } from "../../kernel/assert.ts";
import type { SqlValue } from "./api.ts";

// Tokenizes a client's SQL and binds its parameters, before SQLite sees it.

export interface Statement {
  /** The statement with its parameters as `?1`, `?2`; `params` are their values. */
  readonly sql: string;
  /** The statement with NULL in place of each parameter: it is used to find the result's columns. */
  readonly bare: string;
  /** All words that may name a table, in lower case. */
  readonly words: ReadonlySet<string>;
  readonly params: readonly BoundValue[];
  /** True if the text began with `EXPLAIN QUERY PLAN`. `sql` and `bare` are the rest. */
  readonly isPlan: boolean;
  readonly callsFold: boolean;
}

/** The SQLite library takes no bigint. Its digits are bound as text, and the statement turns them into a number. */
export type BoundValue = Exclude<SqlValue, bigint>;

const SQL_CHARS_MAX = 65_536;
const PARAMS_MAX = 1_000;

/** Splits SQL into tokens as SQLite does: texts, quoted names, comments, parameters, words. SQLite itself refuses whatever is
 *  wrong. */
export const TOKENS: RegExp =
  /'(?:[^']|'')*'|"(?:[^"]|"")*"|`(?:[^`]|``)*`|\[[^\]]*\]|--[^\n]*|\/\*[\s\S]*?(?:\*\/|$)|\?\d*|[$:@#][\w$:]+|[\w$\u0080-\uffff]+|[\s\S]/g;
/** Tables and functions that would tell where the files are, how large they are, or what other callers have done. */
const INNER = /^["'`[]?(?:pragma_|(?:dbstat|_facts|total_changes|sqlite_(?:dbpage|stmt|memstat|stat\d))\b)/i;
const PLAN = /^ *explain +query +plan\b(?= *\S)/i;
export const BLANK: RegExp = /^(?:\s|--|\/\*)/;

/** Prepares a statement. Throws InputError `bad-sql`, `bad-params`. */
export function readStatement(text: string, params: readonly SqlValue[]): Statement {
  if (text.length > SQL_CHARS_MAX)
    throw new InputError("bad-sql", `a statement has at most ${SQL_CHARS_MAX} characters`);
  const words = new Set<string>();
  const [sql, bare]: [string[], string[]] = [[], []];
  let [count, hasEnded, callsFold, word] = [0, false, false, ""];
  for (const [token] of text.matchAll(TOKENS)) {
    if (BLANK.test(token)) {
      for (const out of [sql, bare]) out.push(" ");
      continue;
    }
    if (hasEnded) throw new InputError("bad-sql", "one statement at a time: there is more after the semicolon");
    hasEnded = token === ";";
    if (hasEnded) continue;
    const place = /^[?$]\d*$/.test(token) && token !== "$" ? Number(token.slice(1)) || count + 1 : null;
    if (place === null && /^[$:@#]\w/.test(token))
      throw new InputError("bad-params", `${token.slice(0, 40)}: parameters are ?, ?1 or $1`);
    if (place !== null) count = Math.max(count, place);
    const isInner = INNER.test(token);
    if (isInner && !token.startsWith("'"))
      throw new InputError("bad-sql", "SQLite's own tables are not available here: see /v1/tables");
    // SQLite accepts a string as a name where it expects a name, but never an expression.
    const safeToken = isInner ? `(${token} || '')` : token;
    sql.push(place === null ? safeToken : parameter(place, params[place - 1]));
    bare.push(place === null ? safeToken : "NULL");
    callsFold ||= word === "fold" && token === "(";
    word = token.replace(/^["'`[]|["'`\]]$/g, "").toLowerCase();
    words.add(word);
  }
  if (count > PARAMS_MAX || count !== params.length)
    throw new InputError("bad-params", `the statement has ${count} parameters, but ${params.length} values were given`);
  const start = PLAN.exec(sql.join(""))?.[0].length ?? 0;
  const query = sql.join("").slice(start);
  mustBeQuery(query);
  const bound = params.map((value) => (typeof value === "bigint" ? String(value) : value));
  return { sql: query, bare: bare.join("").slice(start), words, params: bound, isPlan: start > 0, callsFold };
}

function mustBeQuery(sql: string): void {
  const first = /^\W*(\w*)/.exec(sql)?.[1] ?? "";
  if (/^explain$/i.test(first))
    throw new InputError("bad-sql", "only EXPLAIN QUERY PLAN is available: write it before a SELECT, WITH or VALUES");
  if (!/^(?:select|with|values)$/i.test(first))
    throw new InputError(
      "bad-sql",
      "tables are read-only: a query must be a SELECT, WITH or VALUES. To write, use /v1/kv",
    );
}

/** The library binds only integers of 32 bits as such. The plus takes the cast's affinity away, so a larger one acts like its literal. */
function parameter(place: number, value: SqlValue | undefined): string {
  const isLarge = typeof value === "bigint" || (Number.isSafeInteger(value) && (Number(value) | 0) !== value);
  return isLarge ? `(+cast(?${place} AS integer))` : `?${place}`;
}
