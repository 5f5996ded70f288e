import { InputError } from "../../kernel/assert.ts";

// The errors of Raft requests. They distinguish a definite failure from an unknown outcome, because only the first is always safe to retry.

/** The request had no effect, and never will. `slug` says why:
 *  - `no-room`, `no-leader`, `leader-leaves`, `change-under-way`, `too-much-uncommitted`, `too-many-in-flight`, `too-many-reads`:
 *    the same request may succeed later.
 *  - `too-large`, `bad-group-change`, `not-a-member`, `raft-not-running` (not bootstrapped, aside, damaged, failed, stopped),
 *    `raft-running`: the same request will fail again. */
export class RaftRefusal extends InputError {
  override name = "RaftRefusal";
  /** Null: waiting doesn't help. */
  readonly retryAfterMs: number | null;

  constructor(slug: string, message: string, retryAfterMs: number | null) {
    super(slug, message);
    this.retryAfterMs = retryAfterMs;
  }
}

/** The request was submitted, and its outcome is unknown: it may have been applied, may still be, or never will be. Read the state
 *  before you retry, unless the request is idempotent. */
export class OutcomeUnknown extends Error {
  override name = "OutcomeUnknown";
}

const TRANSIENT_SLUGS = new Set([
  "no-leader",
  "leader-leaves",
  "change-under-way",
  "too-much-uncommitted",
  "too-many-reads",
]);

/** Turns a refusal of the core into a RaftRefusal. Rethrows other errors.
 *  @param retryAfterMs when another try is worthwhile */
export function refusalOf(error: unknown, retryAfterMs: number): RaftRefusal {
  if (!(error instanceof InputError)) throw error;
  return new RaftRefusal(error.slug, error.message, TRANSIENT_SLUGS.has(error.slug) ? retryAfterMs : null);
}
