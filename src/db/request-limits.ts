import type { MemorySizes } from "../kernel/memory-sizes.ts";
import type { Limits } from "../runtime/config/types.ts";

// How much memory requests may take, and what their parts weigh. A weight is an estimate of bytes on the JavaScript heap.
//
// The size of a body says little about its cost: the 3 bytes of `{},` become 64, and the 6 bytes of a set's element become
// 600 while they are written. So a request is charged for each part before that part is built.
//
// src/kernel/memory-sizes.ts derives the budgets from the node's memory.

const MIB = 2 ** 20;

/** Measured with Node 26 on x64, as the growth of the live heap, and rounded up. test/db/json-scanner.test.ts compares the
 *  weights of JSON with the heap, and test/e2e/costliest-input/http.test.ts sends the heaviest requests that are accepted. */
export const WEIGHTS = {
  /** A value's place in its list or object. Small integers, booleans and null need nothing else. */
  slot: 8,
  /** A number that is not a small integer. */
  fraction: 16,
  /** An exponent, in addition: `1e20` has 21 digits once it is serialized again. */
  exponent: 48,
  /** A string, without its characters. */
  string: 24,
  container: 56,
  /** A member that needs a new hidden class, or an entry in a dictionary. */
  newMember: 136,
  /** A member whose name is a number: V8 allocates 35 slots for `{"34":0}`. */
  indexMember: 304,
  /** No byte of JSON weighs more. */
  anyByte: 72,
  /** The copy of a list that validation makes. V8 gives a growing list 17 slots at once. */
  copiedList: 200,

  /** An operation: its plan, its value in the row and in the log entry, and its part of the response. */
  op: 1_200,
  /** The same for an element of a set. */
  element: 640,
  /** A character of a path. Each value below the path is encoded with the whole path. */
  pathChar: 4,
  /** A member of a merge patch, which is copied when it is merged. */
  patchMember: 256,
  /** An entry in a list of an offline edit, such as the name of a value that the edit replaces. */
  editEntry: 256,
  /** A character of a value in the response to a batch, which is copied while the response is put together. */
  responseChar: 4,
  /** A log entry that a restore offers, while it is still encoded. */
  offeredEntry: 256,
} as const;

/** The default of `limits.body_bytes`. A larger setting raises the budgets, whatever the node's memory. */
const USUAL_BODY_BYTES = 16 * MIB;
export const WEIGHT_PER_BODY_BYTE = 8;

type BodyLimit = Pick<Limits, "bodyBytes">;

function weightForBodies({ bodyBytes }: BodyLimit): number {
  return bodyBytes > USUAL_BODY_BYTES ? WEIGHT_PER_BODY_BYTE * bodyBytes : 0;
}

/** The most that one request may weigh. It grows with the heap, so that a node refuses no request for which it has
 *  the memory. */
export function requestWeightMax(limits: BodyLimit, sizes: MemorySizes): number {
  return Math.max(sizes.requestWeight, weightForBodies(limits));
}

/** The most that a line of an import may weigh. The user can't split a line, so a node with enough memory must accept each
 *  record of an export. */
export function lineWeightMax(limits: BodyLimit, sizes: MemorySizes): number {
  return Math.max(sizes.lineWeight, weightForBodies(limits));
}

/** The least size of the node's account in which the heaviest request fits beside its body. */
export function accountBytesMin(limits: BodyLimit): number {
  return 1.5 * weightForBodies(limits);
}
