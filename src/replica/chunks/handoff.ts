import type { NodeId } from "../../core/kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import { isTransient, Unavailable } from "../api.ts";
import type { ChunkStore } from "./chunk-store.ts";
import type { ChunkFetcher } from "./fetch.ts";
import type { ChunkPeers } from "./peers.ts";
import { type SurveyParts, scanReferences } from "./reference-scan.ts";

// Handoff of chunks before a node is decommissioned, because it may have their only copies.

const NAMES_AT_ONCE = 32;

export interface ChunkHandoffParts extends SurveyParts {
  readonly env: Pick<Env, "timers" | "log">;
  readonly chunkStore: ChunkStore;
  readonly fetcher: ChunkFetcher;
  readonly neighbours: ChunkPeers;
}

/** Lets a node that leaves wait until the other nodes have its chunks. */
export class ChunkHandoff {
  readonly #parts: ChunkHandoffParts;
  #isRunning = false;
  #doneFor: unknown = null;

  constructor(parts: ChunkHandoffParts) {
    this.#parts = parts;
  }

  /** Begins the work, or goes on with it. Keep calling until this is true.
   *  @param mark stands for one attempt to leave */
  isDone(mark: unknown): boolean {
    if (this.#doneFor === mark) return true;
    if (!this.#isRunning) void this.#run(mark);
    return false;
  }

  async #run(mark: unknown): Promise<void> {
    this.#isRunning = true;
    try {
      let names: string[] = [];
      for await (const name of this.#held()) {
        if (names.push(name) < NAMES_AT_ONCE) continue;
        await this.#give(names);
        names = [];
      }
      await this.#give(names);
      this.#doneFor = mark;
    } catch (error) {
      if (!isTransient(error)) throw error;
      this.#parts.env.log.info("chunks.not-handed-over", { reason: error.message });
    } finally {
      this.#isRunning = false;
    }
  }

  /** The chunks that records name, and of which this node has a sound copy. */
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

  /** Like records, chunks must be at more than half of the other owners. */
  async #give(names: readonly string[]): Promise<void> {
    if (names.length === 0) return;
    const { neighbours, replica } = this.#parts;
    const answers = await Promise.all(neighbours.live.map((node) => this.#giveTo(node, names)));
    if (2 * answers.filter(Boolean).length <= replica.owners.others.length)
      throw new Unavailable("not-handed-over", "too few other nodes took this node's chunks");
  }

  /** Other nodes ask only owners for chunks, and a node that drains is no owner to them. */
  async #giveTo(node: NodeId, names: readonly string[]): Promise<boolean> {
    const { neighbours, chunkStore } = this.#parts;
    const has = await neighbours.ask(node, `has/${names.join()}`);
    if (!has) return false;
    for (const name of names.filter((_, at) => !has[at])) {
      const bytes = await chunkStore.get(name);
      if (bytes && !(await neighbours.ask(node, "put/", bytes))) return false;
    }
    return true;
  }
}
