import { editDistance } from "../../kernel/edit-distance.ts";
import { BLANK, type Statement, TOKENS } from "./statement.ts";

// SQLite reads an unknown name in double quotes as a string, so the sum of a mistyped column would be 0. Released programs rely on that
// for their strings, so it is kept where a string is usual. Elsewhere the name gets backticks, in which an unknown name is an error.

const TYPO_EDITS_MAX = 2;
const BEFORE_VALUE = /^(?:[=<>|]|like|glob|is|then|else)$/;
const BEFORE_COLUMN = /^(?:select|distinct|by|where|having|on|and|or|not|case)$/;
const ARITHMETIC = /^[-+*/%]$/;
const AFTER_LABEL = /^(?:as|\|)$/;
const AGGREGATE = /^(?:sum|total|avg|min|max|count|group_concat)$/;

export function withStrictNames(statement: Statement, columns: readonly string[]): Statement {
  if (!statement.sql.includes('"')) return statement;
  const known = columns.map((column) => column.toLowerCase());
  return { ...statement, sql: strict(statement.sql, known), bare: strict(statement.bare, known) };
}

function strict(sql: string, columns: readonly string[]): string {
  const tokens = sql.match(TOKENS)?.filter((token) => !BLANK.test(token)) ?? [];
  const words = tokens.map((token) => token.toLowerCase());
  const places = columnPlaces(words, columns);
  let at = -1;
  return sql.replaceAll(TOKENS, (token) => {
    if (BLANK.test(token)) return token;
    at += 1;
    const name = /^"([a-z_]\w{0,63})"$/i.exec(token)?.[1];
    if (name === undefined || BEFORE_VALUE.test(words[at - 1] ?? "")) return token;
    return places[at] || isTypo(name.toLowerCase(), columns) ? `\`${name}\`` : token;
  });
}

/** For each token, whether it is in a position where nobody writes a string literal. */
function columnPlaces(words: readonly string[], columns: readonly string[]): boolean[] {
  /** For each open parenthesis, whether its commas separate the columns of a query, and not values or arguments. */
  const isInQuery = [true];
  let isInBetween = false;
  return words.map((word, at) => {
    const [before = "", next = ""] = [words[at - 1], words[at + 1]];
    const isUpperBound = isInBetween && before === "and";
    isInBetween = word === "between" || (isInBetween && !isUpperBound);
    if (word === "(") isInQuery.push(next === "select");
    if (word === ")") isInQuery.pop();
    if (ARITHMETIC.test(before) || ARITHMETIC.test(next)) return true;
    const isComparedToColumn = next === "=" && columns.includes(words[at + 2] ?? "");
    if (isUpperBound || isComparedToColumn || AFTER_LABEL.test(next)) return false;
    if (before === "(") return AGGREGATE.test(words[at - 2] ?? "") || /^(?:[=<>!]|like|is|in|between)$/.test(next);
    return before === "," ? isInQuery.at(-1) === true : BEFORE_COLUMN.test(before);
  });
}

function isTypo(name: string, columns: readonly string[]): boolean {
  const edits = Math.min(...columns.map((column) => editDistance(name, column)));
  return name.length > 2 && edits > 0 && edits <= Math.min(TYPO_EDITS_MAX, name.length >> 1);
}
