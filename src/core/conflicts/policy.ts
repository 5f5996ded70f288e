import { compareText, utf8 } from "../../kernel/bytes.ts";
import { fnv1a } from "../../kernel/hashing.ts";
import type { PolicyName } from "./policy-names.ts";

// Conflict policies and their lookup by bucket and key prefix.

/** Decides which of several concurrent values wins. It contains all inputs of that decision: projection reads nothing else. */
export interface Policy {
  readonly name: PolicyName;
  /** The control plane version that set the policy; 1 if none was ever set. */
  readonly version: number;
  /** A fingerprint that changes whenever the policy might pick a different winner. */
  readonly fingerprint: string;
  /** For `region-order`: the position of each node's region in the order. Nodes of other regions come after all of these. */
  readonly ranks: ReadonlyMap<string, number>;
  /** True if the policy also resolves the conflicts that it can decide (replica/resolver/resolver.ts). */
  readonly settles: boolean;
  /** The policies that apply instead of this one to some top-level fields of a map. See `policyAt`. */
  readonly fields: ReadonlyMap<string, Policy>;
}

const NO_RANKS: ReadonlyMap<string, number> = new Map();

/** The default policy. */
export const LWW: Policy = {
  name: "lww",
  version: 1,
  fingerprint: "1",
  ranks: NO_RANKS,
  settles: false,
  fields: new Map(),
};

/** The policy of the values at a path of a record. A field's policy covers the values at and below that field. */
export function policyAt(policy: Policy, path: readonly string[]): Policy {
  const field = path[0];
  return (field !== undefined && policy.fields.get(field)) || policy;
}

/** True if the record's own policy, or that of one of its fields, passes the test. */
function somePolicy(policy: Policy, test: (part: Policy) => boolean): boolean {
  return test(policy) || (policy.fields.size > 0 && policy.fields.values().some(test));
}

/** True if the policy resolves the conflicts at some paths of a record. */
export function settlesSome(policy: Policy): boolean {
  return somePolicy(policy, ({ settles }) => settles);
}

/** True if the policy merges JSON at some paths of a record, for which writes must record what they change. */
export function mergesSomeJson(policy: Policy): boolean {
  return somePolicy(policy, ({ name }) => name === "json-merge");
}

export function mergesJsonAt(policy: Policy, path: readonly string[]): boolean {
  return policyAt(policy, path).name === "json-merge";
}

/** True if the policy picks no winner at this path. A plain read of a record with such a conflict returns all its values. */
export function isLeftToUsers(policy: Policy, { path }: { readonly path: readonly string[] }): boolean {
  return policyAt(policy, path).name === "siblings";
}

/** A policy as the control plane stores it. */
export interface PolicyDefinition {
  readonly show: PolicyName;
  readonly regions?: readonly string[];
  readonly settle?: boolean | undefined;
  readonly fields?: Readonly<Record<string, PolicyName>> | undefined;
}

/** Builds a policy from its stored form. @param regions the region of each member */
export function policyOf(definition: PolicyDefinition, version: number, regions: ReadonlyMap<string, string>): Policy {
  const { show: name, regions: order, settle = false } = definition;
  const ranks = order ? ranksOf(order, regions) : NO_RANKS;
  // The fingerprint also hashes the content, because a version can be reused: recovery from a lost quorum drops
  // versions that no survivor had.
  const named = Object.entries(definition.fields ?? {}).sort(([a], [b]) => compareText(a, b));
  const content = JSON.stringify([name, [...ranks], ...named]);
  const fingerprint = `${version}.${fnv1a(utf8(content)).toString(36)}`;
  const fields = new Map(
    named.map(([field, show]) => [field, { ...LWW, name: show, version, fingerprint, settles: true }]),
  );
  return { name, version, fingerprint, ranks, settles: settle, fields };
}

function ranksOf(order: readonly string[], regions: ReadonlyMap<string, string>): ReadonlyMap<string, number> {
  const ranked = [...regions].filter(([, region]) => order.includes(region)).sort(([a], [b]) => compareText(a, b));
  return new Map(ranked.map(([node, region]) => [node, order.indexOf(region)]));
}

/** The part of the control plane state from which policies are built. */
export interface Agreed {
  readonly policies: ReadonlyMap<string, AgreedPolicy>;
  readonly members: ReadonlyMap<string, { readonly id: string; readonly region: string }>;
  readonly removed: {
    readonly ids: ReadonlyMap<string, { readonly id: string; readonly region?: string | undefined }>;
  };
}

export interface AgreedPolicy {
  readonly bucket: string;
  /** The prefix of the keys that the policy applies to. If absent, it applies to all keys. */
  readonly prefix?: string | undefined;
  readonly version: number;
  /** Null if the policy was removed. */
  readonly policy: PolicyDefinition | null;
}

/** A policy with the keys that it applies to. */
export interface Scoped {
  readonly bucket: string;
  readonly prefix: string;
  readonly policy: Policy;
}

/** Finds the policy of a key. Each read calls this, so a bucket without a policy costs only one Map lookup. */
export class Policies {
  /** Returns this node's current control plane state, which is never mutated. */
  agreed: () => Agreed | null;
  #last: Agreed | null = null;
  /** By bucket, the longest prefix first. */
  #table: ReadonlyMap<string, readonly Scoped[]> = new Map();

  constructor(agreed: () => Agreed | null) {
    this.agreed = agreed;
  }

  of(bucket: string, key: string): Policy {
    return this.scopeOf(bucket, key)?.policy ?? LWW;
  }

  /** The policy of a key with the keys that it applies to; undefined if no policy is set. */
  scopeOf(bucket: string, key: string): Scoped | undefined {
    this.#refresh();
    return this.#table.get(bucket)?.find(({ prefix }) => key.startsWith(prefix));
  }

  /** A fingerprint that changes whenever the policies of this bucket might pick different winners. */
  fingerprintOf(bucket: string): string {
    this.#refresh();
    return (this.#table.get(bucket) ?? []).map(({ prefix, policy }) => `${policy.fingerprint} ${prefix}`).join("\n");
  }

  get all(): readonly Scoped[] {
    this.#refresh();
    return [...this.#table.values()].flat();
  }

  #refresh(): void {
    const now = this.agreed();
    if (now === this.#last) return;
    const isSame = now?.policies === this.#last?.policies && now?.members === this.#last?.members;
    this.#last = now;
    if (!isSame) this.#table = now ? tableOf(now) : new Map();
  }
}

function tableOf(agreed: Agreed): ReadonlyMap<string, readonly Scoped[]> {
  const table = new Map<string, Scoped[]>();
  const regions = regionsOf(agreed);
  for (const { bucket, prefix = "", version, policy } of agreed.policies.values()) {
    if (policy === null) continue;
    const list = table.get(bucket) ?? [];
    list.push({ bucket, prefix, policy: policyOf(policy, version, regions) });
    table.set(bucket, list);
  }
  for (const list of table.values()) list.sort((a, b) => b.prefix.length - a.prefix.length);
  return table;
}

/** True if some policy needs to know the regions of writers. */
export function hasRegionOrder({ policies }: Pick<Agreed, "policies">): boolean {
  return [...policies.values()].some(({ policy }) => policy?.show === "region-order");
}

/** The regions of current and former members. Values that former members wrote keep their rank in a region order. */
export function regionsOf({ members, removed }: Pick<Agreed, "members" | "removed">): ReadonlyMap<string, string> {
  const regions = new Map<string, string>();
  for (const { id, region } of removed.ids.values()) if (region !== undefined) regions.set(id, region);
  for (const { id, region } of members.values()) regions.set(id, region);
  return regions;
}
