// Remembers when writes were first sent. A retry says its age, so that a node behind a cut spares what was written there since.

import { evictOldest } from "./eviction.ts";

// The keys of a program that are remembered. With an older one, a retry passes for a first attempt.
const KEYS_MAX = 10_000;
// After this time, nodes take a key for a new one.
const KEY_LIFE_MS = 24 * 3_600_000;

/** Shared by all attempts of one write. */
export interface Attempts {
  /** When the first attempt that may have counted was sent (wall ms). */
  firstMs?: number;
}

// For all clients of a program, since it may repeat a request with another one.
const byKey = new Map<string, Attempts>();

/** The attempts of a write whose `Idempotency-Key` the program has chosen. */
export function attemptsOf(key: string, path: string): Attempts {
  const id = `${path.split("?")[0]} ${key}`;
  const known = byKey.get(id);
  const attempts = known && !(Date.now() - (known.firstMs ?? Number.NaN) > KEY_LIFE_MS) ? known : {};
  byKey.delete(id);
  evictOldest(byKey.set(id, attempts), KEYS_MAX);
  return attempts;
}

/** Notes an attempt that may have counted. */
export function noteAttempt(attempts: Attempts | undefined, sentMs: number): void {
  if (attempts) attempts.firstMs ??= sentMs;
}

/** Adds the age of a retry to the value of its `Prefer` header. */
export function withRetryAge(prefer: string | undefined, { firstMs }: Attempts = {}): string | undefined {
  if (firstMs === undefined) return prefer;
  return `${prefer ? `${prefer},` : ""}retry-age-ms=${Math.max(0, Date.now() - firstMs)}`;
}
