import { compareText } from "../../kernel/bytes.ts";
import { type Instance, identityOf, keyOf, statusOf } from "./instance.ts";
import type { Liveness } from "./node-liveness.ts";

/** All service instances of the cluster, indexed in memory so that a lookup reads no disk. */
export class Catalog {
  readonly #byKey = new Map<string, Instance>();
  readonly #byName = new Index((instance) => [instance.name.toLowerCase()]);
  readonly #byNode = new Index((instance) => [instance.node]);
  readonly #byId = new Index((instance) => [instance.id]);
  readonly #byIdentity = new Index((instance) => [identityOf(instance)]);
  /** Precomputed, because few instances share their identity, while each list checks all of its instances. */
  readonly #replaced = new Set<Instance>();
  readonly #byCheck = new Index((instance) => instance.checks.map(({ id }) => id));

  set(key: string, instance: Instance | null): void {
    const previous = this.#byKey.get(key);
    if (instance) this.#byKey.set(key, instance);
    else this.#byKey.delete(key);
    for (const index of [this.#byName, this.#byNode, this.#byId, this.#byIdentity, this.#byCheck])
      index.replace(previous, instance);
    // Hash the tags now, so that the first query doesn't have to do it for all instances.
    if (instance) tagHashesOf(instance);
    if (previous) this.#replaced.delete(previous);
    for (const entry of [previous, instance]) if (entry) this.#findReplaced(this.#byIdentity.under(identityOf(entry)));
  }

  #findReplaced(same: readonly Instance[]): void {
    for (const entry of same)
      if (same.some((other) => isLater(other, entry))) this.#replaced.add(entry);
      else this.#replaced.delete(entry);
  }

  at(key: string): Instance | undefined {
    return this.#byKey.get(key);
  }

  all(): Instance[] {
    return [...this.#byKey.values()];
  }

  named(name: string): Instance[] {
    return this.#byName.under(name.toLowerCase());
  }

  ownedBy(node: string): Instance[] {
    return this.#byNode.under(node);
  }

  countOwnedBy(node: string): number {
    return this.#byNode.countUnder(node);
  }

  /** The nodes that own instances. */
  owners(): string[] {
    return this.#byNode.terms();
  }

  withId(id: string): Instance[] {
    return this.#byId.under(id);
  }

  withCheck(id: string): Instance[] {
    return this.#byCheck.under(id);
  }

  /** True if another node registered the same instance later. */
  isReplaced(instance: Instance): boolean {
    return this.#replaced.has(instance);
  }
}

function isLater(a: Instance, b: Instance): boolean {
  return (a.registeredMs - b.registeredMs || compareText(a.node, b.node)) > 0;
}

class Index {
  readonly #termsOf: (instance: Instance) => readonly string[];
  readonly #sets = new Map<string, Set<Instance>>();

  constructor(termsOf: (instance: Instance) => readonly string[]) {
    this.#termsOf = termsOf;
  }

  under(term: string): Instance[] {
    return [...(this.#sets.get(term) ?? [])];
  }

  countUnder(term: string): number {
    return this.#sets.get(term)?.size ?? 0;
  }

  terms(): string[] {
    return [...this.#sets.keys()];
  }

  replace(previous: Instance | undefined, current: Instance | null): void {
    for (const term of previous ? this.#termsOf(previous) : []) {
      const set = this.#sets.get(term);
      if (set?.delete(previous as Instance) && set.size === 0) this.#sets.delete(term);
    }
    for (const term of current ? this.#termsOf(current) : [])
      this.#sets.set(term, (this.#sets.get(term) ?? new Set()).add(current as Instance));
  }
}

export interface Listed {
  readonly instance: Instance;
  readonly standing: Liveness;
}

export interface InstanceHealth {
  readonly instance: Instance;
  /** False if the instance counts as critical because of its owner. */
  readonly isOwnerUp: boolean;
}

/** Decides which owners count as up. Clients trust an empty list, so a doubtful owner counts as up if its service has no other passing
 *  instance in the list. */
export function withOwnerHealth(listed: readonly Listed[]): InstanceHealth[] {
  const isSure = ({ standing }: Listed): boolean => standing === "up" || standing === "cut";
  const served = new Set(listed.filter((entry) => isSure(entry) && statusOf(entry.instance) === "passing").map(nameOf));
  return listed
    .map((entry) => ({
      key: keyOf(entry.instance),
      instance: entry.instance,
      isOwnerUp: isSure(entry) || (entry.standing === "doubtful" && !served.has(nameOf(entry))),
    }))
    .sort((a, b) => compareText(a.key, b.key));
}

const nameOf = ({ instance }: Listed): string => `${instance.datacenter}/${instance.name.toLowerCase()}`;

/** Hashes of the lower-case tags, so that a query by tag needn't convert the case of all tags of all instances. */
const tagHashes = new WeakMap<readonly string[], Int32Array>();

/** FNV-1a over a text's code units. */
function hashOf(text: string): number {
  let hash = 0x811c9dc5 | 0;
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193);
  return hash;
}

function tagHashesOf({ tags }: Instance): Int32Array {
  const hashes = tagHashes.get(tags) ?? Int32Array.from(tags, (tag) => hashOf(tag.toLowerCase()));
  tagHashes.set(tags, hashes);
  return hashes;
}

/** Returns the instances that have all the tags, ignoring case. */
export function withTags(listed: readonly Listed[], tags: readonly string[]): Listed[] {
  const wanted = [...new Map(tags.map((tag) => [tag.toLowerCase(), tag]))].map(([lower, tag]) => {
    return { tag, lower, hash: hashOf(lower) };
  });
  return listed.filter(({ instance }) =>
    wanted.every(({ tag, lower, hash }) => {
      const hashes = tagHashesOf(instance);
      for (let at = hashes.indexOf(hash); at >= 0; at = hashes.indexOf(hash, at + 1))
        if (instance.tags[at] === tag || instance.tags[at]?.toLowerCase() === lower) return true;
      return false;
    }),
  );
}
