import { InputError } from "../../kernel/assert.ts";

// Parses the regular expressions of schemas: JavaScript's with the flag `u`, without backreferences.

export type Assertion = "^" | "$" | "\\b" | "\\B";

export type Term =
  /** Matches one code point: a literal, an escape, a class or the dot. */
  | { readonly kind: "character"; readonly source: string }
  | { readonly kind: "assertion"; readonly source: Assertion }
  | { readonly kind: "lookaround"; readonly term: Term; readonly isAhead: boolean; readonly isNegated: boolean }
  | { readonly kind: "choice"; readonly options: readonly (readonly Term[])[] }
  | { readonly kind: "repeat"; readonly term: Term; readonly min: number; readonly max: number };

const GROUP = /\((?:\?:|\?<[^=!][^>]*>|(?!\?))/y;
const LOOKAROUND = /\(\?(<?)([=!])/y;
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
  const strict = syntaxErrorIn(source) === null ? source : withStrictEscapes(source);
  const error = syntaxErrorIn(strict);
  if (error !== null) throw badPattern(source, `is not a valid regular expression with the flag u:${error}`);
  return new Parser(strict).choice(0);
}

/** Its group is set for an escape of a Unicode property, such as `\p{L}`. */
export const ESCAPE: RegExp = /(\\[pP]\{[^}]*\})|\\./gs;

/** JavaScript's engine builds a large table for each use of a Unicode property, so each property is tried only once. */
function syntaxErrorIn(source: string): string | null {
  const properties = new Set<string>();
  const rest = source.replace(ESCAPE, (token, property?: string) => {
    if (property) properties.add(property);
    return property ? "\\d" : token;
  });
  try {
    for (const part of [rest, ...properties]) new RegExp(part, "u");
    return null;
  } catch (error) {
    return String(error).split(":").at(-1) ?? "";
  }
}

/** Generators copy patterns that were written without the flag `u`. This rewrites the literals that only that flag forbids: escaped
 *  punctuation as in `\@`, the hyphen in `[\w-.]`, and a lone `]`. */
function withStrictEscapes(source: string): string {
  const hex = (character: string): string => `\\x${character.charCodeAt(0).toString(16)}`;
  return source
    .replace(/\\(.)/gs, (token, character: string) => (/[ -/:-@[-`{-~]/.test(character) ? hex(character) : token))
    .replace(/\[[^\]]*\]|\]/g, (token) =>
      token === "]" ? hex(token) : token.replace(/(?<=\\[dws])-|-(?=\\[dws])/gi, hex),
    );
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
    const lookaround = this.#take(LOOKAROUND);
    if (lookaround) {
      const [, behind, sign] = lookaround;
      return { kind: "lookaround", term: this.choice(depth + 1), isAhead: !behind, isNegated: sign === "!" };
    }
    if (this.#take(/\(/y)) throw badPattern(this.#source, "has flags: write both cases of a letter, as in [aA]");
    if (this.#take(BACKREFERENCE))
      throw badPattern(this.#source, "has a backreference, which can't be matched in linear time");
    const assertion = this.#take(ASSERTION);
    if (assertion) return { kind: "assertion", source: assertion[0] as Assertion };
    return { kind: "character", source: this.#take(CHARACTER)?.[0] ?? "" };
  }

  #repeated(term: Term): Term {
    const match = this.#take(QUANTIFIER);
    if (!match) return term;
    const [, sign, least, comma, most] = match;
    if (sign) return { kind: "repeat", term, min: sign === "+" ? 1 : 0, max: sign === "?" ? 1 : Infinity };
    return { kind: "repeat", term, min: Number(least), max: Number(comma ? most || Infinity : least) };
  }

  #take(token: RegExp): RegExpExecArray | null {
    token.lastIndex = this.#at;
    const match = token.exec(this.#source);
    if (match) this.#at = token.lastIndex;
    return match;
  }
}
