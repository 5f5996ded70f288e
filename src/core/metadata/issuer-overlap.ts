import { UNCHANGED } from "./field-rules.ts";
import { claimsOfPattern, partsOfPattern, setSegmentOf, setSegmentsOf } from "./key-patterns.ts";
import type { AccessRole, ApiToken } from "./schemas.ts";
import { type ControlState, sorted } from "./state.ts";

// Detects access rules that would give users of two issuers the same records. Each issuer chooses its users' claims independently, so
// `{email}` of one issuer proves nothing about `{email}` of another. The state machine checks this for `{sub}` only
// (`checkIssuerIsolation`), and nodes of all versions must decide alike there. So the node that receives an administrator's request checks
// the other claims before it proposes the change.
//
// The cluster's own tokens count as one more issuer. Their only claim is `sub`, which is the label, so a rule with any other claim
// gives them nothing.

/** A rule with claims, as it applies to the users of one issuer, or to tokens. */
interface Rule {
  /** Null stands for the cluster's tokens. */
  readonly issuer: string | null;
  /** The labels of the tokens that have the rule. */
  readonly labels: readonly string[];
  readonly role: string;
  readonly bucket: string;
  readonly pattern: string;
  /** Null stands for a claim, which may be any segment. */
  readonly segments: readonly (string | null)[];
  readonly isPrefix: boolean;
  /** The fields that must equal a claim, and so identify the user who wrote a record. */
  readonly signed: readonly string[];
}

export type Rights = Pick<ControlState, "issuers"> & {
  readonly roles: ReadonlyMap<string, Pick<AccessRole, "grants">>;
  readonly apiTokens: ReadonlyMap<string, Pick<ApiToken, "label" | "roles">>;
};

/** Describes how a change would let claims of two issuers, or a claim and a token's label, lead to the same records; null if it
 *  wouldn't. Overlaps that already existed don't block other changes, or the renewal of a token. */
export function newlyShared(before: Rights, after: Rights): string | null {
  if (after.issuers.size === 0) return null;
  const known = new Map<string, Set<string>>();
  for (const rule of rulesOf(before))
    known.set(idOf(rule), new Set([...(known.get(idOf(rule)) ?? []), ...rule.labels]));
  const isNew = (rule: Rule): boolean => {
    const labels = known.get(idOf(rule));
    return !labels || rule.labels.some((label) => !labels.has(label));
  };
  const rules = rulesOf(after);
  for (const added of rules.filter(isNew)) {
    const others = rules.filter((rule) => rule.issuer !== added.issuer);
    for (const { applies, harm, forIssuers, forTokens } of OVERLAPS) {
      const other = others.find((rule) => applies(rule, added));
      if (!other) continue;
      const remedy = added.issuer === null || other.issuer === null ? forTokens : forIssuers;
      return `${textOf(added)} and ${textOf(other)} could ${harm}: ${remedy}`;
    }
  }
  return null;
}

interface Overlap {
  applies(a: Rule, b: Rule): boolean;
  readonly harm: string;
  readonly forIssuers: string;
  readonly forTokens: string;
}

const OVERLAPS: readonly Overlap[] = [
  {
    applies: useSameSets,
    harm: "impersonate each other in the same sets",
    forIssuers: "give each issuer its own prefixes for sets and for records",
    forTokens: "give tokens their own role, without these sets",
  },
  {
    applies: (a, b) => mayOverlap(a, b) && a.signed.some((field) => b.signed.includes(field)),
    harm: "impersonate each other in the same field",
    forIssuers: "give each issuer its own field, or its own keys with a segment {iss}",
    forTokens: "give tokens their own role, without {sub} in this field",
  },
  {
    applies: (a, b) => hasClaim(a) && hasClaim(b) && mayOverlap(a, b),
    harm: "get the same records",
    forIssuers: "add a segment {iss} at the same place of each rule",
    forTokens: "a token's label is its {sub}, so give tokens their own role, with other keys or without {sub}",
  },
];

function rulesOf({ issuers, roles, apiTokens }: Rights): Rule[] {
  const rulesFor = (issuer: string | null, role: string, labels: readonly string[]): Rule[] =>
    (roles.get(role)?.grants ?? []).flatMap(({ bucketPrefix: bucket, keyPattern: pattern = "", fields = [] }) => {
      if (issuer === null && !claimsOfPattern(pattern).every(isSub)) return [];
      const segments = segmentsOf(pattern, issuer ?? "");
      const isPrefix = segments.at(-1) === "";
      if (isPrefix) segments.pop();
      const identifies = (is: string): boolean =>
        issuer === null ? is === "{sub}" : is !== UNCHANGED && is !== "{iss}";
      const signed = fields.flatMap(({ field, is }) => (identifies(is) ? [field] : []));
      const rule = { issuer, labels, role, bucket, pattern, segments, isPrefix, signed };
      return hasClaim(rule) || signed.length > 0 ? [rule] : [];
    });
  return [
    ...sorted(issuers).flatMap(({ issuer, roles: own }) => own.flatMap((role) => rulesFor(issuer, role, []))),
    ...[...labelsByRole(apiTokens)].flatMap(([role, labels]) => rulesFor(null, role, labels)),
  ];
}

/** A token without a label has no `sub`. Expired tokens count, because they can be renewed. */
function labelsByRole(tokens: Rights["apiTokens"]): Map<string, string[]> {
  const byRole = new Map<string, string[]>();
  for (const { label, roles } of tokens.values())
    for (const role of label === "" ? [] : roles) {
      const labels = byRole.get(role) ?? [];
      labels.push(label);
      byRole.set(role, labels);
    }
  return byRole;
}

function isSub(claim: string): boolean {
  return (setSegmentOf(claim)?.claim ?? claim) === "sub";
}

function hasClaim({ segments }: Rule): boolean {
  return segments.includes(null);
}

function segmentsOf(pattern: string, issuer: string): (string | null)[] {
  // "{}" is a safe placeholder, because a pattern's literal text has no braces. Claim names may contain slashes, so replace them first.
  const plain = partsOfPattern(pattern).map((part, at) => (at % 2 === 0 ? part : part === "iss" ? issuer : "{}"));
  return plain
    .join("")
    .split("/")
    .map((segment) => (segment === "{}" ? null : segment));
}

function mayOverlap(a: Rule, b: Rule): boolean {
  const [short, long] = a.segments.length <= b.segments.length ? [a, b] : [b, a];
  const fits = short.segments.length === long.segments.length ? a.isPrefix === b.isPrefix : short.isPrefix;
  const agrees = (segment: string | null, at: number): boolean =>
    segment === null || long.segments[at] === null || segment === long.segments[at];
  return a.bucket === b.bucket && fits && short.segments.every(agrees);
}

/** True if both rules use the same membership sets. An element of a set doesn't say which issuer's user it means. */
function useSameSets(a: Rule, b: Rule): boolean {
  const prefixesOf = ({ pattern }: Rule): string[] =>
    setSegmentsOf(pattern).flatMap(({ claim, prefix }) => (claim === "iss" ? [] : [prefix]));
  return a.bucket === b.bucket && prefixesOf(a).some((prefix) => prefixesOf(b).includes(prefix));
}

function idOf({ issuer, bucket, pattern, signed }: Rule): string {
  return `${issuer ?? ""} ${signed.join()} ${bucket}/${pattern}`;
}

function textOf({ issuer, labels, role, bucket, pattern }: Rule): string {
  const who = issuer === null ? `tokens such as ${JSON.stringify(labels.at(-1))}` : `users of ${issuer}`;
  return `${who} with ${bucket}/${pattern} of role ${role}`;
}
