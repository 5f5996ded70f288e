// Remembers when writes were first sent. A retry reports its age, so that a node behind a network partition keeps what was written
// there since.

import { evictOldest } from "./eviction.ts";

// How many caller-chosen idempotency keys are remembered. A retry with an older key looks like a first attempt.
export const KEYS_MAX = 10_000;
// After this time, nodes treat an idempotency key as new.
const KEY_TTL_MS = 24 * 3_600_000;

/** Shared by all attempts of one write. */
export interface Attempts {
  /** When the first attempt that may have been applied was sent (wall ms). */
  firstMs?: number;
}

// Shared by all clients in a program, because the program may retry a request with another client.
const byKey = new Map<string, Attempts>();

/** The attempts of a write whose `Idempotency-Key` the program has chosen. */
export function attemptsOf(key: string, path: string): Attempts {
  const id = `${path.split("?")[0]} ${key}`;
  const known = byKey.get(id);
  const attempts = known && !(Date.now() - (known.firstMs ?? Number.NaN) > KEY_TTL_MS) ? known : {};
  byKey.delete(id);
  evictOldest(byKey.set(id, attempts), KEYS_MAX);
  return attempts;
}

/** Records an attempt that may have been applied. */
export function noteAttempt(attempts: Attempts | undefined, sentMs: number): void {
  if (attempts) attempts.firstMs ??= sentMs;
}

/** Adds the age of a retry to the value of its `Prefer` header. */
export function withRetryAge(prefer: string | undefined, { firstMs }: Attempts = {}): string | undefined {
  if (firstMs === undefined) return prefer;
  return `${prefer ? `${prefer},` : ""}retry-age-ms=${Math.max(0, Date.now() - firstMs)}`;
}
