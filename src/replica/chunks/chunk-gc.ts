import { z } from "zod";
import type { Env } from "../../runtime/env/env.ts";
import type { Body } from "../../storage/blobs/manifest.ts";
import type { RowKey } from "../../storage/store.ts";
import { type ReplicaApi, Unavailable } from "../api.ts";
import { type ChunkStore, failed } from "./chunk-store.ts";
import { type ChunkFetcher, ChunkMissing } from "./fetch.ts";
import { type ScanParts, scanReferences } from "./reference-scan.ts";

// Garbage collection of chunks by mark and sweep. Deleting an object removes only its record, so its files would
// otherwise stay forever.

/** Each sweep reads 1/SCRUB_PARTS of the chunks, to find damage in chunks that no client reads. */
const SCRUB_PARTS = 32;
/** 48 bits of a name fit a number, and a million numbers fit a small node's memory. A collision only keeps a chunk too
 *  long. */
const prefixOf = (name: string): number => Number.parseInt(name.slice(0, 12), 16);
/** A Set holds no more than 2^24 numbers. */
const PREFIX_SETS = 64;

const noteSchema = z.object({
  sweeps: z.int().min(0),
  sweptMs: z.number(),
  /** By chunk name: the time since which no record references the chunk. */
  unnamed: z.record(z.string(), z.number()),
});
type Note = z.infer<typeof noteSchema>;

export interface ChunkGcParts extends ScanParts {
  readonly replica: ScanParts["replica"] & Pick<ReplicaApi, "ends" | "readiness">;
  readonly env: Pick<Env, "timers" | "log">;
  readonly chunkStore: ChunkStore;
  readonly fetcher: ChunkFetcher;
  readonly keepMs: () => number;
}

export interface ChunkGcResult {
  readonly chunks: number;
  readonly unnamed: number;
  readonly removed: number;
}

/** Deletes this node's files of chunks that none of this node's records has referenced for some time. No node deletes a
 *  chunk on another node's request, because that node may not have received a record yet. */
export class ChunkGc {
  readonly #parts: ChunkGcParts;
  /** The record at which the last sweep gave up, because its list of chunks was unavailable. Any chunk may be on that
   *  list. */
  stoppedBy: RowKey | null = null;

  constructor(parts: ChunkGcParts) {
    this.#parts = parts;
  }

  /** The time of the last sweep, which survives a restart; 0 if there was none. */
  async sweptMs(): Promise<number> {
    return (await this.#readNote()).sweptMs;
  }

  /** Rejects with Unavailable, and deletes nothing, unless it knows all chunks that records reference. */
  sweep(): Promise<ChunkGcResult> {
    const { chunkStore, replica, keepMs, isStopped } = this.#parts;
    return chunkStore.sweeping(async (remove) => {
      const previous = await this.#readNote();
      const isReferenced = await this.#mark();
      const nowMs = replica.ends.nowMs();
      const note: Note = { sweeps: previous.sweeps + 1, sweptMs: nowMs, unnamed: {} };
      const swept = { chunks: 0, unnamed: 0, removed: 0 };
      const sweepChunk = async (name: string): Promise<void> => {
        const sinceMs = Math.min(previous.unnamed[name] ?? nowMs, nowMs);
        if (isReferenced(name)) {
          if (prefixOf(name) % SCRUB_PARTS === note.sweeps % SCRUB_PARTS) await chunkStore.get(name);
        } else if (nowMs - sinceMs >= keepMs() && (await remove(name))) return void swept.removed++;
        else [note.unnamed[name], swept.unnamed] = [sinceMs, swept.unnamed + 1];
        swept.chunks += 1;
      };
      try {
        for await (const names of chunkStore.blobs.list())
          for (const name of names) if (!isStopped()) await sweepChunk(name);
        await chunkStore.writeNote(JSON.stringify(note));
      } catch (error) {
        failed(error);
      }
      return swept;
    });
  }

  async #mark(): Promise<(name: string) => boolean> {
    const prefixes = Array.from({ length: PREFIX_SETS }, () => new Set<number>());
    const setOf = (prefix: number): Set<number> => prefixes[prefix % PREFIX_SETS] as Set<number>;
    this.#checkCaughtUp();
    for await (const { key, bodies } of scanReferences(this.#parts))
      for (const body of bodies)
        for (const name of await this.#namesOf(key, body)) setOf(prefixOf(name)).add(prefixOf(name));
    this.#checkCaughtUp();
    this.stoppedBy = null;
    return (name) => setOf(prefixOf(name)).has(prefixOf(name));
  }

  #checkCaughtUp(): void {
    if (!this.#parts.replica.readiness.check(true).ready)
      throw new Unavailable("catching-up", "this node is missing records");
  }

  async #namesOf(key: RowKey, body: Body): Promise<string[]> {
    const { chunkStore, fetcher } = this.#parts;
    try {
      return await chunkStore.pinning((pins) => fetcher.namesOf(pins, body, fetcher.sourceFor(key)));
    } catch (error) {
      if (error instanceof ChunkMissing) this.stoppedBy = key;
      throw error;
    }
  }

  /** Losing the note is safe: the node only keeps chunks longer. */
  async #readNote(): Promise<Note> {
    const text = await this.#parts.chunkStore.blobs.readNote().catch(() => "");
    try {
      return noteSchema.parse(JSON.parse(text));
    } catch {
      return { sweeps: 0, sweptMs: 0, unnamed: {} };
    }
  }
}
