import { fail } from "./arguments.ts";

// Redis' patterns for keys: `*`, `?`, `[a-c]`, `[^a]` and `\` before a special character. They match bytes.

/** Enough for the longest key with all its bytes escaped. */
const PATTERN_BYTES_MAX = 4_096;
/** The most bytes of a pattern after its literal prefix. Matching takes at most this many steps for each byte of a key. */
export const WILD_BYTES_MAX = 256;

export interface Glob {
  /** The bytes with which each match begins. */
  readonly prefix: string;
  /** The number of bytes after the prefix. */
  readonly wildBytes: number;
  matches(binary: string): boolean;
}

export function globOf(pattern: string): Glob {
  if (pattern.length > PATTERN_BYTES_MAX) fail(`a pattern has at most ${PATTERN_BYTES_MAX} bytes`);
  const [literal = ""] = /^(?:\\.|[^*?[])*/s.exec(pattern) ?? [];
  const [prefix, wild] = [literal.replaceAll(/\\(.)/gs, "$1"), pattern.slice(literal.length)];
  if (wild.length > WILD_BYTES_MAX) fail(`a pattern has at most ${WILD_BYTES_MAX} bytes from its first wildcard on`);
  const tokens = wild.match(/\[\^?(?:\\.|[^\]]-.|[^\]])*\]?|\\.|./gs) ?? [];
  const [first, ...afterStars] = tokens.map(sourceOf).join("").split("*");
  const last = afterStars.pop();
  // A part between two stars takes its first match. A lookahead never backtracks, so no pattern needs exponential time.
  const middle = afterStars.map((part, at) => `(?=(.*?${part}))\\${at + 1}`).join("");
  const rest = new RegExp(`^${first}${middle}${last === undefined ? "" : `.*${last}`}$`, "s");
  // In Redis, the empty string matches `*` but not `**`.
  const matches = (binary: string): boolean =>
    binary === "" ? /^\*?$/.test(pattern) : binary.startsWith(prefix) && rest.test(binary.slice(prefix.length));
  return { prefix, wildBytes: wild.length, matches };
}

/** The regular expression for one byte. A star stays as it is. */
function sourceOf(token: string): string {
  if (token === "*" || token === "?") return token.replace("?", ".");
  if (!token.startsWith("[")) return escaped(token.slice(-1));
  const negation = token.startsWith("[^") ? "^" : "";
  const items = token.slice(1 + negation.length).match(/\\.|[^\]]-.|[^\]]/gs) ?? [];
  const ranges = items.map((item) => [item.charAt(item.length === 2 ? 1 : 0), item.slice(-1)].sort());
  return `[${negation}${ranges.map((ends) => ends.map(escaped).join("-")).join("")}]`;
}

function escaped(byte: string): string {
  return `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
}
