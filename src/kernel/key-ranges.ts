// Sorted key ranges: the keys of one bucket that a caller's access rules cover.

/** One key, or all keys that begin with a text. */
export interface RuleRange {
  readonly prefix: string;
  readonly isExact: boolean;
}

/** Sorted as keys are, and without overlaps. Null: the whole bucket. */
export type RuleRanges = readonly RuleRange[] | null;

export function isIn({ prefix, isExact }: RuleRange, key: string): boolean {
  return isExact ? key === prefix : key.startsWith(prefix);
}

/** The part of the ranges whose keys begin with the prefix. Null if they cover all such keys. */
export function under(ranges: RuleRanges, prefix: string): RuleRanges {
  if (ranges === null || ranges.some((range) => !range.isExact && prefix.startsWith(range.prefix))) return null;
  return prefix === "" ? ranges : ranges.filter((range) => range.prefix.startsWith(prefix));
}

export function areSame(a: RuleRanges, b: RuleRanges): boolean {
  if (a === b || a === null || b === null) return a === b;
  return (
    a.length === b.length && a.every((range, at) => range.prefix === b[at]?.prefix && range.isExact === b[at].isExact)
  );
}
