import type { Sizes } from "../catalog.ts";

/** How much of everything is measured. */
export type Size = Sizes<"swim">;

export function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}
