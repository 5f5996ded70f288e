import { z } from "@hono/zod-openapi";
import { type BucketRight, coversBucket } from "../../core/metadata/bucket-rights.ts";
import { EFFECTS, fieldRuleSchema, isEffect } from "../../core/metadata/field-rules.ts";
import { grantSchema } from "../../core/metadata/schemas.ts";
import { InputError } from "../../kernel/assert.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { covers, disjoint, isIn, type RuleRange, type RuleRanges, rangeOf, under } from "./covered-keys.ts";
import {
  type FilledField,
  type FilledGrant,
  type Grant,
  includesVerb,
  type Shortfall,
  type Verb,
} from "./key-rules.ts";
import type { Meter } from "./rate-limiter.ts";

export type { Grant, Verb };

/** The author of writes whose client needs no token. */
export const ANONYMOUS = "anonymous";

/** Measured: what a caller takes in memory, and what each of its rules takes besides its characters. */
const CALLER_BYTES = 1_024;
const RULE_BYTES = 80;
/** Reasons that one refusal names. */
const SHORTFALLS_SHOWN = 3;

/** Consecutive grants that differ only in their keys. A user may have thousands of rules, so each is kept only as a range. */
interface Right extends BucketRight {
  readonly verb: Verb;
  /** Null for a right on whole buckets. */
  readonly ranges: RuleRange[] | null;
  readonly fields: readonly FilledField[];
}

/** A rule that lets its holder write a key in some way. */
export type WriteRule = Pick<Right, "verb" | "fields">;

const NO_FIELDS: readonly FilledField[] = [];

/** True for a rule that allows only some writes of its keys. */
function isPartial({ verb, fields }: WriteRule): boolean {
  return isEffect(verb) || fields.length > 0;
}

/** `some write` asks for the keys that the caller may write in at least one way. */
type RequestedVerb = Verb | "some write";

function gives(right: Right, requested: RequestedVerb): boolean {
  if (requested === "some write") return includesVerb(right.verb, "write");
  if (requested === "write") return right.verb === "write" && !isPartial(right);
  return includesVerb(right.verb, requested) && !(isEffect(requested) && right.fields.length > 0);
}

/** Whole buckets have one verb for all writes. */
function onBuckets(requested: RequestedVerb): Verb {
  return requested === "some write" || isEffect(requested) ? "write" : requested;
}

/** The transaction of a write decides whether its verb and its fields are allowed (db/rules/judge.ts). */
function atGate(verb: Verb): RequestedVerb {
  return verb === "write" ? "some write" : verb;
}

function rightsOf(grants: readonly FilledGrant[]): Right[] {
  const rights: Right[] = [];
  for (const { verb, bucketPrefix, exact, keyPattern, fields = NO_FIELDS } of grants) {
    const last = rights.at(-1);
    if (keyPattern === undefined) rights.push({ verb, bucketPrefix, exact, ranges: null, fields });
    else if (last?.ranges && last.verb === verb && last.bucketPrefix === bucketPrefix && last.fields === fields)
      last.ranges.push(rangeOf(keyPattern));
    else rights.push({ verb, bucketPrefix, ranges: [rangeOf(keyPattern)], fields });
  }
  return rights;
}

/** The caller of a request, and what it may do. `may`, `maySome` and `must` check whole buckets and ignore rules on keys, so code that is
 *  unaware of such rules refuses their holders. Likewise, for writes the `may` methods ignore rules with conditions on fields, and `write`
 *  means the right to both create and update. Only `mustRecord` and `mustAnyRecord` admit a caller who may write in just some way. */
export class Principal {
  /** The author of what the caller writes. */
  readonly name: string;
  /** The caller's rate limiter. Null: the caller has no limits. */
  readonly meter: Meter | null;
  /** True if the caller signed in at an issuer. */
  readonly isPerson: boolean;
  /** The number of its rules on keys. */
  readonly ruleCount: number = 0;
  /** About how much memory it takes. */
  readonly bytes: number = CALLER_BYTES;
  /** Null: it may do everything. */
  readonly #rights: readonly Right[] | null;
  readonly #hasPartial: boolean;
  readonly #shortfalls: readonly Shortfall[];
  /** By verb and bucket. Only buckets that a rule on keys names are kept. */
  #ranges: Map<string, RuleRanges> | undefined;

  /** @param grants with the caller's claims filled in (`fillIn`). Null: it may do everything */
  constructor(
    name: string,
    grants: readonly FilledGrant[] | null,
    meter: Meter | null = null,
    isPerson = false,
    shortfalls: readonly Shortfall[] = [],
  ) {
    this.name = name;
    this.#rights = grants && rightsOf(grants);
    this.#hasPartial = this.#rights?.some(isPartial) ?? false;
    this.meter = meter;
    this.isPerson = isPerson;
    this.#shortfalls = shortfalls;
    for (const { keyPattern } of grants ?? []) {
      if (keyPattern === undefined) continue;
      this.ruleCount += 1;
      this.bytes += RULE_BYTES + keyPattern.length;
    }
    for (const { fields } of this.#rights ?? [])
      for (const { values = [] } of fields) this.bytes += values.reduce((sum, value) => sum + value.length, RULE_BYTES);
    for (const { why } of shortfalls) this.bytes += RULE_BYTES + why.length;
  }

  get mayEverything(): boolean {
    return this.#rights === null;
  }

  /** The caller's rights, rebuilt on each use. Null: the caller may do everything. */
  get grants(): readonly FilledGrant[] | null {
    const grantsOf = ({ verb, bucketPrefix, exact, ranges, fields }: Right): FilledGrant[] =>
      ranges?.map(({ prefix }) => ({
        verb,
        bucketPrefix,
        keyPattern: prefix,
        ...(fields.length > 0 && { fields }),
      })) ?? [{ verb, bucketPrefix, ...(exact && { exact }) }];
    return this.#rights?.flatMap(grantsOf) ?? null;
  }

  /** @param bucket "" stands for all buckets */
  may(requested: RequestedVerb, bucket: string): boolean {
    if (this.#rights === null) return true;
    const verb = onBuckets(requested);
    return this.#rights?.some((right) => right.verb === verb && !right.ranges && coversBucket(right, bucket));
  }

  /** True if the caller has this right on at least one whole bucket. */
  maySome(requested: RequestedVerb): boolean {
    const verb = onBuckets(requested);
    return this.#rights?.some((right) => right.verb === verb && !right.ranges) ?? true;
  }

  get hasKeyRules(): boolean {
    return this.ruleCount > 0;
  }

  /** True if the caller may see nodes, homes and statistics, which reveal something about everybody's records. */
  get knowsCluster(): boolean {
    if (this.isPerson) return this.maySome("operate");
    return !this.hasKeyRules || (this.#rights ?? []).some(({ ranges }) => !ranges);
  }

  /** The buckets in which the caller may read some keys by rules, but not all. Sorted. */
  get ruledBuckets(): string[] {
    const named = (this.#rights ?? []).flatMap(({ bucketPrefix, ranges }) => (ranges ? [bucketPrefix] : []));
    return [...new Set(named)].filter((bucket) => this.keyRanges("read", bucket)?.length).sort();
  }

  /** The keys of a bucket on which the caller has this right. Null: all of them. */
  keyRanges(verb: RequestedVerb, bucket: string): RuleRanges {
    if (this.may(verb, bucket)) return null;
    const name = `${verb}:${bucket}`;
    const known = this.#ranges?.get(name);
    if (known) return known;
    const ranges =
      verb === "write" && this.#hasPartial ? this.#freelyWritten(bucket) : this.#grantedRanges(verb, bucket);
    if (ranges.length === 0) return ranges;
    this.#ranges ??= new Map();
    this.#ranges.set(name, ranges);
    return ranges;
  }

  #grantedRanges(verb: RequestedVerb, bucket: string): RuleRange[] {
    return disjoint(
      (this.#rights ?? []).flatMap((right) =>
        right.ranges && right.bucketPrefix === bucket && gives(right, verb) ? right.ranges : [],
      ),
    );
  }

  /** The keys that the caller may both create and update. If two ranges overlap, one contains the other. */
  #freelyWritten(bucket: string): RuleRange[] {
    const [created, updated] = [this.#grantedRanges("create", bucket), this.#grantedRanges("update", bucket)];
    const within = (inner: RuleRange[], outer: RuleRange[]): RuleRange[] =>
      inner.filter(({ prefix, isExact }) => (isExact ? covers(outer, prefix) : under(outer, prefix) === null));
    return disjoint([...within(created, updated), ...within(updated, created)]);
  }

  /** The rules of which one must allow a write of this key. Null if the caller may write anything there.
   *  @param verb `resolve` if the write resolves a conflict: a right with exactly that verb allows the write, whatever it changes */
  writeRules(verb: "write" | "resolve", bucket: string, key: string): readonly WriteRule[] | null {
    if (!this.#hasPartial || this.may("write", bucket) || this.may(verb, bucket)) return null;
    const rules = (this.#rights ?? []).filter(
      (right) => right.bucketPrefix === bucket && right.ranges?.some((range) => isIn(range, key)),
    );
    const isFree = (requested: RequestedVerb): boolean => rules.some((right) => gives(right, requested));
    if (EFFECTS.every(isFree) || (verb === "resolve" && rules.some((right) => right.verb === verb))) return null;
    return rules;
  }

  mayRecord(verb: RequestedVerb, bucket: string, key: string): boolean {
    return covers(this.keyRanges(verb, bucket), key);
  }

  /** True if the caller has this right on all keys that begin with the prefix. */
  mayPrefix(verb: RequestedVerb, { bucket, prefix }: { readonly bucket: string; readonly prefix: string }): boolean {
    return under(this.keyRanges(verb, bucket), prefix) === null;
  }

  /** True if the caller has this right on at least one key: of this bucket, or else of any bucket. */
  mayAnyRecord(verb: RequestedVerb, bucket?: string): boolean {
    if (bucket !== undefined) return this.keyRanges(verb, bucket)?.length !== 0;
    return this.maySome(verb) || (this.#rights ?? []).some((right) => right.ranges && gives(right, verb));
  }

  /** Throws 403 if the caller lacks this right on this key. The refusal is the same for all such keys of a bucket. */
  mustRecord(verb: Verb, bucket: string, key: string): void {
    if (!this.mayRecord(atGate(verb), bucket, key)) throw this.lacksRecord(verb, bucket);
  }

  /** Throws 403 unless `mayAnyRecord`. */
  mustAnyRecord(verb: Verb, bucket?: string): void {
    if (!this.mayAnyRecord(atGate(verb), bucket))
      throw this.lacks(verb, bucket === undefined ? "any bucket" : `bucket ${bucket}`, bucket);
  }

  lacksRecord(verb: Verb, bucket: string): ProblemError {
    const where = this.mayAnyRecord(atGate(verb), bucket) ? `this key of bucket ${bucket}` : `bucket ${bucket}`;
    return this.lacks(verb, where, bucket);
  }

  /** Throws 403 if the caller lacks this right. The message names the token's owner and the missing right. */
  must(verb: Verb, bucket: string): void {
    if (!this.may(verb, bucket)) throw this.lacks(verb, bucket === "" ? "all buckets" : `bucket ${bucket}`, bucket);
  }

  /** The refusal also says which of the caller's claims gave less than they seem to.
   *  @param bucket if given, only the rules of this bucket are explained */
  lacks(verb: Verb, where: string, bucket?: string): ProblemError {
    const reasons = this.#shortfalls
      .filter(
        ({ grant }) =>
          !grant || (includesVerb(grant.verb, verb) && grant.bucketPrefix === (bucket ?? grant.bucketPrefix)),
      )
      .map(({ why }) => why);
    // A user who has left a team needs an invitation, not a new role, so the reasons come first.
    const notes = [...new Set(reasons)].slice(0, SHORTFALLS_SHOWN).map((why) => `${why}; `);
    const advice = `${notes.length > 0 ? "otherwise, " : ""}an administrator gives it by a role`;
    const message = `${JSON.stringify(this.name)} lacks the right to ${verb} on ${where}: ${notes.join("")}${advice}`;
    return new ProblemError("forbidden", message, { members: { verb } });
  }
}

/** The caller where clients need no token. */
export const EVERYBODY: Principal = new Principal(ANONYMOUS, null);
/** The caller before the node has authenticated it. */
export const UNAUTHENTICATED: Principal = new Principal(ANONYMOUS, []);

/** Passes a client's read rights to another node. Without this header, the client may do everything. */
export const GRANTS_HEADER = "starling-grants";

/** Marks a user in the list of grants. */
const PERSON = "person";

/** Between nodes, `read:shop` is a prefix of bucket names, as 0.2.0 reads it, and `read:=shop` is exactly one bucket. */
export function grantsText({ grants, isPerson }: Principal): string | null {
  const words = grants?.map(({ verb, bucketPrefix, exact, keyPattern, fields }, at) => {
    // The rules of one pattern share their conditions, which may be long: `()` stands for those of the rule before.
    const conditions =
      fields && (fields === grants[at - 1]?.fields ? "()" : `(${encodeURIComponent(JSON.stringify(fields))})`);
    return `${verb}${conditions ?? ""}:${exact ? "=" : ""}${bucketPrefix}${keyPattern === undefined ? "" : `/${encodeURIComponent(keyPattern)}`}`;
  });
  return words ? [...words, ...(isPerson ? [PERSON] : [])].join(" ") : null;
}

/** Builds a caller from the rights that another node has sent. Throws InputError if the text has a right that this version doesn't know. */
export function callerFrom(name: string, text: string | null | undefined): Principal {
  if (text === undefined || text === null) return new Principal(name, null);
  const words = text === "" ? [] : text.split(" ");
  const grants: FilledGrant[] = [];
  for (const word of words) if (word !== PERSON) grants.push(grantFrom(word, grants.at(-1)));
  return new Principal(name, grants, null, words.includes(PERSON));
}

const filledFieldsSchema = z
  .array(fieldRuleSchema.extend({ values: z.array(z.string()).optional(), problem: z.string().optional() }))
  .min(1);

function grantFrom(word: string, last: FilledGrant | undefined): FilledGrant {
  const [, verb, conditions, exact, bucketPrefix, keys] =
    /^([^:(]*)(?:\(([^:]*)\))?:(=)?([^/]*)(?:\/(.*))?$/.exec(word) ?? [];
  const { data } = grantSchema.safeParse({
    verb,
    bucketPrefix,
    ...(exact && { exact: true }),
    ...(keys !== undefined && { keyPattern: "" }),
  });
  try {
    if (data && conditions === undefined)
      return keys === undefined ? data : { ...data, keyPattern: decodeURIComponent(keys) };
    const fields = conditions ? filledFieldsSchema.parse(JSON.parse(decodeURIComponent(conditions))) : last?.fields;
    if (data && fields && keys !== undefined) return { ...data, keyPattern: decodeURIComponent(keys), fields };
  } catch {
    // refused below
  }
  throw new InputError("bad-frame", "another node has named a right that this node doesn't know");
}
