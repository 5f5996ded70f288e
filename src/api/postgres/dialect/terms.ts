import { InputError } from "../../../kernel/assert.ts";
import type { Rewriter } from "./rewriter.ts";
import { type ConstraintStrength, commonKind, type Kind, type ParamConstraints, type Typed } from "./type-inference.ts";

/** A parameter or string literal whose type is still open: as in Postgres, its context decides. */
export type Leaf = { readonly param: number } | { readonly text: number };

/** A part of an expression, from one token up to another. */
export interface Term extends Typed {
  readonly from: number;
  readonly to: number;
  /** Null if the type is known only at run time, or while the types of its leaves are open. */
  readonly kind: Kind | null;
  readonly open: readonly Leaf[];
  /** The column's name, if the term is nothing but a column. */
  readonly column: string | null;
  /** The name of the result's column if the statement gives none. */
  readonly called: string;
  /** The token index of the arrow in `x ->> 'name'`. */
  readonly arrow?: number;
}

export function term(from: number, to: number, kind: Kind | null, more: Partial<Term> = {}): Term {
  return { from, to, kind, open: [], column: null, called: "?column?", ...more };
}

const NUMBER = /^\s*[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?\s*$/;
const YES = /^\s*(?:t|true|y|yes|on|1)\s*$/i;
const NO = /^\s*(?:f|false|n|no|off|0)\s*$/i;

/** Parses a word for true or false; null for any other text. */
export function booleanFrom(text: string): boolean | null {
  return YES.test(text) ? true : NO.test(text) ? false : null;
}

export function isNumeral(text: string): boolean {
  return NUMBER.test(text);
}

/** Gives open leaves the type that their context needs. False if a string literal can't have that type. */
export function assignKind(
  draft: Rewriter,
  constraints: ParamConstraints,
  leaves: readonly Leaf[],
  kind: Kind,
  strength: ConstraintStrength,
): boolean {
  let fits = true;
  for (const leaf of leaves) {
    if ("param" in leaf) {
      constraints.requireKind(leaf.param, kind, strength);
      continue;
    }
    const text = draft.tokens[leaf.text]?.value ?? "";
    if (kind === "text" || kind === "json") continue;
    const parsed = kind === "boolean" ? booleanFrom(text) : null;
    if (parsed !== null) draft.put(leaf.text, leaf.text + 1, parsed ? "1" : "0");
    else if (kind !== "boolean" && isNumeral(text)) draft.put(leaf.text, leaf.text + 1, text.trim());
    else fits = false;
  }
  return fits;
}

/** Gives terms their common type, also to their open leaves. Returns that type; null if there is none. */
export function relate(draft: Rewriter, constraints: ParamConstraints, terms: readonly Term[]): Term["kind"] {
  const known = terms.filter(({ kind }) => kind !== null);
  const sent = openIn(terms).flatMap((leaf) => ("param" in leaf && constraints.sent(leaf.param)) || []);
  const knownKind = commonKind(known.flatMap((operand) => operand.kind ?? []));
  // A parameter such as 1.5 makes the common type real, even beside an integer.
  const kind =
    knownKind === "integer" || known.length === 0
      ? commonKind([...(knownKind ? [knownKind] : []), ...sent])
      : knownKind;
  if (kind === null) return null;
  const strength = known.every(({ column }) => column !== null) ? "column" : "value";
  const fits = terms.map(({ open }) => assignKind(draft, constraints, open, kind, strength));
  return fits.every(Boolean) ? kind : null;
}

export const openIn = (terms: readonly Term[]): readonly Leaf[] => terms.flatMap(({ open }) => open);

/** The error for something that Postgres has, and that can't be expressed here. */
export function refused(what: string, instead: string): InputError {
  return new InputError("not-here", `${what} isn't supported: the SQL here is SQLite's. ${instead}`);
}
