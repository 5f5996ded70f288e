import type { z } from "@hono/zod-openapi";
import { type FieldRule, isEffect, UNCHANGED } from "../../core/metadata/field-rules.ts";
import { partsOfPattern, type SetSegment, setSegmentOf } from "../../core/metadata/key-patterns.ts";
import type { grantSchema } from "../../core/metadata/schemas.ts";
import { isWellFormed } from "../../kernel/bytes.ts";
import { type Claims, claimOf, elementsOf } from "../../kernel/jwt-claims.ts";

// Pure: fills a caller's claims into the key patterns of its roles.

export type Grant = z.infer<typeof grantSchema>;
export type Verb = Grant["verb"];

/** The most rules that one pattern expands to for list claims. Later elements give no right. A higher limit lets a user be in more groups,
 *  but each rule costs a scan in each listing, and is sent with each call to a holder. */
export const RULES_OF_PATTERN_MAX = 100;
/** A longer value of a claim gives no right. OpenID Connect allows 255 characters for `sub`. */
export const VALUE_CHARS_MAX = 255;
/** No setting allows a longer key, so a longer rule covers nothing. */
const RULE_CHARS_MAX = 1_024;
const SETS_SHOWN = 3;

/** Why a right gives a caller less than its claims suggest. */
export interface Shortfall {
  /** Null if it concerns all rights. */
  readonly grant: Grant | null;
  readonly why: string;
}

/** A condition on a field, with the values of the claim that it names. Without any, the field can't be changed. */
export interface FilledField extends FieldRule {
  readonly values?: readonly string[] | undefined;
  /** Why the claim has no value. */
  readonly problem?: string | undefined;
}

export type FilledGrant = Omit<Grant, "fields"> & { readonly fields?: readonly FilledField[] };

export interface ExpandedGrants {
  /** Each `keyPattern` is plain text: a key, or a key prefix. */
  readonly grants: FilledGrant[];
  readonly shortfalls: Shortfall[];
}

/** The key segments that a claim expands to, and why some or all of its values give none. */
interface Segments {
  readonly segments: readonly string[];
  readonly problem: string | null;
}

/** The names of the sets under a prefix that have one of the elements. Only the first RULES_OF_PATTERN_MAX give a right. */
export type SetsWith = (bucket: string, prefix: string, elements: readonly string[]) => readonly string[];

/** Expands the patterns with the claims, into the grants that a Principal takes. */
export function fillIn(patterns: readonly Grant[], claims: Claims, setsWith: SetsWith = () => []): ExpandedGrants {
  const known = new Map<string, Segments>();
  const read = (bucket: string, name: string): Segments => {
    const set = setSegmentOf(name);
    const id = set ? `${bucket} ${name}` : name;
    const segments = known.get(id) ?? (set ? namesOf(claims, bucket, set, setsWith) : segmentsOf(claims, name));
    known.set(id, segments);
    return segments;
  };
  const [grants, shortfalls]: [FilledGrant[], Shortfall[]] = [[], []];
  for (const grant of patterns) {
    const { verb, bucketPrefix } = grant;
    if (grant.keyPattern === undefined) {
      grants.push(grant);
      continue;
    }
    const { keys, problems } = filled(grant.keyPattern, (name) => read(bucketPrefix, name));
    const fields = grant.fields?.map((rule) => filledField(rule, claims));
    for (const keyPattern of keys)
      grants.push(fields ? { verb, bucketPrefix, keyPattern, fields } : { verb, bucketPrefix, keyPattern });
    for (const why of problems) shortfalls.push({ grant, why });
  }
  return { grants, shortfalls };
}

function filledField(rule: FieldRule, claims: Claims): FilledField {
  if (rule.is === UNCHANGED) return rule;
  const { segments: values, problem } = valuesOf(claims, rule.is.slice(1, -1));
  return values.length > 0 ? { ...rule, values } : { ...rule, problem: problem ?? undefined };
}

function filled(pattern: string, read: (name: string) => Segments): { keys: string[]; problems: string[] } {
  const parts = partsOfPattern(pattern);
  // A claim that is named twice has the same value in both places.
  const names = [...new Set(parts.filter((_, at) => at % 2 === 1))];
  const lists = names.map((name) => read(name).segments);
  const problems = names.flatMap((name) => read(name).problem ?? []);
  const count = lists.reduce((product, { length }) => product * length, 1);
  if (count > RULES_OF_PATTERN_MAX)
    problems.push(
      `the claims ${names.join(" and ")} make ${count} combinations, and only the first ${RULES_OF_PATTERN_MAX} give a right`,
    );
  const keys: string[] = [];
  const texts = [...parts];
  for (let number = 0; number < Math.min(count, RULES_OF_PATTERN_MAX); number++) {
    // The digits of the number choose the segments, and the last claim changes fastest.
    for (let i = names.length - 1, rest = number; i >= 0; i--) {
      const list = lists[i] ?? [];
      for (let at = 1; at < parts.length; at += 2)
        if (parts[at] === names[i]) texts[at] = list[rest % list.length] ?? "";
      rest = Math.floor(rest / list.length);
    }
    const key = texts.join("");
    if (key.length <= RULE_CHARS_MAX) keys.push(key);
  }
  return { keys, problems };
}

function segmentsOf(claims: Claims, name: string): Segments {
  const { segments, problem } = valuesOf(claims, name);
  return { segments: segments.map((item) => item.replaceAll("%", "%25").replaceAll("/", "%2F")), problem };
}

/** The name of a set is a segment of its key, so it needs no escapes. */
function namesOf(claims: Claims, bucket: string, { claim, prefix }: SetSegment, setsWith: SetsWith): Segments {
  const { segments: elements, problem } = valuesOf(claims, claim);
  if (elements.length === 0) return { segments: [], problem };
  const names = setsWith(bucket, prefix, elements);
  // Only strings count as members, which surprises users whose claim is a number.
  const kind = elements.every((item) => /^\d+$/.test(item)) ? "the text " : "";
  const who = elements.length === 1 ? kind + JSON.stringify(elements[0]) : `the claim ${claim}`;
  const why =
    names.length > RULES_OF_PATTERN_MAX
      ? `${who} is in more than ${RULES_OF_PATTERN_MAX} sets under ${prefix}, and only ${RULES_OF_PATTERN_MAX} give a right`
      : membershipText(who, prefix, names);
  return { segments: names.slice(0, RULES_OF_PATTERN_MAX), problem: problem ? `${why}; ${problem}` : why };
}

/** A refusal is the same for all keys, so it names the sets that the caller is in, and not the one that it would need. */
function membershipText(who: string, prefix: string, names: readonly string[]): string {
  const shown = names.slice(0, SETS_SHOWN).map((name) => JSON.stringify(name));
  const more = names.length > SETS_SHOWN ? ` and ${names.length - SETS_SHOWN} more` : "";
  return `${who} is in no set under ${prefix}${names.length > 0 ? ` but ${shown.join(", ")}${more}` : ""}`;
}

/** The usable values of a claim, unescaped. */
function valuesOf(claims: Claims, name: string): Segments {
  const value = claimOf(claims, name);
  const elements = elementsOf(value);
  const texts = elements.map((item) => (Number.isSafeInteger(item) ? String(item) : item)).filter(isUsable);
  const distinct = [...new Set(texts)];
  const segments = distinct.slice(0, RULES_OF_PATTERN_MAX);
  const withProblem = (what: string): Segments => ({ segments, problem: `the claim ${name} ${what}` });
  // OpenID Connect lists in `_claim_names` what has to be fetched elsewhere. Entra ID does so with more than 200 groups.
  if (value === undefined && claimOf(claims, `_claim_names.${name}`) !== undefined)
    return withProblem("was left out of the token by its issuer, as happens with too many groups");
  if (value === undefined) return withProblem("is missing");
  if (elements.length === 0) return withProblem("is empty");
  if (distinct.length > RULES_OF_PATTERN_MAX)
    return withProblem(`has ${distinct.length} values, and only the first ${RULES_OF_PATTERN_MAX} give a right`);
  if (texts.length < elements.length)
    return withProblem(`has a value that is neither a whole number nor a text of 1 to ${VALUE_CHARS_MAX} characters`);
  return { segments, problem: null };
}

function isUsable(value: unknown): value is string {
  return typeof value === "string" && value !== "" && value.length <= VALUE_CHARS_MAX && isWellFormed(value);
}

export { grantText } from "./grant-text.ts";

/** True if a key rule with the verb `given` allows `requested`, or for `write` a part of it. Writing implies reading, because the response
 *  to a write shows the record. Updating implies resolving, because an update with the context of a read resolves a conflict. */
export function includesVerb(given: Verb, requested: Verb): boolean {
  if (given === requested) return true;
  if (given === "write") return requested === "read" || requested === "resolve" || isEffect(requested);
  return (
    isEffect(given) &&
    (requested === "read" || requested === "write" || (requested === "resolve" && given === "update"))
  );
}
