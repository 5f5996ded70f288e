import { InputError } from "../../core/kernel/assert.ts";

// Parses the regular expressions of schemas: JavaScript's with the flag `u`, without the parts that need backtracking.

export type Assertion = "^" | "$" | "\\b" | "\\B";

export type Term =
  /** Matches one code point: a literal, an escape, a class or the dot. */
  | { readonly kind: "character"; readonly source: string }
  | { readonly kind: "assertion"; readonly source: Assertion }
  | { readonly kind: "choice"; readonly options: readonly (readonly Term[])[] }
  | { readonly kind: "repeat"; readonly term: Term; readonly min: number; readonly max: number };

const GROUP = /\((?:\?:|\?<[^=!][^>]*>|(?!\?))/y;
const ASSERTION = /[$^]|\\[bB]/y;
const BACKREFERENCE = /\\[1-9k]/y;
const QUANTIFIER = /(?:([*+?])|\{(\d+)(,?)(\d*)\})\??/y;
const CHARACTER =
  /\[(?:[^\\\]]|\\.)*\]|\\[pPu]\{[^}]*\}|\\u[dD][89abAB]\w\w\\u[dD][c-fC-F]\w\w|\\u\w{4}|\\x\w\w|\\c\w|\\.|./suy;
const DEPTH_MAX = 64;

export function badPattern(source: string, why: string): InputError {
  return new InputError("bad-schema", `the pattern ${JSON.stringify(source.slice(0, 200))} ${why}`);
}

/** Throws InputError `bad-schema`. */
export function parsePattern(source: string): Term {
  try {
    new RegExp(source, "u");
  } catch (error) {
    throw badPattern(source, `is no regular expression with the flag u:${String(error).split(":").at(-1)}`);
  }
  return new Parser(source).choice(0);
}

/** Relies on a pattern that JavaScript has accepted. */
class Parser {
  readonly #source: string;
  #at = 0;

  constructor(source: string) {
    this.#source = source;
  }

  choice(depth: number): Term {
    if (depth > DEPTH_MAX) throw badPattern(this.#source, `nests more than ${DEPTH_MAX} groups`);
    let terms: Term[] = [];
    const options = [terms];
    while (this.#at < this.#source.length && !this.#take(/\)/y)) {
      if (this.#take(/\|/y)) {
        terms = [];
        options.push(terms);
      } else terms.push(this.#repeated(this.#atom(depth)));
    }
    return { kind: "choice", options };
  }

  #atom(depth: number): Term {
    if (this.#take(GROUP)) return this.choice(depth + 1);
    if (this.#take(/\(/y))
      throw badPattern(this.#source, "has a lookahead, a lookbehind or flags: combine patterns with allOf and not");
    if (this.#take(BACKREFERENCE))
      throw badPattern(this.#source, "has a backreference, which can't be matched in linear time");
    const assertion = this.#take(ASSERTION);
    if (assertion) return { kind: "assertion", source: assertion[0] as Assertion };
    return { kind: "character", source: this.#take(CHARACTER)?.[0] ?? "" };
  }

  #repeated(term: Term): Term {
    const found = this.#take(QUANTIFIER);
    if (!found) return term;
    const [, sign, least, comma, most] = found;
    if (sign) return { kind: "repeat", term, min: sign === "+" ? 1 : 0, max: sign === "?" ? 1 : Infinity };
    return { kind: "repeat", term, min: Number(least), max: Number(comma ? most || Infinity : least) };
  }

  #take(token: RegExp): RegExpExecArray | null {
    token.lastIndex = this.#at;
    const found = token.exec(this.#source);
    if (found) this.#at = token.lastIndex;
    return found;
  }
}
