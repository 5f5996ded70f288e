// Compares what a regular expression means to Zod and to a node. A node always matches with the flag `u`, and so reads an emoji as one
// character. Without that flag, JavaScript reads it as two surrogates: `/^..$/` matches "😀" in the client, but not at a node.

/** The texts on which Zod and a node certainly agree: all, those without surrogates, or none. */
type Agreement = "all" | "plain" | "none";

/** With the flag `u`, this finds a character beyond U+FFFF, or a lone surrogate. */
export const SURROGATES = "[^\\u0000-\\uD7FF\\uE000-\\uFFFF]";

/** A class, an escape or a character, with its quantifier. */
const TOKEN = /(\[(?:\\.|[^\\\]])*\]|\\u\{|\\u\w{4}|\\.|\(\?<?[=!]|.)([*+?]|\{\d+,?\d*\})?\??/gs;
/** These mean something else with the flag `u`. */
const OTHER_MEANING = /\\[pPk]|\\u\{|\\u[dD][89a-fA-F]|[\uD800-\uDFFF]/;
/** These can hold between the two surrogates of a character, or turn a wider match into a narrower one. */
const ASSERTION = /^(?:\\B|\(\?)/;
/** A class with such a limit may contain the surrogates without the characters that they form, as `[ -\uFFFF]` does. */
const HIGH_LIMIT = /\\u|[\u0080-\uFFFF]/;

interface Token {
  readonly atom: string;
  readonly quantifier: string;
}

export function agreementOn({ source, flags }: RegExp): Agreement {
  if (flags.includes("u")) return "all";
  if (flags.includes("v") || OTHER_MEANING.test(source.replaceAll("\\\\", "-"))) return "none";
  const tokens = [...source.matchAll(TOKEN)].map(([, atom = "", quantifier = ""]) => ({ atom, quantifier }));
  return tokens.every((token, at) => keepsPairs(token, tokens[at + 1])) ? "all" : "plain";
}

/** True if a match never depends on this token taking only one surrogate of a pair. */
function keepsPairs({ atom, quantifier }: Token, next: Token | undefined): boolean {
  if (ASSERTION.test(atom)) return false;
  if (!isWide(atom)) return true;
  if (HIGH_LIMIT.test(atom)) return false;
  if (quantifier === "*" || quantifier === "{0,}") return true;
  // In `.+.+`, each token would take one surrogate.
  return quantifier === "+" && (!next || (!next.quantifier && !isWide(next.atom) && !/^[()|]/.test(next.atom)));
}

/** True if the atom may match a surrogate, or a character beyond U+FFFF. */
function isWide(atom: string): boolean {
  return /^(?:\.|\\[DSW]|\[\^)/.test(atom) || (atom.startsWith("[") && new RegExp(atom).test("\uD800"));
}
