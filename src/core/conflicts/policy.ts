import { compareText, utf8 } from "../kernel/bytes.ts";
import { fnv1a } from "../kernel/hashing.ts";
import type { PolicyName } from "./policy-names.ts";

// Conflict policies and their lookup by bucket and key prefix.

/** Decides which value shows if several stand side by side. It holds everything that this depends on: projection reads nothing else. */
export interface Policy {
  readonly name: PolicyName;
  /** The version of the agreement that set the policy; 1 if nobody ever set one. */
  readonly version: number;
  /** Changes whenever the policy might show a different value. */
  readonly mark: string;
  /** For `region-order`: the position of each node's region in the order. Nodes of other regions come after all of these. */
  readonly ranks: ReadonlyMap<string, number>;
  /** True if the policy also settles the conflicts that it can decide (replica/resolver/resolver.ts). */
  readonly settles: boolean;
}

const NO_RANKS: ReadonlyMap<string, number> = new Map();

/** The policy where none was agreed on. */
export const LWW: Policy = { name: "lww", version: 1, mark: "1", ranks: NO_RANKS, settles: false };

/** A policy in the form in which the cluster agrees on it. */
export interface PolicyTerms {
  readonly show: PolicyName;
  readonly regions?: readonly string[];
  readonly settle?: boolean | undefined;
}

/** Makes a policy from its terms. @param regions the region of each member */
export function policyOf(terms: PolicyTerms, version: number, regions: ReadonlyMap<string, string>): Policy {
  const { show: name, regions: order, settle = false } = terms;
  const ranks = order ? ranksOf(order, regions) : NO_RANKS;
  // A version may come twice: a quorum that was lost takes those with it that nobody else had.
  const said = JSON.stringify([name, [...ranks]]);
  return { name, version, mark: `${version}.${fnv1a(utf8(said)).toString(36)}`, ranks, settles: settle };
}

function ranksOf(order: readonly string[], regions: ReadonlyMap<string, string>): ReadonlyMap<string, number> {
  const ranked = [...regions].filter(([, region]) => order.includes(region)).sort(([a], [b]) => compareText(a, b));
  return new Map(ranked.map(([node, region]) => [node, order.indexOf(region)]));
}

/** The part of the agreed state from which policies are made. */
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
  /** Null if the policy was taken back. */
  readonly policy: PolicyTerms | null;
}

/** A policy with the keys that it applies to. */
export interface Scoped {
  readonly bucket: string;
  readonly prefix: string;
  readonly policy: Policy;
}

/** Finds the policy of a key. Each read asks for it, so for a bucket without a policy this costs only one look into a table. */
export class Policies {
  /** Returns the agreed state that this node knows now. That value is never changed in place. */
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

  /** The policy of a key with the keys that it applies to; undefined if none was agreed on. */
  scopeOf(bucket: string, key: string): Scoped | undefined {
    this.#follow();
    return this.#table.get(bucket)?.find(({ prefix }) => key.startsWith(prefix));
  }

  /** A text that changes whenever records of this bucket might show something else. */
  markOf(bucket: string): string {
    this.#follow();
    return (this.#table.get(bucket) ?? []).map(({ prefix, policy }) => `${policy.mark} ${prefix}`).join("\n");
  }

  get all(): readonly Scoped[] {
    this.#follow();
    return [...this.#table.values()].flat();
  }

  #follow(): void {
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

/** The regions of members and of nodes that left: what those wrote still has its place in the order. */
export function regionsOf({ members, removed }: Pick<Agreed, "members" | "removed">): ReadonlyMap<string, string> {
  const regions = new Map<string, string>();
  for (const { id, region } of removed.ids.values()) if (region !== undefined) regions.set(id, region);
  for (const { id, region } of members.values()) regions.set(id, region);
  return regions;
}
