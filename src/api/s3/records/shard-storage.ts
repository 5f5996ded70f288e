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

/** How long a node waits for others before it answers from its own records. */
const ASK_MS = 1_000;
/** Other nodes have had time to fetch the chunks of older uploads. */
const LAST_UPLOADS_MAX = 64;

interface LastUpload {
  readonly key: RowKey;
  readonly wrote: PartitionSeen;
}

/** How far a node looks for a record that it lacks. Objects are looked for in the region only, so that a miss is answered at local speed. */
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

  /** The level that all live nodes in reach meet; null if there is no other one. */
  #levelOf(reach: LookupScope): Level | null {
    return this.bodies.levelOfLive(reach === "region" ? "region" : "owners");
  }

  /** Fetches what other nodes have of a record, or of all records. False if there is no node to ask. */
  async catchUp(reach: LookupScope, key: RowKey | null): Promise<boolean> {
    const level = this.#levelOf(reach);
    if (level) await this.records.join(level, key && [key], ASK_MS);
    return level !== null;
  }

  /** Waits a moment until the live nodes of the region have all that this node has. */
  async shareInRegion(): Promise<void> {
    const level = this.#levelOf("region");
    if (level) await this.records.spreadAll(level, ASK_MS);
  }

  /** Waits until enough nodes for a level have the chunks of this node's last uploads to a bucket, or until the time is over. */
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

  /** A node that leaves hands over its chunks once, so it takes no new ones. A shard is handed over again after its last write. */
  #mustStay(): void {
    const { plane, replica } = this.parts;
    const state = plane.state?.members.get(replica.node)?.state;
    if (state === "draining") throw s3Error("SlowDown", "this node is leaving the cluster: upload to another one");
  }

  /** Writes all changes or none. Waits until the first change has the bucket's level, with its chunks. The caller holds these chunks. */
  async write(writer: Writer, changes: readonly [Change, ...Change[]], how: ObjectWriteOptions = {}): Promise<void> {
    await (await this.commit(writer, changes, how))();
  }

  /** The part of `write` that ends at this node's disk. Returns the rest. */
  async commit(
    writer: Writer,
    changes: readonly [Change, ...Change[]],
    how: ObjectWriteOptions,
  ): Promise<() => Promise<void>> {
    const [first] = changes;
    if (how.hasChunks && this.#isEverywhere) this.#mustStay();
    const awaited = this.records.levelOf(first.bucket);
    const results = await this.records.commit(writer, changes);
    return () => this.#confirm(first, results, awaited, how);
  }

  async #confirm(
    first: RowKey,
    results: readonly WriteResult[],
    awaited: ReturnType<Rows["levelOf"]>,
    how: ObjectWriteOptions,
  ): Promise<void> {
    if (results.every(({ dots }) => dots.length === 0)) return;
    const wrote = results.map(wroteOf);
    const ofFirst = wrote[0] as PartitionSeen;
    if (how.hasChunks) this.#noteUpload(first, ofFirst);
    const everywhere = how.reach === "everywhere" && this.#levelOf("everywhere");
    const reach = (level: typeof awaited.level): Promise<boolean> =>
      this.bodies.spread(first, ofFirst, { ...awaited, level }, how.hasChunks ?? false);
    const met = await Promise.all([
      reach(awaited.level),
      how.level === undefined || reach(how.level),
      !everywhere || this.records.spread(joinSeen(wrote), everywhere, ASK_MS).then(() => true),
    ]);
    if (met.includes(false))
      throw s3Error(
        "SlowDown",
        "the write is on this node's disk and goes on spreading, but too few other nodes confirmed it in time",
      );
  }
}

export interface ObjectWriteOptions {
  readonly hasChunks?: boolean;
  /** A level that must be met beside the bucket's. */
  readonly level?: Level | undefined;
  /** Waits a moment for the live nodes of other regions, too. */
  readonly reach?: LookupScope;
}
