import { EVERYWHERE_NAME } from "../../../core/metadata/homes.ts";
import {
  type Change,
  joinSeen,
  type Level,
  LocalBodies,
  type LocalShard,
  type ObjectRouter,
  type PartitionSeen,
  Rows,
  type WriteResult,
  type Writer,
  wroteOf,
} from "../../../db/api.ts";
import { OWN_KEYS } from "../../../storage/blobs/manifest.ts";
import type { RowKey } from "../../../storage/store.ts";
import { s3Error } from "../wire/errors.ts";
import { type S3Parts, StorageBase } from "./storage-base.ts";

/** How long a node waits for other nodes before it responds from its own records. */
const PEER_TIMEOUT_MS = 1_000;
/** Other nodes have had time to fetch the chunks of older uploads. */
const LAST_UPLOADS_MAX = 64;

interface LastUpload {
  readonly key: RowKey;
  readonly wrote: PartitionSeen;
}

/** How far a node searches for a missing record. Objects are searched for only within the region, so that a miss stays fast. */
export type LookupScope = "region" | "everywhere";

/** The records and chunks of one replica at this node. Its writes wait for other holders, because S3's clients expect to read their
 *  writes at any node. */
export class ShardStorage extends StorageBase {
  readonly records: Rows;
  readonly bodies: LocalBodies;
  readonly #isEverywhere: boolean;
  readonly #lastUploads = new Set<LastUpload>();

  constructor(parts: S3Parts, router: ObjectRouter, local: LocalShard) {
    super(parts, router);
    this.records = new Rows(local);
    this.bodies = new LocalBodies(local);
    this.#isEverywhere = local.shard.home === EVERYWHERE_NAME;
  }

  /** The level that covers all live nodes in the scope; null if there is no other live node. */
  #levelOf(reach: LookupScope): Level | null {
    return this.bodies.levelOfLive(reach === "region" ? "region" : "owners");
  }

  /** Fetches a record, or all records, from other nodes. False if there is no node to fetch from. */
  async catchUp(reach: LookupScope, key: RowKey | null): Promise<boolean> {
    const level = this.#levelOf(reach);
    if (level) await this.records.join(level, key && [key], PEER_TIMEOUT_MS);
    return level !== null;
  }

  /** Waits briefly until the live nodes of the region have all of this node's records. */
  async shareInRegion(): Promise<void> {
    const level = this.#levelOf("region");
    if (level) await this.records.spreadAll(level, PEER_TIMEOUT_MS);
  }

  /** Waits until enough nodes for a level have the chunks of this node's latest uploads to a bucket, or until the timeout. */
  async spreadUploads(bucket: string, level: Level, timeoutMs: number): Promise<void> {
    const spread = async (upload: LastUpload): Promise<void> => {
      if (await this.bodies.spread(upload.key, upload.wrote, { level, timeoutMs }, true))
        this.#lastUploads.delete(upload);
    };
    await Promise.all([...this.#lastUploads].filter(({ key }) => key.bucket === bucket).map(spread));
  }

  #noteUpload({ bucket, key }: RowKey, wrote: PartitionSeen): void {
    if (key.startsWith(OWN_KEYS)) return;
    const [oldest] = this.#lastUploads.add({ key: { bucket, key }, wrote });
    if (oldest && this.#lastUploads.size > LAST_UPLOADS_MAX) this.#lastUploads.delete(oldest);
  }

  /** A leaving node hands over its chunks only once, so it accepts no new ones. A shard is handed over again after its last write. */
  #mustNotBeDraining(): void {
    const { plane, replica } = this.parts;
    const state = plane.state?.members.get(replica.node)?.state;
    if (state === "draining") throw s3Error("SlowDown", "this node is leaving the cluster: upload to another one");
  }

  /** Writes all changes or none. Waits until the first change has the bucket's level, with its chunks. The caller holds these chunks. */
  async write(
    writer: Writer,
    changes: readonly [Change, ...Change[]],
    options: ObjectWriteOptions = {},
  ): Promise<void> {
    await (await this.commit(writer, changes, options))();
  }

  /** The first part of `write`, which commits to this node's disk. Returns a function that waits for the other nodes. */
  async commit(
    writer: Writer,
    changes: readonly [Change, ...Change[]],
    options: ObjectWriteOptions,
  ): Promise<() => Promise<void>> {
    const [first] = changes;
    if (options.hasChunks && this.#isEverywhere) this.#mustNotBeDraining();
    const awaited = this.records.levelOf(first.bucket);
    const results = await this.records.commit(
      writer,
      changes.map((change) => ({ ...change, isOfObjectStore: true })),
    );
    return () => this.#confirm(first, results, awaited, options);
  }

  async #confirm(
    first: RowKey,
    results: readonly WriteResult[],
    awaited: ReturnType<Rows["levelOf"]>,
    options: ObjectWriteOptions,
  ): Promise<void> {
    if (results.every(({ dots }) => dots.length === 0)) return;
    const wrote = results.map(wroteOf);
    const firstWritten = wrote[0] as PartitionSeen;
    if (options.hasChunks) this.#noteUpload(first, firstWritten);
    const everywhere = options.reach === "everywhere" && this.#levelOf("everywhere");
    const reach = (level: typeof awaited.level): Promise<boolean> =>
      this.bodies.spread(first, firstWritten, { ...awaited, level }, options.hasChunks ?? false);
    const met = await Promise.all([
      reach(awaited.level),
      options.level === undefined || reach(options.level),
      !everywhere || this.records.spread(joinSeen(wrote), everywhere, PEER_TIMEOUT_MS).then(() => true),
    ]);
    if (met.includes(false))
      throw s3Error(
        "SlowDown",
        "the write is on this node's disk and is still being replicated, but too few other nodes confirmed it in time",
      );
  }
}

export interface ObjectWriteOptions {
  readonly hasChunks?: boolean;
  /** A level that must be met in addition to the bucket's. */
  readonly level?: Level | undefined;
  /** With `everywhere`, the write also waits briefly for the live nodes of other regions. */
  readonly reach?: LookupScope;
}
