import { z } from "zod";
import { VersionVector } from "../../../crdt/index.ts";
import { fromBase64, toBase64 } from "../../kernel/bytes.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { within } from "../../runtime/async/timeout.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { isMet, type Level, type PartitionSeen, type ReplicaApi, Unavailable } from "../api.ts";
import type { ChunkPeers } from "./peers.ts";
import type { ChunkResync } from "./resync.ts";

// Write acknowledgement for objects. A replicated record is of no use without its chunks, so a write waits for both.

/** How long a write waits for nodes that it doesn't need. */
const BEST_EFFORT_MS = 1_000;
const RECORD_MS = 3_000;
const RETRY_MS = 200;

const holdRequestSchema = z.object({ bucket: z.string(), key: z.string(), partition: z.int(), vector: z.base64() });

export interface ChunkDurabilityParts {
  readonly replica: Pick<ReplicaApi, "durability" | "owners" | "node" | "region" | "waitFor">;
  readonly env: Pick<Env, "timers" | "clock">;
  readonly neighbours: ChunkPeers;
  readonly resync: ChunkResync;
}

/** Waits until other nodes have a write of an object. A node counts only when it has the record and all its chunks. */
export class ChunkDurability {
  readonly #parts: ChunkDurabilityParts;

  constructor(parts: ChunkDurabilityParts) {
    this.#parts = parts;
  }

  /** Clients read back what they wrote immediately, maybe at another node. So this waits briefly until the region's
   *  live nodes have the record. Even at level `auto`, which never fails, it waits until one of them has the chunks.
   *  Resolves to false if a level is unmet. */
  async reach(
    key: RowKey,
    wrote: PartitionSeen,
    { level, timeoutMs }: { readonly level: Level | "node" | "auto"; readonly timeoutMs: number },
    hasChunks: boolean,
  ): Promise<boolean> {
    const { neighbours, replica } = this.#parts;
    const { near } = neighbours;
    const isLevelRequired = level !== "auto" && level !== "node";
    const inRegion = (amount: number): Level => ({ among: "region", amount });
    const [isReached] = await Promise.all([
      isLevelRequired &&
        (hasChunks
          ? this.#withChunks(key, wrote, level, timeoutMs)
          : replica.durability.reach([wrote], level, timeoutMs)),
      near.length > 0 && replica.durability.reach([wrote], inRegion(near.length + 1), BEST_EFFORT_MS),
      near.length > 0 && hasChunks && level === "auto" && this.#withChunks(key, wrote, inRegion(2), BEST_EFFORT_MS),
    ]);
    return isReached || !isLevelRequired;
  }

  async #withChunks(
    key: RowKey,
    { partition, vector }: PartitionSeen,
    level: Level,
    timeoutMs: number,
  ): Promise<boolean> {
    const { neighbours, replica, env } = this.#parts;
    const request = `hold/${JSON.stringify({ bucket: key.bucket, key: key.key, partition, vector: toBase64(vector.encode()) })}`;
    const confirmed = new Set<NodeId>([replica.node]);
    const placed = { owners: replica.owners.all, region: replica.region };
    const isEnough = (): boolean => isMet(level, placed, (node) => confirmed.has(node));
    const targets = replica.owners.others.filter(({ region }) => level.among !== "region" || region === replica.region);
    let isOver = isEnough();
    const enough = new Promise<void>((resolve) => {
      const requestHold = async (node: NodeId): Promise<void> => {
        while (!isOver && !(await neighbours.ask(node, request))) await sleep(env.timers, RETRY_MS);
        if (!isOver) confirmed.add(node);
        if (isEnough()) resolve();
      };
      if (isOver) resolve();
      for (const { id } of targets) void requestHold(id);
    });
    await within(env, timeoutMs, enough);
    isOver = true;
    return isEnough();
  }

  /** Handles a request from another node's `reach`. Rejects with Unavailable. */
  async hold(request: string): Promise<void> {
    const { bucket, key, partition, vector } = holdRequestSchema.parse(JSON.parse(request));
    const seen = { partition, vector: VersionVector.decode(fromBase64(vector)) };
    if ((await this.#parts.replica.waitFor([seen], RECORD_MS)).length > 0)
      throw new Unavailable("catching-up", "the record has not arrived yet");
    await this.#parts.resync.complete({ bucket, key });
  }
}
