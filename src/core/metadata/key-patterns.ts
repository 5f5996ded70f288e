// The syntax of key patterns in roles, such as `cart/{sub}/`.

export const PATTERN_CHARS_MAX = 128;
/** The verbs that a rule on keys may have. */
export const KEY_VERBS: readonly string[] = ["read", "write", "resolve"];

/** A claim fills a whole segment. Its name may have slashes, because some issuers name claims by URLs. */
const CLAIM = /(?<=^|\/)\{([^{}\s]+(?: in [^{}\s]+\/)?)\}(?=\/|$)/;

/** The segment `{sub in members/}` stands for each name N whose set `members/N` has the claim as an element. */
export interface SetSegment {
  readonly claim: string;
  /** The key prefix of the sets. It ends in a slash. */
  readonly prefix: string;
}

/** Returns null for a plain claim. @param name the text between the braces */
export function setSegmentOf(name: string): SetSegment | null {
  const [claim, prefix] = name.split(" in ");
  return claim === undefined || prefix === undefined ? null : { claim, prefix };
}

export function setSegmentsOf(pattern: string): SetSegment[] {
  return claimsOfPattern(pattern).flatMap((name) => setSegmentOf(name) ?? []);
}

/** Splits a pattern into literal text (at even indexes) and claim names (at odd indexes). */
export function partsOfPattern(pattern: string): string[] {
  return pattern.split(CLAIM);
}

export function claimsOfPattern(pattern: string): string[] {
  return partsOfPattern(pattern).filter((_, at) => at % 2 === 1);
}

export function isPattern(pattern: string): boolean {
  return partsOfPattern(pattern).every((part, at) => at % 2 === 1 || !/[{}]/.test(part));
}
