import { decodeRow } from "../../../../crdt/index.ts";
import { Unavailable } from "../../../replica/api.ts";
import type { ChunkSource } from "../../../replica/chunks/fetch.ts";
import type { MigratedRecord } from "../../../replica/migration/source.ts";
import { ignoreTransient } from "../../../replica/types/transient-errors.ts";
import { pollUntil } from "../../../runtime/async/timeout.ts";
import { type Body, bodiesIn } from "../../../storage/blobs/manifest.ts";
import { type Shard, shardNumbered, shardOfKey } from "../shard-map.ts";
import { type Attempt, inOrder, type MigrationContext } from "./attempt.ts";
import { holding, serving } from "./homes.ts";
import type { LocalReplica, Replicas } from "./replicas.ts";
import { allOf, SHORT_MS } from "./rpc-client.ts";
import { type MigrationRequest, unpacked } from "./rpc-messages.ts";

// The chunks of objects follow their records to another home. The new holders pull them, and the old home keeps its records until then.

/** How long a node waits for missing chunks before it reports them. */
const FETCH_MS = 1_500;
const AT_MAJORITY = { level: { among: "owners", amount: "majority" }, timeoutMs: 10_000 } as const;

export function bodiesOf({ body }: MigratedRecord): Body[] {
  return body?.length ? bodiesIn(decodeRow(body)) : [];
}

/** For the coordinator: resolves once all holders of these shards have the chunks of their records. Rejects with Unavailable. */
export async function mustHaveChunks(
  { context, bucket, now: { state } }: Attempt,
  shards: readonly Shard[],
): Promise<void> {
  const replicas = shards.flatMap((shard) => serving(state, shard).map((node) => ({ node, shard: shard.number })));
  await allOf(
    [...Map.groupBy(replicas, ({ node }) => node)].map(([node, own]) =>
      context.calls.call(node, "chunks-held", { bucket, shards: own.map(({ shard }) => shard) }, SHORT_MS),
    ),
  );
}

/** A holder's part in the transfer. Methods reject with Unavailable. */
export class ChunkTransfer {
  readonly #context: MigrationContext;
  readonly #replicas: Replicas;

  constructor(context: MigrationContext, replicas: Replicas) {
    this.#context = context;
    this.#replicas = replicas;
  }

  /** Lets a replica fetch chunks from the old home while a bucket moves to it. */
  connect({ replica, chunks }: LocalReplica): void {
    const { plane, hashing } = this.#context;
    chunks.fetcher.sourceFor = (key) => {
      const phase = replica.owners.isListed(key) ? undefined : plane.state?.moves.get(key.bucket)?.phase;
      const isComing = phase === "copying" || phase === "closing";
      return isComing ? this.#sourceAt(shardOfKey(this.#replicas.state, hashing, key).number) : undefined;
    };
  }

  #sourceAt(number: number): ChunkSource {
    const context = this.#context;
    return async (name) => {
      const { state } = this.#replicas;
      const shard = shardNumbered(state, number);
      // No table says which member still has the folder of a retired shard.
      for (const node of inOrder(context, shard ? holding(state, shard) : [...state.members.keys()].sort())) {
        const bytes = await context.calls.call(node, "chunk", { shard: number, name }).catch(ignoreTransient);
        if (bytes) return bytes;
      }
      return null;
    };
  }

  async chunk({ shard, name }: MigrationRequest<"chunk">): Promise<Uint8Array | null> {
    return this.#replicas.open(shard).chunks.chunkStore.get(name);
  }

  async mustHoldAll({ bucket, shards }: MigrationRequest<"chunks-held">): Promise<null> {
    const all = shards.map((shard) => this.#replicas.open(shard).chunks);
    const incomplete = (): typeof all => all.filter((chunks) => chunks.incompleteIn(bucket) !== 0);
    if (await pollUntil(this.#context.env, () => incomplete().length === 0, FETCH_MS)) return null;
    const [lastError] = incomplete().flatMap((chunks) => chunks.figures()?.trouble ?? []);
    const why = lastError
      ? `it lacks files of objects, and its health check names one: ${lastError}`
      : "it is copying the files of objects";
    throw new Unavailable("move-waits", why);
  }

  /** Writes stray records while this node holds their chunks. Most holders must get them, since the old home deletes them next. */
  async withChunksOf(
    { bucket, shard, records, chunksIn }: MigrationRequest<"strays">,
    write: () => Promise<null>,
  ): Promise<null> {
    if (chunksIn === undefined) return write();
    const { replica, chunks } = this.#replicas.open(shard);
    const objects = records.map(unpacked).filter((record) => bodiesOf(record).length > 0);
    chunks.begin();
    await chunks.chunkStore.pinning(async (pins) => {
      for (const body of objects.flatMap(bodiesOf)) await chunks.fetcher.hold(pins, body, this.#sourceAt(chunksIn));
      await write();
    });
    for (const { key } of objects) {
      const { partition, sessionVector: vector } = await replica.read({ bucket, key });
      if (!(await chunks.durability.reach({ bucket, key }, { partition, vector }, AT_MAJORITY, true)))
        throw new Unavailable("move-waits", "most holders lack the files of stray objects");
    }
    return null;
  }
}
