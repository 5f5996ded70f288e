import { endsByDots } from "./legacy/dot-expiry.ts";
import type { Row } from "./row.ts";

// When the values of a record expire.

export {
  type DotLife as Life,
  endsByDots as endsOf,
  lifeByDots as lifeOf,
  valuesByDots as valuesOf,
} from "./legacy/dot-expiry.ts";

/** The next time at which something in the row expires, or null if nothing does. */
export function firstEndOf(row: Row): number | null {
  return endsByDots(row)[0] ?? null;
}
