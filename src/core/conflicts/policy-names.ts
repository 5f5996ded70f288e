// The table of conflict policies, in one place so that all lists of them agree.

/** All policies. The API, the CLI, the control plane and tests take their lists from here; resolution-rules.ts says how each one chooses.
 *  - `shows`: a short description of the value that a read returns.
 *  - `feature`: what all nodes need to read this policy (kernel/features.ts). A new policy needs a new feature. */
export const POLICIES = {
  lww: { shows: "the latest value", feature: "basics" },
  siblings: { shows: "all values, until a user decides", feature: "basics" },
  fww: { shows: "the first value", feature: "basics" },
  max: { shows: "the greatest value", feature: "basics" },
  min: { shows: "the smallest value", feature: "basics" },
  longest: { shows: "the longest value", feature: "basics" },
  union: { shows: "the elements of all values", feature: "basics" },
  "json-merge": { shows: "JSON that is merged field by field (values written from now on)", feature: "basics" },
  "region-order": { shows: "the value of the first region that has one", feature: "basics" },
} as const;

export type PolicyName = keyof typeof POLICIES;

export const POLICY_NAMES: readonly PolicyName[] = Object.keys(POLICIES) as PolicyName[];
