import type { RuleRange } from "../../kernel/key-ranges.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { Principal } from "./principal.ts";

/** Measured: what a stream and its connection take besides token and rules. */
const STREAM_BYTES = 32_000;
/** A token is kept as the request's header, and as the key of its holder. */
const TOKEN_COPIES = 2;
/** Measured: what a rule takes in a stream's scope and in the index of followers. */
const FOLLOWED_RULE_BYTES = 56;

/** What a range takes besides its characters, if another node has sent it. */
const SENT_RULE_BYTES = 80;

/** One long-lived call's share of the budget. */
export interface StreamReservation {
  /** Accounts for the call's new rights. Returns false, and changes nothing, if they don't fit into the budget. */
  change(caller: Principal): boolean;
  leave(): void;
}

/** Bounds the memory of the long-lived calls of users and of other callers with rules on keys. Counting the calls wouldn't be enough: a
 *  caller may have one rule or 12,800. */
export class StreamBudget {
  readonly bytesMax: number;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  fits(bytes: number): boolean {
    return bytes === 0 || this.#bytes + bytes <= this.bytesMax;
  }

  /** Counts bytes until the returned function is called, once. */
  add(bytes: number): () => void {
    this.#bytes += bytes;
    return () => {
      this.#bytes -= bytes;
    };
  }

  /** Throws 503 if another call of this caller doesn't fit into the budget. */
  mustFit(caller: Principal, tokenChars: number): void {
    if (!this.fits(bytesOf(caller, tokenChars)))
      throw new ProblemError(
        "too-many-streams",
        `this node has no memory left for a stream of a caller with ${caller.ruleCount} rules on keys: use another node, or give this one more memory`,
      );
  }

  /** Throws as `mustFit` does. */
  take(caller: Principal, tokenChars: number): StreamReservation {
    this.mustFit(caller, tokenChars);
    let reservedBytes = 0;
    const resize = (bytes: number): boolean => {
      if (bytes > reservedBytes && !this.fits(bytes - reservedBytes)) return false;
      this.#bytes += bytes - reservedBytes;
      reservedBytes = bytes;
      return true;
    };
    resize(bytesOf(caller, tokenChars));
    // A call whose rights change still follows the ranges of its initial rights.
    const first = reservedBytes;
    return { change: (now) => resize(isCounted(now) ? first + now.bytes : first), leave: () => void resize(0) };
  }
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

function bytesOf(caller: Principal, tokenChars: number): number {
  if (!isCounted(caller)) return 0;
  return STREAM_BYTES + TOKEN_COPIES * tokenChars + caller.bytes + FOLLOWED_RULE_BYTES * caller.ruleCount;
}
