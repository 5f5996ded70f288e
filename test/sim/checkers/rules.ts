import type { Grant } from "../../../src/security/auth/key-rules.ts";
import { PROMISED } from "../customer.ts";

// A naive judge of rules on keys. Each set of rules is written twice: as grants for the cluster, and as a plain function for the judge.

export interface Person {
  readonly name: string;
  /** What the issuer says. */
  readonly groups: readonly string[];
  /** The names of the sets under `crew/` that have the person. */
  readonly crews: readonly string[];
}

export type Deed = "read" | "create" | "update" | "delete";

export interface RuleSet {
  readonly grants: readonly Grant[];
  /** What a person may do with the key that has these segments. */
  deeds(person: Person, segments: readonly string[]): readonly Deed[];
}

export const CREWS = "crew/";

const rule = (verb: Grant["verb"], keyPattern: string): Grant => ({ verb, bucketPrefix: PROMISED, keyPattern });

const ALL: readonly Deed[] = ["read", "create", "update", "delete"];
const READ: readonly Deed[] = ["read"];

const isOwnFile = ({ name }: Person, [kind, owner, file]: readonly string[]): boolean =>
  kind === "files" && owner === name && file !== undefined;
const isOwnCard = ({ name }: Person, [kind, owner, more]: readonly string[]): boolean =>
  kind === "card" && owner === name && more === undefined;
const isOfTeam = ({ groups }: Person, [kind, team = "", file]: readonly string[]): boolean =>
  kind === "team" && groups.includes(team) && file !== undefined;
const isOfCrew = ({ crews }: Person, [kind, team = "", file]: readonly string[]): boolean =>
  kind === "team" && crews.includes(team) && file !== undefined;
const isOwnCrew = ({ crews }: Person, [kind, team = "", more]: readonly string[]): boolean =>
  kind === "crew" && crews.includes(team) && more === undefined;

/** The first three need feature level 3, and the others level 4. */
export const RULE_SETS: readonly RuleSet[] = [
  {
    grants: [rule("write", "files/{sub}/"), rule("write", "card/{sub}"), rule("read", "team/{groups}/")],
    deeds: (...asked) => (isOwnFile(...asked) || isOwnCard(...asked) ? ALL : isOfTeam(...asked) ? READ : []),
  },
  {
    grants: [rule("write", "files/{sub}/"), rule("write", "team/{groups}/")],
    deeds: (...asked) => (isOwnFile(...asked) || isOfTeam(...asked) ? ALL : []),
  },
  {
    grants: [rule("read", "files/"), rule("write", "card/{sub}")],
    deeds: (person, key) => (isOwnCard(person, key) ? ALL : key[0] === "files" && key.length > 1 ? READ : []),
  },
  {
    grants: [rule("write", "card/{sub}"), rule("write", "team/{sub in crew/}/"), rule("write", "crew/{sub in crew/}")],
    deeds: (...asked) => (isOwnCard(...asked) || isOfCrew(...asked) || isOwnCrew(...asked) ? ALL : []),
  },
  {
    grants: [
      rule("create", "team/{sub in crew/}/"),
      rule("update", "team/{groups}/"),
      rule("create", "files/{sub}/"),
      rule("delete", "files/{sub}/"),
      rule("read", "crew/{sub in crew/}"),
    ],
    deeds: (...asked) => [
      ...(isOfCrew(...asked) ? (["read", "create"] as const) : []),
      ...(isOfTeam(...asked) ? (["read", "update"] as const) : []),
      ...(isOwnFile(...asked) ? (["read", "create", "delete"] as const) : []),
      ...(isOwnCrew(...asked) ? READ : []),
    ],
  },
];

export function mayDo(rules: RuleSet, person: Person, deed: Deed, key: string): boolean {
  return rules.deeds(person, key.split("/")).includes(deed);
}
