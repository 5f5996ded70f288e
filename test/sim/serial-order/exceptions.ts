import { withoutTtl } from "./clients.ts";
import type { Trial } from "./trials.ts";

// The concurrent operations that may end otherwise than all their serial orders do.

/** A trial whose concurrent result differs from that of the serial orders. */
interface Difference extends Trial {
  readonly result: string;
  readonly expected: string;
  readonly serialRefusals: readonly string[];
  /** If an operation has a condition: the concurrent result of the unconditional operations that the trial amounts to
   *  when each condition is checked against the starting record. */
  readonly unconditionalResult: string | undefined;
}

export interface Exception {
  readonly name: string;
  readonly reason: string;
  /** A pair that needs the exception. It is tried in every run, so that an obsolete exception fails the test. */
  readonly example: string;
  excuses(difference: Difference): boolean;
}

export const EXCEPTIONS_MAX = 5;

const WRONG_TYPE = /wrong-type|WRONGTYPE|unsupported-type|not an integer|invalid file reference/;

export const EXCEPTIONS: readonly Exception[] = [
  {
    name: "conditions",
    reason:
      "Each node checks a condition against its own data, so it can hold at both nodes, or at neither. The operations " +
      "whose conditions hold must then merge as they do without conditions.",
    example: "absent register: SET K a ‖ SET K c NX",
    excuses: ({ result, unconditionalResult }) => result === unconditionalResult,
  },
  {
    name: "two types",
    reason:
      "One node refuses an operation after a write has changed the record's type. A node that lacks that write has " +
      "confirmed the operation, so both are kept.",
    example: "counter: increment 1 ‖ SET K 100",
    excuses: ({ serialRefusals, result, expected }) =>
      withoutTtl(result) !== withoutTtl(expected) &&
      serialRefusals.some((refusal) => WRONG_TYPE.test(refusal) && !refusal.includes("bounds")),
  },
  {
    name: "the TTLs of concurrent creations",
    reason:
      "Each creation keeps its own TTL. A node can't tell a concurrent creation from a recreation after a delete or " +
      "an expiry, which must not inherit a TTL. Where the two values differ, a read reports the TTL of the serial " +
      "orders, so this test doesn't see that the other creation's values stay longer.",
    example: "absent register: SET K b KEEPTTL ‖ SETEX K 7200 b",
    excuses: ({ start, result, expected }) => start.writes.length === 0 && withoutTtl(result) === withoutTtl(expected),
  },
  {
    name: "the removal of a member of a JSON value",
    reason:
      "A patch stores the whole new value, which stays beside a concurrent delete or overwrite. In order, a patch that " +
      "only removes members would leave nothing behind. Readers could know that only if every delete and overwrite " +
      "left a tombstone.",
    example: 'register: PATCH {"name":null} ‖ DELETE',
    excuses: ({ start, operations, result }) =>
      start.kind === "register" &&
      operations.some(({ name }) => name.startsWith('PATCH {"name":null}')) &&
      operations.some(({ name }) => !name.startsWith("PATCH")) &&
      /^"?\{\}"?$/.test(withoutTtl(result)),
  },
];
