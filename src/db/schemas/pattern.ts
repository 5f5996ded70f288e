import { spend } from "./budget.ts";
import { type Assertion, badPattern, parsePattern, type Term } from "./pattern-syntax.ts";

// Matches regular expressions by Thompson's construction, in time that is linear in the text. JavaScript's own engine backtracks: with
// a pattern as plain as ^(\w+ ?)*$, forty characters from a client would stop a node for hours. RE2 would not do: its `\s` and its dot
// mean other characters than JSON Schema's, and it counts no steps for the budget.

/** A counted repetition has states for each of its rounds. */
export const STATES_MAX = 10_000;

interface State {
  /** Null if the state takes no character, and leads on at once. */
  readonly takes: CharacterSet | null;
  readonly assertion: Assertion | null;
  next: State | null;
  readonly other: State | null;
  /** The round in which the state was last reached. */
  round: number;
}

/** JavaScript's engine decides about single characters, so classes and escapes mean exactly what they mean there. */
class CharacterSet {
  readonly #expression: RegExp;
  readonly #ascii: readonly boolean[];

  constructor(source: string) {
    this.#expression = new RegExp(source, "u");
    this.#ascii = Array.from({ length: 128 }, (_, code) => this.#expression.test(String.fromCharCode(code)));
  }

  has(code: number): boolean {
    if (code < 128) return this.#ascii[code] === true;
    spend(4);
    return this.#expression.test(String.fromCodePoint(code));
  }
}

export class Pattern {
  readonly #source: string;
  readonly #sets = new Map<string, CharacterSet>();
  readonly #end: State;
  readonly #start: State;
  #states = 0;
  #round = 0;

  /** Throws InputError `bad-schema`. */
  constructor(source: string) {
    this.#source = source;
    this.#end = this.#state({});
    this.#start = this.#compile(parsePattern(source), this.#end);
  }

  /** The number of states. */
  get size(): number {
    return this.#states;
  }

  /** True if the pattern matches anywhere in the text. Throws TooCostly. */
  test(text: string): boolean {
    let reached: State[] = [];
    let following: State[] = [];
    for (let at = 0; ; ) {
      const code = text.codePointAt(at) ?? -1;
      reached.push(this.#start);
      if (this.#advance(reached, following, text, at, code)) return true;
      if (code < 0) return false;
      const emptied = reached;
      reached = following;
      following = emptied;
      at += code > 0xffff ? 2 : 1;
    }
  }

  /** Ajv tells patterns apart by this text. */
  toString(): string {
    return `/${this.#source}/u`;
  }

  /** Empties `reached`, and adds the states behind this character to `following`. Returns true if a match ends before the character. */
  #advance(reached: State[], following: State[], text: string, at: number, code: number): boolean {
    const round = ++this.#round;
    let steps = 0;
    for (let state = reached.pop(); state !== undefined; state = reached.pop()) {
      if (state.round === round) continue;
      state.round = round;
      steps++;
      if (state.next === null) break;
      if (state.takes !== null) {
        if (code >= 0 && state.takes.has(code)) following.push(state.next);
      } else if (state.assertion === null || holds(state.assertion, text, at)) reached.push(state.next);
      if (state.other !== null) reached.push(state.other);
    }
    spend(steps);
    return this.#end.round === round;
  }

  /** Returns the state from which this term leads to `next`. */
  #compile(term: Term, next: State): State {
    switch (term.kind) {
      case "character": {
        const takes = this.#sets.get(term.source) ?? new CharacterSet(term.source);
        this.#sets.set(term.source, takes);
        return this.#state({ takes, next });
      }
      case "assertion":
        return this.#state({ assertion: term.source, next });
      case "choice":
        return term.options
          .map((terms) =>
            terms.length === 0
              ? this.#state({ next })
              : terms.reduceRight((after, one) => this.#compile(one, after), next),
          )
          .reduce((other, first) => this.#state({ next: first, other }));
      case "repeat":
        return this.#repeat(term, next);
    }
  }

  #repeat({ term, min, max }: Extract<Term, { kind: "repeat" }>, next: State): State {
    // Each term adds a state, so the limit on states also ends these loops.
    if (max === 0) return this.#state({ next });
    let first = next;
    if (max === Infinity) {
      first = this.#state({ other: next });
      first.next = this.#compile(term, first);
    } else for (let n = min; n < max; n++) first = this.#state({ next: this.#compile(term, first), other: next });
    for (let n = 0; n < min; n++) first = this.#compile(term, first);
    return first;
  }

  #state({ takes = null, assertion = null, next = null, other = null }: Partial<State>): State {
    if (++this.#states > STATES_MAX)
      throw badPattern(this.#source, `has more than ${STATES_MAX} states: limit lengths by minLength and maxLength`);
    return { takes, assertion, next, other, round: 0 };
  }
}

function holds(assertion: Assertion, text: string, at: number): boolean {
  if (assertion === "^") return at === 0;
  if (assertion === "$") return at === text.length;
  const isBoundary = /\w/.test(text.charAt(at - 1)) !== /\w/.test(text.charAt(at));
  return isBoundary === (assertion === "\\b");
}
