import type { Cell, Dot, Row } from "../../../crdt/index.ts";
import { Moved } from "../../cluster/placement/rpc/shard-rpc.ts";
import { MAX_CHARACTER } from "../../kernel/max-character.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { PartitionSeen } from "../../replica/api.ts";
import {
  type ClientWrite,
  type Level,
  levelName,
  type Page,
  RefusedItem,
  type WriteResult,
} from "../../replica/api.ts";
import { EVERYBODY } from "../../security/auth/principal.ts";
import type { Semaphore } from "../../storage/mutex.ts";
import type { RowKey } from "../../storage/store.ts";
import { notMet, waitsFor } from "../consistency/durability.ts";
import { readLevel, type WriteLevel, writeLevel } from "../consistency/levels.ts";
import { isReadable, mustBeReadable, untilReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { livesHere } from "../local-shard.ts";
import { judgedBy, judgeOf } from "../rules/judge.ts";
import { wroteOf } from "../shard/write-position.ts";
import { joinSeen } from "../tokens/join-seen.ts";

export type { Level, Page, PartitionSeen, WriteResult } from "../../replica/api.ts";
export { ignoreTransient, isTransient, Unavailable } from "../../replica/api.ts";

// Row-level access, for protocols that lay out their own data in records. They see each concurrent value with its dot, where other clients
// get a projection. Their rights are about certificates, services and objects, so each protocol checks its own.

/** One write of a gateway. Without `seen` it replaces this node's current values. */
export type Change = Pick<
  ClientWrite,
  "bucket" | "key" | "ops" | "guard" | "life" | "reason" | "settles" | "isOfObjectStore"
> &
  Partial<Pick<ClientWrite, "seen">>;

/** The client for which a gateway writes; null if the node writes by itself. */
export type Writer = { readonly caller: Context["caller"]; readonly id: Context["requestId"] } | null;

/** A page is decoded in one turn of the event loop. */
const PAGE = { limit: 500, maxBytes: 2 ** 20 };
/** As long as a read of the HTTP API waits for other nodes. */
const LEVEL_MS = 3_000;
/** Dots that are looked up in the log at a time. */
const ENTRIES_AT_ONCE = 64;

/** The rows of one replica at this node. Callers call `meetReadLevel` once before the reads that answer a client. */
export class Rows {
  readonly #local: LocalShard;

  constructor(local: LocalShard) {
    this.#local = local;
  }

  get opsMax(): number {
    return this.#local.config.limits.opsPerRequest;
  }

  /** The clocks that hide expired records, and that allow their removal. */
  get clocks(): LocalShard["replica"]["ends"] {
    return this.#local.replica.ends;
  }

  /** The default TTL of a bucket's records; undefined if they don't expire. */
  ttlMsOf(bucket: string): number | undefined {
    return this.#local.plane.state?.buckets.get(bucket)?.ttlMs;
  }

  /** False while this node catches up after a start. */
  isReadable(): boolean {
    return isReadable(this.#local);
  }

  /** Waits until `isReadable`. Throws 503 `catching-up`. */
  mustBeReadable(): Promise<void> {
    return mustBeReadable(this.#local);
  }

  /** Calls `attempt` until it returns a result, or until `isReadable`. Throws 503 `catching-up`. */
  untilReadable<T>(attempt: () => Promise<T | null>): Promise<T | null> {
    return untilReadable(this.#local, attempt);
  }

  /** The buckets that live here, and have records that can be read. */
  async buckets(): Promise<string[]> {
    const { replica } = this.#local;
    const names = (await replica.buckets()).map(({ bucket }) => bucket);
    return names.filter((bucket) => this.livesHere(bucket) && !replica.owners.destroyed.has(bucket));
  }

  livesHere(bucket: string): boolean {
    return livesHere(this.#local, bucket);
  }

  /** A gateway that read from the wrong replica would report existing records as missing. */
  mustLiveHere(bucket: string): void {
    if (this.#local.plane.state && !this.livesHere(bucket)) throw new Moved();
  }

  /** Waits until this node meets the bucket's default read level. Throws 503 `level-not-met`.
   *  @param bucket "" for a read that concerns no particular bucket, and uses the node's level
   *  @param keys null if any record may be read */
  async meetReadLevel(bucket: string, keys: readonly string[] | null = null): Promise<void> {
    const { level, name } = readLevel(this.#local, {}, bucket);
    // The clients of gateways have no session.
    if (level === "node" || level === "session") return;
    const missing = await this.join(level, keys?.map((key) => ({ bucket, key })) ?? null, LEVEL_MS);
    if (missing.length === 0) return;
    this.#local.noteNotMet("read", levelName(name));
    const whose = bucket === "" ? "this node" : `bucket ${bucket}`;
    const why = `r=${name}, the level of ${whose}, was not met within ${LEVEL_MS} ms, for lack of ${missing.join(", ")}: try again`;
    throw new ProblemError("level-not-met", why, { status: 503 });
  }

  /** Fetches these records, or all, from enough nodes to meet a level. Returns the nodes that are missing for that level. */
  async join(level: Level, keys: readonly RowKey[] | null, timeoutMs: number): Promise<readonly string[]> {
    const { replica } = this.#local;
    const partitions = keys
      ? await Promise.all(keys.map(async (key) => (await replica.read(key)).partition))
      : Array.from({ length: 2 ** replica.layout.partitionBits }, (_, partition) => partition);
    return replica.durability.join([...new Set(partitions)], level, timeoutMs);
  }

  /** Waits until enough nodes for a level have these writes. False if they don't in time. */
  spread(wrote: readonly PartitionSeen[], level: Level, timeoutMs: number): Promise<boolean> {
    return this.#local.replica.durability.reach(wrote, level, timeoutMs);
  }

  /** Waits until enough nodes for a level have all that this node has now. False if they don't in time. */
  spreadAll(level: Level, timeoutMs: number): Promise<boolean> {
    const { replica } = this.#local;
    const { seen } = replica.changes(() => false, null);
    return replica.durability.reach(replica.notEverywhere(seen), level, timeoutMs);
  }

  /** Returns a function that counts the writes of a record, deletes included, that this node has made or got since this call. It
   *  gives infinity if the log doesn't have them all. */
  async countingWrites({ bucket, key }: RowKey): Promise<() => Promise<number>> {
    const { replica } = this.#local;
    const { partition, contextVector: before } = await replica.read({ bucket, key });
    return async () => {
      const { sessionVector: after } = await replica.read({ bucket, key });
      const writes = new Set<string>();
      for (const { actor, from, to } of after.missingFrom(before))
        for (let done = from; done < to; done += ENTRIES_AT_ONCE) {
          const length = Math.min(ENTRIES_AT_ONCE, to - done);
          const dots = Array.from({ length }, (_, i) => ({ actor, seq: done + 1 + i }));
          for await (const { entry } of replica.writes(partition, dots)) {
            if (!entry) return Number.POSITIVE_INFINITY;
            if (entry.bucket === bucket && entry.key === key) writes.add(`${actor}:${entry.first}`);
          }
        }
      return writes.size;
    };
  }

  async read(key: RowKey): Promise<Row> {
    this.mustLiveHere(key.bucket);
    return (await this.#local.replica.read(key)).row;
  }

  /** The records after a key, in the order of their keys. */
  page(
    bucket: string,
    prefix: string,
    after: string | undefined,
    limit = PAGE.limit,
    maxBytes = PAGE.maxBytes,
  ): Promise<Page> {
    this.mustLiveHere(bucket);
    return this.#local.replica.scan({ bucket, prefix, limit, maxBytes, ...(after !== undefined && { after }) });
  }

  async *scan(bucket: string, prefix: string): AsyncGenerator<RowKey & { readonly row: Row }> {
    for (let after: string | undefined; ;) {
      const { rows, next } = await this.page(bucket, prefix, after);
      yield* rows;
      if (!next) return;
      after = next.key;
    }
  }

  /** Writes all changes or none. Waits for the default level of the first change's bucket, and rejects like a write over HTTP.
   *  @param slots one of them is held until this node's disk has the changes */
  async write(writer: Writer, changes: readonly Change[], slots?: Semaphore): Promise<WriteResult[]> {
    const local = this.#local;
    const [first] = changes;
    if (!first) return [];
    const awaited = this.levelOf(first.bucket);
    const commit = (): Promise<WriteResult[]> => this.commit(writer, changes);
    const results = await (slots ? slots.run(commit) : commit());
    const wrote = joinSeen(results.map(wroteOf));
    const isNew = results.some(({ dots }) => dots.length > 0);
    if (writer && (await waitsFor(local, awaited, wrote, isNew)) === false) throw notMet(local, awaited, wrote);
    return results;
  }

  /** The default level of a bucket's writes. Throws if the current owners can't meet it. */
  levelOf(bucket: string): WriteLevel {
    return writeLevel(this.#local, {}, bucket);
  }

  /** Like `write`, but waits for this node's disk only. */
  async commit(writer: Writer, changes: readonly Change[]): Promise<WriteResult[]> {
    for (const { bucket } of changes) this.mustLiveHere(bucket);
    const by = writer ? { author: writer.caller.name, requestId: writer.id } : { author: "starling" };
    const requests = changes.map((change): ClientWrite => {
      // The gateway has checked its client's rights, so only the schema check remains. Reserved keys hold its settings and uploads.
      const isJudged = writer !== null && !change.key.startsWith(MAX_CHARACTER);
      const judge = isJudged ? judgeOf(this.#local, EVERYBODY, change) : undefined;
      return { seen: "blind", ...change, ...by, ...judgedBy(judge) };
    });
    return (await this.#local.replica.writeAll(requests, requests.length > 1)).map((result) => {
      if (result instanceof Error) throw result instanceof RefusedItem ? result.refusal : result;
      return result;
    });
  }

  /** Calls the listener after each commit with each record that changed, until the returned function is called. */
  follow(listener: (key: RowKey, row: Row) => void): () => void {
    return this.#local.replica.subscribe((event) => {
      if (event.kind === "committed") listener(event.key, event.row);
    });
  }
}

/** A value of a register, at any place in a record. */
export interface Stored extends Pick<Cell, "dot" | "path" | "stamp"> {
  readonly bytes: Uint8Array;
}

/** All values of a record's registers, concurrent ones included. */
export function storedIn(row: Row): Stored[] {
  return [...row.cells.values()].flatMap(({ dot, path, stamp, content }) =>
    content.kind === "register" ? [{ dot, path, stamp, bytes: content.bytes }] : [],
  );
}

export interface SeenDots {
  readonly dots: readonly Dot[];
}

/** Makes a write replace exactly what was read, so that a value which came meanwhile stays. */
export function seenIn(row: Row): SeenDots {
  return { dots: [...row.cells.values()].map(({ dot }) => dot) };
}

export const REMOVE_ALL: readonly { readonly path: readonly string[]; readonly removeAll: true }[] = [
  { path: [], removeAll: true },
];
