import type { RuleRange } from "../../kernel/key-ranges.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { MemoryClaim } from "../../runtime/env/memory-account.ts";
import type { Principal } from "./principal.ts";

// What the long-lived calls of users and of other callers with rules on keys count in the node's account. Counting the calls wouldn't be
// enough: a caller may have one rule or 12,800.

/** Measured: what a stream and its connection take besides its source, its token and its rules. */
export const STREAM_BYTES = 19_000;
/** The same for an editor's connection. */
export const EDITOR_BYTES = 28_000;
/** What the checks of a call's rights take besides token and rules. */
export const GUARD_BYTES = 4_000;
/** A token is kept as the request's header, and as the key of its holder. */
const TOKEN_COPIES = 2;
/** Measured: what a rule takes in a stream's scope and in the index of followers. */
const FOLLOWED_RULE_BYTES = 56;

/** What a range takes besides its characters, if another node has sent it. */
const SENT_RULE_BYTES = 80;

interface StreamClaims {
  /** Null if the bytes don't fit. */
  tryClaim(bytes: number): MemoryClaim | null;
}

/** What one long-lived call counts for its caller. */
export interface StreamReservation {
  /** Accounts for the call's new rights. Returns false, and changes nothing, if they don't fit. */
  change(caller: Principal): boolean;
  leave(): void;
}

/** Throws 503 if another call of this caller doesn't fit. */
export function mustFitCaller(claims: StreamClaims, caller: Principal, tokenChars: number, streamBytes: number): void {
  reserveForCaller(claims, caller, tokenChars, streamBytes).leave();
}

/** Throws as `mustFitCaller` does.
 *  @param streamBytes the stream's own cost, unless that is counted elsewhere */
export function reserveForCaller(
  claims: StreamClaims,
  caller: Principal,
  tokenChars: number,
  streamBytes = 0,
): StreamReservation {
  const rights = caller.bytes + FOLLOWED_RULE_BYTES * caller.ruleCount;
  // A call whose rights change still follows the ranges of its initial rights.
  const first = isCounted(caller) ? streamBytes + GUARD_BYTES + TOKEN_COPIES * tokenChars + rights : 0;
  const claim = claims.tryClaim(first);
  if (!claim)
    throw new ProblemError(
      "too-many-streams",
      `this node has no memory left for a stream of a caller with ${caller.ruleCount} rules on keys: use another node, or give this one more memory`,
    );
  return { change: (now) => claim.tryResize(isCounted(now) ? first + now.bytes : first), leave: () => claim.release() };
}

/** What a reader's rules take at the holder of one shard.
 *  @param isSent whether the reader is at another node, so that the holder has a copy of its ranges */
export function bytesAtHolder(ranges: readonly RuleRange[] | undefined, isSent: boolean): number {
  const bytesOfOne = ({ prefix }: RuleRange): number =>
    FOLLOWED_RULE_BYTES + (isSent ? SENT_RULE_BYTES + prefix.length : 0);
  return (ranges ?? []).reduce((sum, range) => sum + bytesOfOne(range), 0);
}

/** The length of a token; 0 for a certificate, or if there is no credential. */
export function charsOf(credential: unknown): number {
  return typeof credential === "string" ? credential.length : 0;
}

function isCounted({ isPerson, hasKeyRules }: Principal): boolean {
  return isPerson || hasKeyRules;
}
