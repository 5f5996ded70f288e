import { type Dot, decodeEntry, type Entry, lastSeq, missingBase } from "../../../crdt/index.ts";
import type { ActorId } from "../../kernel/ids.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import type { MemorySizes } from "../../kernel/memory-sizes.ts";
import { checkGroup } from "./entries.ts";
import type { PeerHost } from "./host.ts";

// Delivers pulled entries after the entries that they depend on (crdt/causal-delivery.ts).
//
// A peer sends the entries of one actor in one partition at a time. But if several nodes take turns at a record, each
// of their entries waits for an entry of another actor, and an entry of an atomic batch waits for other partitions. A
// long backlog of such entries doesn't fit into the buffer for early entries. So this reads several ranges side by
// side, and merges them.

/** How many bytes of entries are applied together. */
const BATCH_BYTES = 128 * 2 ** 10;

/** Fetches one page of an actor's entries. The page is empty if the peer doesn't have the entry at `from`. */
export type FetchPage = (partition: number, actor: ActorId, from: number) => Promise<readonly Uint8Array[]>;

/** By `rangeOf`, the rest of each fetched page, the last entry first. */
export type Pages = LruMap<string, Uint8Array[]>;

export function newPages({ pulledBytes }: MemorySizes): Pages {
  return new LruMap(pulledBytes);
}

type Host = Pick<PeerHost, "partitions" | "partition" | "takeEntries">;

const rangeOf = (partition: number, actor: ActorId): string => `${partition} ${actor}`;

/** Delivers one page of entries, and everything that they wait for. */
export class CausalPull {
  readonly #host: Host;
  readonly #fetch: FetchPage;
  readonly #pages: Pages;
  /** By range, the last seq that was delivered or is in the batch. */
  readonly #delivered = new Map<string, number>();
  /** The ranges in which an entry is waiting for its dependencies. */
  readonly #waiting = new Set<string>();
  #batch: Uint8Array[] = [];
  #batchBytes = 0;

  /** @param pages what earlier pulls from this peer have fetched and not needed */
  constructor(host: Host, fetch: FetchPage, pages: Pages) {
    this.#host = host;
    this.#fetch = fetch;
    this.#pages = pages;
  }

  /** Stops at the first entry whose dependencies the peer can't send. Rejects with LinkError, InputError or
   *  Unavailable. */
  async deliver(partition: number, page: readonly Uint8Array[]): Promise<void> {
    for (const body of page) if (!(await this.#add(partition, decodeEntry(body), body))) break;
    await this.#flush();
  }

  /** Adds an entry to the batch, after its dependencies. Resolves with false if one of them is unavailable. */
  async #add(partition: number, entry: Entry, body: Uint8Array): Promise<boolean> {
    const { actor, group } = entry;
    const range = rangeOf(partition, actor);
    if (this.#seq(partition, actor) >= lastSeq(entry)) return true;
    if (this.#seq(partition, actor) + 1 !== entry.first || this.#waiting.has(range)) return false;
    checkGroup(entry, partition, this.#host.partitions.length);
    this.#waiting.add(range);
    const known = { covers: (dot: Dot) => this.#seq(partition, dot.actor) >= dot.seq };
    for (let base = missingBase(known, entry); base; base = missingBase(known, entry))
      if (!(await this.#reach(partition, base))) return false;
    for (const run of group?.elsewhere ?? [])
      if (!this.#waiting.has(rangeOf(run.partition, actor)))
        if (!(await this.#reach(run.partition, { actor, seq: run.last }))) return false;
    this.#waiting.delete(range);
    this.#delivered.set(range, lastSeq(entry));
    this.#batch.push(body);
    this.#batchBytes += body.length;
    if (this.#batchBytes >= BATCH_BYTES) await this.#flush();
    return true;
  }

  /** Adds an actor's entries up to this dot, and the rest of the dot's group. */
  async #reach(partition: number, { actor, seq }: Dot): Promise<boolean> {
    for (let to = seq; this.#seq(partition, actor) < to;) {
      const body = await this.#next(partition, actor);
      const entry = body && decodeEntry(body);
      if (!body || entry?.actor !== actor || !(await this.#add(partition, entry, body))) return false;
      to = Math.max(to, entry.group?.last ?? 0);
    }
    return true;
  }

  /** Takes the next fetched entry of a range. Other peers may have delivered it in the meantime. */
  async #next(partition: number, actor: ActorId): Promise<Uint8Array | undefined> {
    const range = rangeOf(partition, actor);
    let page = this.#pages.get(range);
    if (!page) {
      const from = this.#seq(partition, actor) + 1;
      page = [...(await this.#fetch(partition, actor, from))].reverse();
      // A page that brings nothing new would be fetched again and again.
      if (!page[0] || lastSeq(decodeEntry(page[0])) < from) return undefined;
      const bytes = page.reduce((sum, { length }) => sum + length, 0);
      this.#pages.set(range, page, bytes);
    }
    if (page.length === 1) this.#pages.delete(range);
    return page.pop();
  }

  #seq(partition: number, actor: ActorId): number {
    const applied = this.#host.partition(partition).state.vector.seq(actor);
    return Math.max(applied, this.#delivered.get(rangeOf(partition, actor)) ?? 0);
  }

  async #flush(): Promise<void> {
    const batch = this.#batch;
    [this.#batch, this.#batchBytes] = [[], 0];
    if (batch.length > 0) await this.#host.takeEntries(batch);
  }
}
