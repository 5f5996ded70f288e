import { InputError } from "../../core/kernel/assert.ts";
import { ProblemError } from "../../core/kernel/problem-error.ts";
import { grantSchema } from "../../core/metadata/schemas.ts";
import { covers, disjoint, type RuleRange, type RuleRanges, rangeOf, under } from "./covered-keys.ts";
import { type Grant, includesVerb, type Shortfall, type Verb } from "./key-rules.ts";
import type { Meter } from "./rate-limiter.ts";

export type { Grant, Verb };

/** The author of writes whose client needs no token. */
export const ANONYMOUS = "anonymous";

/** Measured: what a caller takes in memory, and what each of its rules takes besides its characters. */
const CALLER_BYTES = 1_024;
const RULE_BYTES = 80;
/** Reasons that one refusal names. */
const SHORTFALLS_SHOWN = 3;

/** Grants that follow each other and differ only in their keys. A person may have thousands of rules, so each is kept only as a range. */
interface Right {
  readonly verb: Verb;
  readonly bucketPrefix: string;
  /** Null for a right on whole buckets. */
  readonly ranges: RuleRange[] | null;
}

function rightsOf(grants: readonly Grant[]): Right[] {
  const rights: Right[] = [];
  for (const { verb, bucketPrefix, keyPattern } of grants) {
    const last = rights.at(-1);
    if (keyPattern === undefined) rights.push({ verb, bucketPrefix, ranges: null });
    else if (last?.ranges && last.verb === verb && last.bucketPrefix === bucketPrefix)
      last.ranges.push(rangeOf(keyPattern));
    else rights.push({ verb, bucketPrefix, ranges: [rangeOf(keyPattern)] });
  }
  return rights;
}

/** The caller of a request, and what it may do. `may`, `maySome` and `must` ask about whole buckets and ignore rules on keys, so code
 *  that doesn't know such rules refuses their holders. */
export class Principal {
  /** The author of what the caller writes. */
  readonly name: string;
  /** Counts what the caller asks. Null: it has no limits. */
  readonly meter: Meter | null;
  /** True if the caller signed in at an issuer. */
  readonly isPerson: boolean;
  /** The number of its rules on keys. */
  readonly ruleCount: number = 0;
  /** About how much memory it takes. */
  readonly bytes: number = CALLER_BYTES;
  /** Null: it may do everything. */
  readonly #rights: readonly Right[] | null;
  readonly #shortfalls: readonly Shortfall[];
  /** By verb and bucket. Only buckets that a rule on keys names are kept. */
  #ranges: Map<string, RuleRanges> | undefined;

  /** @param grants with the caller's claims filled in (`fillIn`). Null: it may do everything */
  constructor(
    name: string,
    grants: readonly Grant[] | null,
    meter: Meter | null = null,
    isPerson = false,
    shortfalls: readonly Shortfall[] = [],
  ) {
    this.name = name;
    this.#rights = grants && rightsOf(grants);
    this.meter = meter;
    this.isPerson = isPerson;
    this.#shortfalls = shortfalls;
    for (const { keyPattern } of grants ?? []) {
      if (keyPattern === undefined) continue;
      this.ruleCount += 1;
      this.bytes += RULE_BYTES + keyPattern.length;
    }
    for (const { why } of shortfalls) this.bytes += RULE_BYTES + why.length;
  }

  get mayEverything(): boolean {
    return this.#rights === null;
  }

  /** The caller's rights, made anew for each use. Null: it may do everything. */
  get grants(): readonly Grant[] | null {
    const grantsOf = ({ verb, bucketPrefix, ranges }: Right): Grant[] =>
      ranges?.map(({ prefix }) => ({ verb, bucketPrefix, keyPattern: prefix })) ?? [{ verb, bucketPrefix }];
    return this.#rights?.flatMap(grantsOf) ?? null;
  }

  /** @param bucket "" stands for all buckets */
  may(verb: Verb, bucket: string): boolean {
    return this.#rights?.some((one) => one.verb === verb && !one.ranges && bucket.startsWith(one.bucketPrefix)) ?? true;
  }

  /** True if the caller has this right on at least one whole bucket. */
  maySome(verb: Verb): boolean {
    return this.#rights?.some((one) => one.verb === verb && !one.ranges) ?? true;
  }

  get hasKeyRules(): boolean {
    return this.ruleCount > 0;
  }

  /** True if the caller is told of nodes, homes and figures: these tell of everybody's records. */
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
  keyRanges(verb: Verb, bucket: string): RuleRanges {
    if (this.may(verb, bucket)) return null;
    const name = `${verb}:${bucket}`;
    const known = this.#ranges?.get(name);
    if (known) return known;
    const ranges = disjoint(
      (this.#rights ?? []).flatMap((one) =>
        one.ranges && one.bucketPrefix === bucket && includesVerb(one.verb, verb) ? one.ranges : [],
      ),
    );
    if (ranges.length === 0) return ranges;
    this.#ranges ??= new Map();
    this.#ranges.set(name, ranges);
    return ranges;
  }

  mayRecord(verb: Verb, bucket: string, key: string): boolean {
    return covers(this.keyRanges(verb, bucket), key);
  }

  /** True if the caller has this right on all keys that begin with the prefix. */
  mayPrefix(verb: Verb, { bucket, prefix }: { readonly bucket: string; readonly prefix: string }): boolean {
    return under(this.keyRanges(verb, bucket), prefix) === null;
  }

  /** True if the caller has this right on at least one key: of this bucket, or else of any bucket. */
  mayAnyRecord(verb: Verb, bucket?: string): boolean {
    if (bucket !== undefined) return this.keyRanges(verb, bucket)?.length !== 0;
    return this.maySome(verb) || (this.#rights ?? []).some((one) => one.ranges && includesVerb(one.verb, verb));
  }

  /** Throws 403 if the caller lacks this right on this key. The refusal is the same for all such keys of a bucket. */
  mustRecord(verb: Verb, bucket: string, key: string): void {
    if (!this.mayRecord(verb, bucket, key)) throw this.lacksRecord(verb, bucket);
  }

  /** Throws 403 unless `mayAnyRecord`. */
  mustAnyRecord(verb: Verb, bucket?: string): void {
    if (!this.mayAnyRecord(verb, bucket))
      throw this.lacks(verb, bucket === undefined ? "any bucket" : `bucket ${bucket}`, bucket);
  }

  lacksRecord(verb: Verb, bucket: string): ProblemError {
    const where = this.mayAnyRecord(verb, bucket) ? `this key of bucket ${bucket}` : `bucket ${bucket}`;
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
    const notes = [...new Set(reasons)].slice(0, SHORTFALLS_SHOWN).map((why) => `; ${why}`);
    const message = `${JSON.stringify(this.name)} lacks the right to ${verb} on ${where}: an administrator gives it by a role${notes.join("")}`;
    return new ProblemError("forbidden", message, { members: { verb } });
  }
}

/** The caller where clients need no token. */
export const EVERYBODY: Principal = new Principal(ANONYMOUS, null);
/** The caller before the node has checked who it is. */
export const STRANGER: Principal = new Principal(ANONYMOUS, []);

/** Tells another node what a client may read. Earlier versions don't send this header, because all their clients may do
 *  everything. */
export const GRANTS_HEADER = "starling-grants";

/** Stands among the grants of a person. */
const PERSON = "person";

export function grantsText({ grants, isPerson }: Principal): string | null {
  const words = grants?.map(
    ({ verb, bucketPrefix, keyPattern }) =>
      `${verb}:${bucketPrefix}${keyPattern === undefined ? "" : `/${encodeURIComponent(keyPattern)}`}`,
  );
  return words ? [...words, ...(isPerson ? [PERSON] : [])].join(" ") : null;
}

/** The caller whose rights another node has named. Throws InputError if the text names a right that this version doesn't know. */
export function callerFrom(name: string, text: string | null | undefined): Principal {
  if (text === undefined || text === null) return new Principal(name, null);
  const words = text === "" ? [] : text.split(" ");
  return new Principal(name, words.filter((word) => word !== PERSON).map(grantFrom), null, words.includes(PERSON));
}

function grantFrom(word: string): Grant {
  const [, verb, bucketPrefix, keys] = /^([^:]*):([^/]*)(?:\/(.*))?$/.exec(word) ?? [];
  const { data } = grantSchema.safeParse({ verb, bucketPrefix });
  try {
    if (data) return keys === undefined ? data : { ...data, keyPattern: decodeURIComponent(keys) };
  } catch {
    // refused below
  }
  throw new InputError("bad-frame", "another node has named a right that this node doesn't know");
}
