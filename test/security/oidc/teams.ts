import type { Grant } from "../../../src/security/auth/key-rules.ts";

/** Members write their team's records, and anybody may change who is a member. */
export function teamRules(bucketPrefix: string, teams = "team/"): Grant[] {
  return [
    { verb: "write", bucketPrefix, keyPattern: `${teams}{sub in members/}/` },
    { verb: "write", bucketPrefix, keyPattern: "members/" },
  ];
}

export const adding = (...elements: unknown[]) => ({ ops: [{ op: "add", elements }] });
export const removing = (...elements: unknown[]) => ({ ops: [{ op: "remove", elements }] });
