import type { NodeId } from "../../kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import { isTransient, Unavailable } from "../api.ts";
import { type ChunkStore, failed } from "./chunk-store.ts";
import type { ChunkFetcher } from "./fetch.ts";
import type { ChunkPeers } from "./peers.ts";
import { type ScanParts, scanReferences, throwIfStopped } from "./reference-scan.ts";
import type { ChunkTraffic } from "./traffic.ts";

// Handoff of chunks before a node is decommissioned or gives up a shard, because it may be the only node that has them.

const NAMES_AT_ONCE = 32;

export interface ChunkHandoffParts extends ScanParts {
  readonly env: Pick<Env, "timers" | "log">;
  readonly chunkStore: ChunkStore;
  readonly fetcher: ChunkFetcher;
  readonly neighbours: ChunkPeers;
  readonly traffic: ChunkTraffic;
  /** Which of the other owners must have the chunks. It is the same as for records. */
  readonly handOverTo: "most" | "all";
}

/** Lets a leaving node wait until the other nodes have its chunks. */
export class ChunkHandoff {
  readonly #parts: ChunkHandoffParts;
  #isRunning = false;
  #doneFor: { readonly attempt: unknown; readonly owners: unknown } | null = null;

  constructor(parts: ChunkHandoffParts) {
    this.#parts = parts;
  }

  /** Starts or continues the handoff. Poll it until it returns true.
   *  @param attempt identifies one attempt to leave */
  isDone(attempt: unknown): boolean {
    const done = this.#doneFor;
    if (done && done.attempt === attempt && done.owners === this.#parts.replica.owners.all) return true;
    if (!this.#isRunning) void this.#run(attempt);
    return false;
  }

  async #run(attempt: unknown): Promise<void> {
    this.#isRunning = true;
    const owners = this.#parts.replica.owners.all;
    try {
      let names: string[] = [];
      for await (const name of this.#needed()) {
        if (names.push(name) < NAMES_AT_ONCE) continue;
        await this.#push(names);
        names = [];
      }
      await this.#push(names);
      this.#doneFor = { attempt, owners };
    } catch (error) {
      if (!isTransient(error)) throw error;
      this.#parts.env.log.info("chunks.not-handed-over", { reason: error.message });
    } finally {
      this.#isRunning = false;
    }
  }

  /** If a record or a list of chunks can't be read, any chunk may be needed. */
  async *#needed(): AsyncGenerator<string> {
    try {
      return yield* this.#held();
    } catch (error) {
      if (!isTransient(error)) throw error;
    }
    throwIfStopped(this.#parts);
    try {
      for await (const names of this.#parts.chunkStore.blobs.list()) yield* names;
    } catch (error) {
      failed(error);
    }
  }

  /** The chunks that records reference, and of which this node has an intact file. */
  async *#held(): AsyncGenerator<string> {
    const { chunkStore, fetcher } = this.#parts;
    for await (const { bodies } of scanReferences(this.#parts))
      for (const body of bodies)
        yield* await chunkStore.pinning(async (pins) => {
          const held: string[] = [];
          for (const name of await fetcher.namesOf(pins, body)) if (await chunkStore.has(pins, name)) held.push(name);
          return held;
        });
  }

  async #push(names: readonly string[]): Promise<void> {
    if (names.length === 0) return;
    const { neighbours, replica, handOverTo } = this.#parts;
    const results = await Promise.all(neighbours.live.map((node) => this.#pushTo(node, names)));
    const takers = results.filter(Boolean).length;
    const others = replica.owners.others.length;
    if (2 * takers <= others || (handOverTo === "all" && takers < others))
      throw new Unavailable("not-handed-over", "too few other nodes took this node's chunks");
  }

  /** Pushes the chunks, because other nodes fetch only from owners, and they don't count a draining node as an
   *  owner. */
  async #pushTo(node: NodeId, names: readonly string[]): Promise<boolean> {
    const { neighbours, chunkStore, traffic } = this.#parts;
    const has = await neighbours.ask(node, `has/${names.join()}`);
    if (!has) return false;
    for (const name of names.filter((_, at) => !has[at])) {
      const isRefused = await traffic.relay(async () => {
        const bytes = await chunkStore.get(name);
        return bytes && !(await neighbours.ask(node, "put/", bytes));
      });
      if (isRefused) return false;
    }
    return true;
  }
}
