// A histogram with fixed buckets, which estimates quantiles in constant memory.

/** Bounds for times in seconds. They are closer together below 10 ms, where most response times are. */
export const SECONDS: readonly number[] = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1, 5];

/** Counts values by their size. */
export class Histogram {
  readonly bounds: readonly number[];
  /** The number of values at or below each bound and above the one before it. The last number counts those above all bounds. */
  readonly counts: number[];
  sum = 0;

  constructor(bounds: readonly number[] = SECONDS) {
    this.bounds = bounds;
    this.counts = new Array<number>(bounds.length + 1).fill(0);
  }

  note(value: number): void {
    this.sum += value;
    let i = 0;
    while (i < this.bounds.length && value > (this.bounds[i] as number)) i++;
    this.counts[i] = (this.counts[i] as number) + 1;
  }
}

/** Estimates the value that `share` of the counted values don't exceed, as Prometheus does: values are spread evenly between two bounds.
 *  Null if nothing was counted. */
export function quantileOf(bounds: readonly number[], counts: readonly number[], share: number): number | null {
  const wanted = share * counts.reduce((sum, n) => sum + n, 0);
  if (wanted === 0) return null;
  let below = 0;
  for (const [i, upper] of bounds.entries()) {
    const n = counts[i] ?? 0;
    const lower = bounds[i - 1] ?? 0;
    if (below + n >= wanted) return lower + ((upper - lower) * (wanted - below)) / n;
    below += n;
  }
  return bounds.at(-1) ?? null;
}
