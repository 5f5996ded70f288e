import { type IdempotencyKey, REQUEST_BODY_BYTES, REQUEST_ID_BYTES } from "../../../../crdt/index.ts";
import { concatBytes, EMPTY_BYTES, utf8 } from "../../../kernel/bytes.ts";
import { parseActorId } from "../../../kernel/ids.ts";
import { type PartitionSeen, Unavailable } from "../../../replica/api.ts";
import type { MigratedRecord, MigrationSource } from "../../../replica/migration/source.ts";
import type { Replica } from "../../../replica/replica.ts";
import { seenOf } from "../../../replica/types/records.ts";
import { ignoreTransient } from "../../../replica/types/transient-errors.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { shardsNamed } from "./homes.ts";
import type { LocalReplica, Replicas } from "./replicas.ts";
import type { MigrationRpcHandlers } from "./rpc-client.ts";
import {
  type EncodedVectors,
  type MigrationRequest,
  type MigrationResponse,
  packed,
  unpacked,
  type Vectors,
} from "./rpc-messages.ts";
import type { VectorCodec } from "./vector-codec.ts";
import { CutoverWatermarks } from "./watermarks.ts";

// The server side of the migration RPC.

/** Entries that are being pushed to this node anyway arrive within this time. */
const PUSHED_MS = 30;
/** How long a node waits for missing entries before it reports them. */
const FETCH_MS = 1_500;
const MAJORITY = { among: "owners", amount: "majority" } as const;

/** The writes of one move to one replica. They run one at a time, and an overtaken write is refused because its records are older. */
interface WriteQueue {
  last: { readonly attempt: number; readonly serial: number };
  done: Promise<unknown>;
}

/** What this node does for the coordinators of moves, and for nodes that have found stray records. */
export class MigrationRpcServer {
  readonly #env: Env;
  readonly #replicas: Replicas;
  readonly #codec: VectorCodec;
  readonly #watermarks = new WeakMap<Replica, CutoverWatermarks>();
  readonly #writeQueues = new WeakMap<Replica, Map<string, WriteQueue>>();
  readonly #fetching = new WeakSet<Replica>();

  constructor(env: Env, replicas: Replicas, codec: VectorCodec) {
    this.#codec = codec;
    this.#env = env;
    this.#replicas = replicas;
  }

  readonly handlers: Omit<MigrationRpcHandlers, "progress" | "chunk" | "chunks-held" | "buckets" | "resharding"> = {
    stand: (request) => this.#positions(request),
    level: (request) => this.#awaitVectors(request),
    begin: async ({ bucket, shard }) => {
      const replica = this.#replicas.ready(shard);
      const records = (await replica.buckets()).find((entry) => entry.bucket === bucket)?.rows ?? 0;
      const vectors = this.#encode(shard, await replica.bucketTransfer.source.vectors());
      return { vectors, actor: replica.actor(), records, selling: replica.bucketTransfer.selling() };
    },
    page: async (request) => {
      const { bucket, among, after } = request;
      const { source } = await this.#sourceFor(request);
      const { records, next } = await (among === null
        ? source.page(bucket, after)
        : source.receipts(bucket, among, after));
      return { records: records.map(packed), next };
    },
    read: async (request) =>
      (await (await this.#sourceFor(request)).source.read(request.bucket, request.keys)).map(packed),
    holds: async (request) => (await this.#sourceFor(request)).source.holds(request.bucket, request.after),
    changes: async (request) => {
      const except = request.except === null ? null : parseActorId(request.except);
      const { source, atLeast } = await this.#sourceFor(request);
      const { bucket, shard } = request;
      const wanted = request.upTo && (await this.#codec.decode(shard, request.upTo));
      const changes = await source.changes(bucket, atLeast, except, wanted);
      if (!changes) return null;
      const { records, holds, told, upTo, isEnd } = changes;
      const response = { records: records.map(packed), holds: [...holds], told: this.#encode(shard, told), isEnd };
      return isEnd ? response : { ...response, upTo: this.#encode(shard, upTo) };
    },
    write: (request) => this.#write(request),
    clear: async ({ bucket, shard, attempt, after, upTo: encoded }) => {
      const upTo = encoded && (await this.#codec.decode(shard, encoded));
      return this.#replicas.ready(shard).bucketTransfer.clear(bucket, after, { attempt, upTo });
    },
    runs: (request) => this.#codec.runs(request),
    strays: (request) => this.#takeStrays(request),
    ping: async () => null,
  };

  /** Frees what past moves have left in memory and on disk. No move may be running. Rejects with Unavailable. */
  async forget(): Promise<void> {
    this.#codec.forget();
    await Promise.all(this.#replicas.all.map(({ replica }) => this.#watermarksOf(replica).forget()));
  }

  #encode(shard: number, vectors: Vectors): EncodedVectors {
    return this.#codec.encode(this.#replicas.open(shard).shard, vectors);
  }

  /** The fence is up before the vectors are read, so no write of an earlier phase comes after them. */
  async #positions({ bucket, phaseSince }: MigrationRequest<"stand">): Promise<MigrationResponse<"stand">> {
    const replicas = this.#replicas;
    const { state } = replicas;
    const move = state.moves.get(bucket);
    if (move?.phaseSince !== phaseSince) throw new Unavailable("move-waits", "the move has gone on");
    replicas.raiseFences();
    if (move.phase !== "preparing" && move.phase !== "copying") await replicas.keepState();
    const here = await replicas.among([...shardsNamed(state, move.from), ...shardsNamed(state, move.to)]);
    if (move.phase === "preparing") for (const local of here) replicas.mustHaveKeys(local);
    const positionOf = async ({
      shard,
      replica,
      chunks,
    }: LocalReplica): Promise<MigrationResponse<"stand">[number]> => {
      const watermarks = this.#watermarksOf(replica);
      if (move.phase === "copying" && shard.home === move.from) await watermarks.prepare();
      const stopped = move.phase === "clearing" ? watermarks.of(move.since) : null;
      return {
        shard: shard.number,
        vectors: this.#codec.encode(shard, await replica.bucketTransfer.source.vectors()),
        hasRecords: move.phase === "preparing" && (await replica.bucketTransfer.source.has(bucket)),
        stopped: stopped && this.#codec.encode(shard, stopped),
        selling: replica.bucketTransfer.selling(),
        ...(chunks.isBegun && { mayHaveChunks: true as const }),
      };
    };
    return Promise.all(here.map(positionOf));
  }

  async #awaitVectors({ shards, stoppedIn }: MigrationRequest<"level">): Promise<null> {
    const awaitShard = async ({
      shard,
      vectors: encoded,
    }: MigrationRequest<"level">["shards"][number]): Promise<void> => {
      const vectors = await this.#codec.decode(shard, encoded);
      const here = this.#replicas.open(shard);
      await this.#reach(here, vectors);
      if (stoppedIn !== null) await this.#watermarksOf(here.replica).keep(this.#replicas.state, stoppedIn, vectors);
    };
    await Promise.all(shards.map(awaitShard));
    return null;
  }

  async #reach({ shard, replica }: LocalReplica, vectors: Vectors): Promise<void> {
    const missing = await replica.waitFor(nonEmptySeenOf(vectors), PUSHED_MS);
    if (missing.length === 0) return;
    if (!this.#fetching.has(replica)) {
      this.#fetching.add(replica);
      void replica
        .syncNow()
        .catch(ignoreTransient)
        .then(() => this.#fetching.delete(replica));
    }
    if ((await replica.waitFor(missing, FETCH_MS)).length > 0)
      throw new Unavailable("move-waits", `it lacks writes that other nodes have in ${shard.name}`);
  }

  async #sourceFor({
    bucket,
    shard,
    atLeast: encoded,
  }: Omit<MigrationRequest<"read">, "keys">): Promise<{ readonly source: MigrationSource; readonly atLeast: Vectors }> {
    const atLeast = await this.#codec.decode(shard, encoded);
    const replica = this.#replicas.ready(shard);
    replica.owners.mustServe(bucket);
    await this.#reach(this.#replicas.open(shard), atLeast);
    return { source: replica.bucketTransfer.source, atLeast };
  }

  async #write({ bucket, shard, attempt, serial, records, ended }: MigrationRequest<"write">): Promise<null> {
    const replica = this.#replicas.ready(shard);
    const { moves } = this.#replicas.state;
    const all = new Map([...(this.#writeQueues.get(replica) ?? [])].filter(([name]) => moves.has(name)));
    const queue = all.get(bucket) ?? { last: { attempt, serial }, done: Promise.resolve() };
    this.#writeQueues.set(replica, all.set(bucket, queue));
    if ((attempt - queue.last.attempt || serial - queue.last.serial) < 0)
      throw new Unavailable("move-waits", "a later write has overtaken this one");
    queue.last = { attempt, serial };
    const write = (): Promise<void> =>
      replica.bucketTransfer.migrate(bucket, records.map(unpacked), attempt, new Set(ended));
    queue.done = queue.done.then(write, write);
    await queue.done;
    return null;
  }

  /** The caller deletes the strays after this response, so a majority of holders must have them first. */
  async #takeStrays({ bucket, shard, records, ended }: MigrationRequest<"strays">): Promise<null> {
    const replica = this.#replicas.ready(shard);
    await replica.bucketTransfer.putBeside(
      bucket,
      records.map(unpacked),
      (record) => this.#idempotencyKeyOf(record),
      new Set(ended),
    );
    if (await replica.durability.reach(nonEmptySeenOf(replica.written()), MAJORITY, FETCH_MS)) return null;
    throw new Unavailable("move-waits", "most holders lack the stray records");
  }

  #idempotencyKeyOf({ body }: MigratedRecord): IdempotencyKey {
    const name = this.#env.sha256(concatBytes([utf8("stray record "), body ?? EMPTY_BYTES]));
    return {
      id: name.slice(0, REQUEST_ID_BYTES),
      body: name.slice(REQUEST_ID_BYTES, REQUEST_ID_BYTES + REQUEST_BODY_BYTES),
    };
  }

  #watermarksOf(replica: Replica): CutoverWatermarks {
    const watermarks = this.#watermarks.get(replica) ?? new CutoverWatermarks(replica, replica.vectors.runs);
    this.#watermarks.set(replica, watermarks);
    return watermarks;
  }
}

function nonEmptySeenOf(vectors: readonly PartitionSeen["vector"][]): PartitionSeen[] {
  return seenOf(vectors).filter(({ vector }) => vector.size > 0);
}
