import type { Change, Device, Edit, News, Stored } from "../../../src/client/offline/device.ts";

/** What a device takes from its test. */
export type Surroundings = Pick<Device, "nowMs" | "monotonicMs" | "after" | "random">;

export interface MemoryTab extends Device {
  /** Ends the tab without a word, as a crash does. */
  kill(): void;
}

interface Open {
  hear?: (news: News) => void;
  lead?: (() => Promise<void>) | undefined;
  isLeading?: boolean;
}

/** One copy's disk, lock and channel, in memory. */
export class MemoryDevice {
  copy = new Map<string | number, Stored>();
  queue = new Map<number, Edit>();
  /** A full disk refuses each write that stores something. */
  isFull = false;
  readonly #around: Surroundings;
  readonly #tabs = new Set<Open>();
  #lastNumber = 0;

  constructor(around: Surroundings) {
    this.#around = around;
  }

  /** Another device with what this one's disk has now. */
  backup(): MemoryDevice {
    const other = new MemoryDevice(this.#around);
    [other.copy, other.queue, other.#lastNumber] = structuredClone([this.copy, this.queue, this.#lastNumber] as const);
    return other;
  }

  tab(): MemoryTab {
    const { random } = this.#around;
    const own: Open = {};
    this.#tabs.add(own);
    const close = (): void => {
      this.#tabs.delete(own);
      this.#grant();
    };
    const ifOpen = async <T>(work: () => T): Promise<T> => {
      if (!this.#tabs.has(own)) throw new Error("this tab has ended");
      return structuredClone(work());
    };
    const tell = (news: News): void => {
      const sent = structuredClone(news);
      for (const other of this.#tabs) if (other !== own) void Promise.resolve().then(() => other.hear?.(sent));
    };
    const edits = (): Edit[] => [...this.queue.values()].sort((a, b) => a.n - b.n);
    return {
      read: () => ifOpen(() => [[...this.copy.values()], edits()] as const),
      queued: (last) => ifOpen(() => edits().filter(({ n }) => n > last)),
      write: (changes, ifQueued) =>
        ifOpen(() => (ifQueued && !this.queue.has(ifQueued) ? null : this.#write(structuredClone(changes)))),
      remove: async (check) => {
        // The client of the last release passes no check.
        await check?.();
        for (const other of this.#tabs) other.hear?.({ isClosed: true });
        this.#tabs.clear();
        [this.copy, this.queue] = [new Map(), new Map()];
      },
      close,
      kill: () => {
        close();
        own.hear?.({ isClosed: true });
      },
      lock: (lead) => {
        own.lead = lead;
        this.#grant();
      },
      tell: (news) => void (this.#tabs.has(own) && tell(news)),
      listen: (hear) => {
        own.hear = hear;
      },
      ...this.#around,
      newName: () => [random(), random()].map((part) => part.toString(36).slice(2)).join("-"),
    };
  }

  #grant(): void {
    const tabs = [...this.#tabs];
    const next = tabs.some(({ isLeading }) => isLeading) ? undefined : tabs.find(({ lead }) => lead);
    if (!next) return;
    next.isLeading = true;
    void Promise.resolve().then(next.lead);
  }

  #write(changes: readonly Change[]): unknown {
    if (this.isFull && changes.some(([, , value]) => value))
      throw Object.assign(new Error("the disk is full"), { name: "QuotaExceededError" });
    const keys = changes.map(([table, key, value]) => {
      const store: Map<string | number, unknown> = this[table];
      if (!value) return key === undefined ? store.clear() : store.delete(key);
      // IndexedDB would take this key, and never give a number again.
      if (key === Infinity) throw new Error("an edit without a number was stored");
      const at = key ?? ++this.#lastNumber;
      store.set(at, table === "queue" ? { ...value, n: at } : value);
      return at;
    });
    return keys[0];
  }
}
