import { KEY_VERBS } from "../../core/metadata/key-patterns.ts";
import type { ProblemError } from "../../kernel/problem-error.ts";
import type { SetsWith } from "./key-rules.ts";
import type { Memberships, Sets } from "./memberships.ts";
import { Principal, type Verb } from "./principal.ts";

interface Lookup {
  readonly sets: Sets;
  readonly wasKnown: boolean;
  readonly elements: readonly string[];
  readonly versions: readonly number[];
}

type PrincipalParts = ConstructorParameters<typeof Principal>;

const lookupsOfPrincipal = new WeakMap<Principal, SetLookups>();

/** Undefined if no rule of the caller depends on a set. */
export function lookupsOf(principal: Principal): SetLookups | undefined {
  return lookupsOfPrincipal.get(principal);
}

/** Records the set lookups that one caller's rules were built from, so that the rules are rebuilt only if a result has changed. */
export class SetLookups {
  /** Sets that this node hadn't loaded, so the rules may grant too little. */
  readonly unknown: Sets[] = [];
  readonly #memberships: Memberships;
  readonly #lookups: Lookup[] = [];
  /** The last value of `Memberships.changes` at which the lookups were found to be current. */
  #changes = -1;

  constructor(memberships: Memberships) {
    this.#memberships = memberships;
  }

  readonly setsWith: SetsWith = (bucket, prefix, elements) => {
    const sets = this.#memberships.find(bucket, prefix);
    if (!sets) return [];
    const { index, isKnown } = sets;
    this.#lookups.push({
      sets,
      wasKnown: isKnown,
      elements,
      versions: elements.map((element) => index.versionOf(element)),
    });
    if (!isKnown) this.unknown.push(sets);
    return isKnown ? index.namesWith(elements) : [];
  };

  /** Makes the caller whose rules were filled in with `setsWith`. */
  principal(...parts: PrincipalParts): Principal {
    if (this.#lookups.length === 0) return new Principal(...parts);
    const unserved = this.sets.filter(({ refusal }) => refusal);
    const principal = unserved.length > 0 ? new PartlyServed(unserved, parts) : new Principal(...parts);
    lookupsOfPrincipal.set(principal, this);
    return principal;
  }

  /** The sets that the rules name, once for each rule. */
  get sets(): Sets[] {
    return this.#lookups.map(({ sets }) => sets);
  }

  get isCurrent(): boolean {
    const { changes } = this.#memberships;
    if (changes === this.#changes) return true;
    const isSame = ({ sets, wasKnown, elements, versions }: Lookup): boolean =>
      sets === this.#memberships.find(sets.bucket, sets.prefix) &&
      sets.isKnown === wasKnown &&
      elements.every((element, at) => sets.index.versionOf(element) === versions[at]);
    if (!this.#lookups.every(isSame)) return false;
    this.#changes = changes;
    return true;
  }
}

/** A caller whose sets are in a bucket that this node doesn't serve. Its errors report that cause, instead of a missing right. */
class PartlyServed extends Principal {
  readonly #unserved: readonly Sets[];

  constructor(unserved: readonly Sets[], parts: PrincipalParts) {
    super(...parts);
    this.#unserved = unserved;
  }

  override lacks(verb: Verb, where: string, bucket?: string): ProblemError {
    const sets = this.#unserved.find(
      (candidate) => candidate.bucket === (bucket ?? candidate.bucket) && KEY_VERBS.includes(verb),
    );
    return sets?.refusal ?? super.lacks(verb, where, bucket);
  }
}
