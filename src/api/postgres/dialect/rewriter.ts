import { InputError } from "../../../kernel/assert.ts";
import type { Token } from "./tokens.ts";

/** The longest translated statement. A cast may repeat its operand, so nested casts could grow without end. */
const CHARS_MAX = 65_536;

/** The most tokens that may be read while parts are rewritten: each of several nested casts reads all tokens inside it again. */
const TOKEN_READS_MAX = 2_000_000;

/** A statement that is read from left to right while parts of it are rewritten. All other parts stay as they were. */
export class Rewriter {
  readonly tokens: readonly Token[];
  /** The current text of each token; "" if an earlier token's text now includes it. */
  readonly #texts: string[];
  #tokenReads = 0;
  /** Maps the index of each opening bracket to the index of its closing bracket. */
  readonly #ends = new Map<number, number>();

  constructor(tokens: readonly Token[]) {
    this.tokens = tokens;
    this.#texts = tokens.map(({ text }) => text);
    const open: number[] = [];
    for (const [at, { kind, value }] of tokens.entries()) {
      if (kind !== "symbol") continue;
      if (value === "(" || value === "[") open.push(at);
      else if (value === ")" || value === "]") this.#ends.set(open.pop() ?? -1, at);
    }
    // After a rewrite, SQLite could take such a bracket for the start of a name.
    const isUnclosed = ({ kind, value }: Token, at: number): boolean =>
      kind === "symbol" && value === "[" && tokens[this.closes(at)]?.value !== "]";
    if (tokens.some(isUnclosed)) throw new InputError("bad-sql", "syntax error: a [ is not closed");
  }

  /** The index of the matching closing bracket; the end of the statement if there is none. */
  closes(at: number): number {
    return this.#ends.get(at) ?? this.tokens.length;
  }

  /** The text from token `from` up to, but not including, token `to`. */
  text(from: number, to: number): string {
    this.#tokenReads += to - from;
    if (this.#tokenReads > TOKEN_READS_MAX)
      throw new InputError("bad-sql", "the statement has too many nested casts and lists");
    let [text, blank] = ["", ""];
    for (let at = from; at < to; at++) {
      const piece = this.#texts[at] ?? "";
      const gap = this.tokens[at]?.gap || blank;
      blank = piece === "" && gap !== "" ? " " : "";
      if (piece !== "") text += (text === "" ? "" : gap) + piece;
    }
    return text;
  }

  put(from: number, to: number, text: string): void {
    if (text.length > CHARS_MAX)
      throw new InputError("bad-sql", `with its casts the statement has more than ${CHARS_MAX} characters`);
    for (let at = from; at < to; at++) this.#texts[at] = at === from ? text : "";
  }

  isTouched(from: number, to: number): boolean {
    return this.tokens.slice(from, to).some(({ text }, i) => text !== this.#texts[from + i]);
  }

  isWord(at: number, ...words: readonly string[]): boolean {
    const token = this.tokens[at];
    return token?.kind === "word" && words.includes(token.value);
  }

  isSymbol(at: number, ...symbols: readonly string[]): boolean {
    const token = this.tokens[at];
    return token?.kind === "symbol" && symbols.includes(token.value);
  }
}
