import { spend } from "./budget.ts";
import { CharacterSet } from "./character-set.ts";
import { type Assertion, badPattern, parsePattern, type Term } from "./pattern-syntax.ts";

// Matches regular expressions by Thompson's construction, in time that is linear in the text. JavaScript's own engine backtracks: with
// a pattern as plain as ^(\w+ ?)*$, forty characters from a client would stop a node for hours. RE2 would not do: its `\s` and its dot
// mean other characters than JSON Schema's, and it counts no steps for the budget.

/** A counted repetition has states for each of its rounds. */
export const STATES_MAX = 10_000;

/** For the table of a lookaround, whatever the length of the text. */
const STEPS_PER_PASS = 16;

interface State {
  /** Null if the state consumes no character (an epsilon transition). */
  readonly takes: CharacterSet | null;
  readonly assertion: Assertion | Lookaround | null;
  next: State | null;
  readonly other: State | null;
  /** The round in which the state was last reached. */
  round: number;
}

interface Automaton {
  readonly start: State;
  readonly end: State;
  /** It reads the text from right to left. */
  readonly isBackward: boolean;
}

/** One pass over the text finds all positions at which a lookaround holds: a lookbehind is a match that ends there, and a lookahead is
 *  a match of the reversed term that ends there. */
interface Lookaround extends Automaton {
  readonly isNegated: boolean;
}

/** The text of one test, and for each lookaround that was needed, a 1 at each position where its term matches. */
interface Subject {
  readonly text: string;
  matches?: Map<Lookaround, Uint8Array>;
}

export class Pattern {
  readonly #source: string;
  readonly #sets = new Map<string, CharacterSet>();
  readonly #main: Automaton;
  #states = 0;
  #round = 0;

  /** Throws InputError `bad-schema`. */
  constructor(source: string) {
    this.#source = source;
    this.#main = this.#automaton(parsePattern(source), false);
  }

  /** The number of states. */
  get size(): number {
    return this.#states;
  }

  /** True if the pattern matches anywhere in the text. Throws TooCostly. */
  test(text: string): boolean {
    return this.#scan(this.#main, { text }, null);
  }

  /** Ajv tells patterns apart by this text. */
  toString(): string {
    return `/${this.#source}/u`;
  }

  /** Returns true at the first match. With `ends`, it marks the end of each match there instead. */
  #scan({ start, end, isBackward }: Automaton, subject: Subject, ends: Uint8Array | null): boolean {
    const { text } = subject;
    let reached: State[] = [];
    let following: State[] = [];
    for (let at = isBackward ? text.length : 0; ;) {
      const code = isBackward ? codePointBefore(text, at) : (text.codePointAt(at) ?? -1);
      reached.push(start);
      if (this.#advance(reached, following, subject, at, code) === end.round) {
        if (!ends) return true;
        ends[at] = 1;
      }
      if (code < 0) return false;
      const emptied = reached;
      reached = following;
      following = emptied;
      at += (code > 0xffff ? 2 : 1) * (isBackward ? -1 : 1);
    }
  }

  /** Empties `reached`, and adds the states that follow this character to `following`. Returns the round stamped on the visited states. */
  #advance(reached: State[], following: State[], subject: Subject, at: number, code: number): number {
    const round = ++this.#round;
    let steps = 0;
    for (let state = reached.pop(); state !== undefined; state = reached.pop()) {
      if (state.round === round) continue;
      state.round = round;
      steps++;
      if (state.next === null) continue;
      if (state.takes !== null) {
        if (code >= 0 && state.takes.has(code)) following.push(state.next);
      } else if (state.assertion === null || this.#holds(state.assertion, subject, at)) reached.push(state.next);
      if (state.other !== null) reached.push(state.other);
    }
    spend(steps);
    return round;
  }

  #holds(assertion: Assertion | Lookaround, subject: Subject, at: number): boolean {
    if (typeof assertion === "string") return holds(assertion, subject.text, at);
    subject.matches ??= new Map();
    let ends = subject.matches.get(assertion);
    if (!ends) {
      spend(STEPS_PER_PASS);
      ends = new Uint8Array(subject.text.length + 1);
      subject.matches.set(assertion, ends);
      this.#scan(assertion, subject, ends);
    }
    return (ends[at] === 1) !== assertion.isNegated;
  }

  #automaton(term: Term, isBackward: boolean): Automaton {
    const end = this.#state({});
    return { start: this.#compile(isBackward ? reversed(term) : term, end), end, isBackward };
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
      case "lookaround":
        return this.#state({
          assertion: { ...this.#automaton(term.term, term.isAhead), isNegated: term.isNegated },
          next,
        });
      case "choice":
        return term.options
          .map((terms) =>
            terms.length === 0
              ? this.#state({ next })
              : terms.reduceRight((after, part) => this.#compile(part, after), next),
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

/** A lookaround inside the term stays as it is, since it has a pass of its own. */
function reversed(term: Term): Term {
  if (term.kind === "repeat") return { ...term, term: reversed(term.term) };
  if (term.kind !== "choice") return term;
  return { ...term, options: term.options.map((terms) => terms.map(reversed).reverse()) };
}

/** -1 at the start of the text. */
function codePointBefore(text: string, at: number): number {
  const pair = text.codePointAt(at - 2) ?? 0;
  return pair > 0xffff ? pair : (text.codePointAt(at - 1) ?? -1);
}

function holds(assertion: Assertion, text: string, at: number): boolean {
  if (assertion === "^") return at === 0;
  if (assertion === "$") return at === text.length;
  const isBoundary = /\w/.test(text.charAt(at - 1)) !== /\w/.test(text.charAt(at));
  return isBoundary === (assertion === "\\b");
}
