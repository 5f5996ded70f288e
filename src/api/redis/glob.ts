import { fail } from "./arguments.ts";

// Redis' patterns for keys: `*`, `?`, `[a-c]`, `[^a]` and `\` before a special character. They match bytes.

/** The most bytes of a pattern after its literal prefix. Matching takes at most this many steps for each byte of a key. */
const WILD_BYTES_MAX = 256;

/** Tests one byte. Null is `*`. */
type Token = ((char: string) => boolean) | null;

export interface Glob {
  /** The bytes with which each match begins. */
  readonly prefix: string;
  matches(binary: string): boolean;
}

export function globOf(pattern: string): Glob {
  let [prefix, at] = ["", 0];
  for (; at < pattern.length && !"*?[".includes(pattern.charAt(at)); at++)
    prefix += pattern.charAt(pattern[at] === "\\" && at + 1 < pattern.length ? ++at : at);
  if (pattern.length - at > WILD_BYTES_MAX)
    fail(`a pattern has at most ${WILD_BYTES_MAX} bytes from its first wildcard on`);
  const parts = pattern.slice(at).match(/\[\^?(?:\\.|[^\]]-.|[^\]])*\]?|\\.|./gs) ?? [];
  const tokens = parts.map(tokenOf);
  return { prefix, matches: (binary) => binary.startsWith(prefix) && matchesFrom(binary, prefix.length, tokens) };
}

function tokenOf(part: string): Token {
  if (part === "*") return null;
  if (part === "?") return () => true;
  if (!part.startsWith("[")) return (char) => char === part.at(-1);
  const isNegated = part.startsWith("[^");
  const items = part.slice(isNegated ? 2 : 1).match(/\\.|[^\]]-.|[^\]]/gs) ?? [];
  const ranges = items.map((item) => [item.charAt(item.length === 2 ? 1 : 0), item.slice(-1)].sort());
  return (char) => ranges.some(([low = "", high = ""]) => low <= char && char <= high) !== isNegated;
}

/** After a mismatch, only the last `*` takes one more byte, so no pattern needs exponential time. */
function matchesFrom(binary: string, start: number, tokens: readonly Token[]): boolean {
  let [at, next, afterStar, starEnd] = [start, 0, -1, 0];
  while (at < binary.length) {
    const token = tokens[next];
    if (token === null) [afterStar, starEnd] = [++next, at];
    else if (token?.(binary.charAt(at))) [at, next] = [at + 1, next + 1];
    else if (afterStar < 0) return false;
    else [at, next] = [++starEnd, afterStar];
  }
  return tokens.slice(next).every((token) => token === null);
}
