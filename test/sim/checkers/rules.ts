import type { Grant } from "../../../src/security/auth/key-rules.ts";
import { PROMISED } from "../customer.ts";

// A naive judge of rules on keys. Each set of rules is written twice: as grants for the cluster, and as a plain function for the judge.

export interface Person {
  readonly name: string;
  readonly groups: readonly string[];
}

export interface RuleSet {
  readonly grants: readonly Grant[];
  /** What a person may do with the key that has these segments. */
  right(person: Person, segments: readonly string[]): "write" | "read" | null;
}

const rule = (verb: Grant["verb"], keyPattern: string): Grant => ({ verb, bucketPrefix: PROMISED, keyPattern });

const isOwnFile = ({ name }: Person, [kind, owner, file]: readonly string[]): boolean =>
  kind === "files" && owner === name && file !== undefined;
const isOwnCard = ({ name }: Person, [kind, owner, more]: readonly string[]): boolean =>
  kind === "card" && owner === name && more === undefined;
const isOfTeam = ({ groups }: Person, [kind, team = "", file]: readonly string[]): boolean =>
  kind === "team" && groups.includes(team) && file !== undefined;

export const RULE_SETS: readonly RuleSet[] = [
  {
    grants: [rule("write", "files/{sub}/"), rule("write", "card/{sub}"), rule("read", "team/{groups}/")],
    right: (...asked) => (isOwnFile(...asked) || isOwnCard(...asked) ? "write" : isOfTeam(...asked) ? "read" : null),
  },
  {
    grants: [rule("write", "files/{sub}/"), rule("write", "team/{groups}/")],
    right: (...asked) => (isOwnFile(...asked) || isOfTeam(...asked) ? "write" : null),
  },
  {
    grants: [rule("read", "files/"), rule("write", "card/{sub}")],
    right: (person, key) => (isOwnCard(person, key) ? "write" : key[0] === "files" && key.length > 1 ? "read" : null),
  },
];

export function mayDo(rules: RuleSet, person: Person, verb: "read" | "write", key: string): boolean {
  const right = rules.right(person, key.split("/"));
  return right === "write" || right === verb;
}
