// The table of conflict policies, in one place so that all lists of them agree.

/** All policies. The API, the CLI, the control plane and tests take their lists from here; resolution-rules.ts says how each one chooses.
 *  `shows` is a short description of the value that a read returns. A new policy needs a new feature (`levelNeeded`). */
export const POLICIES = {
  lww: { shows: "the latest value" },
  siblings: { shows: "all values, until a user decides" },
  fww: { shows: "the first value" },
  max: { shows: "the greatest value" },
  min: { shows: "the smallest value" },
  longest: { shows: "the longest value" },
  union: { shows: "the elements of all values" },
  "json-merge": { shows: "JSON that is merged field by field (values written from now on)" },
  "region-order": { shows: "the value of the first region that has one" },
} as const;

export type PolicyName = keyof typeof POLICIES;

export const POLICY_NAMES: readonly PolicyName[] = Object.keys(POLICIES) as PolicyName[];
