// What the nodes must return for each key that a client has written. A key has one writer at a time.

import type { Call } from "./http.ts";
import { Setback } from "./setbacks.ts";
import { Fingerprint, KIB, sizeOf, type Value } from "./values.ts";

/** Where HTTP reads a value, whichever protocol has written it. */
export interface Address extends Pick<Call, "path" | "port" | "headers"> {
  /** The path of a DELETE, if it differs. */
  readonly deletionPath?: string;
  /** Whether later rounds need the value. */
  readonly isLasting?: boolean;
}

/** Null stands for an absent key. */
export type Change = readonly [Address, Value | null];

interface Entry {
  readonly address: Address;
  acknowledged: Value | null;
  /** The later writes, whose outcome is unknown. */
  uncertain: (Value | null)[];
}

const LARGE_BYTES = 16 * KIB;

export class Ledger {
  readonly #entries = new Map<string, Entry>();
  readonly #changed = new Set<Entry>();

  /** Runs a write, and records its outcome. */
  async record(changes: readonly Change[], write: () => Promise<unknown>): Promise<void> {
    try {
      await write();
    } catch (error) {
      const mayBeApplied = !(error instanceof Setback) || error.mayBeApplied;
      if (mayBeApplied) for (const [address, value] of changes) this.#change(address).uncertain.push(value);
      throw error;
    }
    for (const [address, value] of changes)
      Object.assign(this.#change(address), { acknowledged: value, uncertain: [] });
  }

  all(): Address[] {
    return Array.from(this.#entries.values(), ({ address }) => address);
  }

  /** The keys that were written since the last call. */
  takeChanged(): Address[] {
    const changed = Array.from(this.#changed, ({ address }) => address);
    this.#changed.clear();
    return changed;
  }

  /** The keys that take much space on the nodes' disks, and that no later round needs. */
  disposable(): Address[] {
    const isLarge = (value: Value | null): boolean => value !== null && sizeOf(value) > LARGE_BYTES;
    return [...this.#entries.values()]
      .filter(
        ({ address, acknowledged, uncertain }) => !address.isLasting && [acknowledged, ...uncertain].some(isLarge),
      )
      .map(({ address }) => address);
  }

  /** Says what is wrong with a value that a node has returned, or returns undefined. */
  mismatch({ path }: Address, found: Fingerprint | null): string | undefined {
    const { acknowledged = null, uncertain = [] } = this.#entries.get(path) ?? {};
    const describe = (value: Value | null): string => String(value ? new Fingerprint().add(...value) : "nothing");
    const description = String(found ?? "nothing");
    if ([acknowledged, ...uncertain].some((value) => describe(value) === description)) return undefined;
    return `${path} has ${description}, but the acknowledged writes leave ${describe(acknowledged)}`;
  }

  #change(address: Address): Entry {
    const entry = this.#entries.getOrInsert(address.path, { address, acknowledged: null, uncertain: [] });
    this.#changed.add(entry);
    return entry;
  }
}
