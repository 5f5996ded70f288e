import type { Row } from "../../../../crdt/index.ts";
import { toBase64, toHex } from "../../../core/kernel/bytes.ts";
import { joinSeen } from "../../../db/consistency/tokens.ts";
import { wroteOf } from "../../../db/consistency/write-position.ts";
import type { ObjectBodies } from "../../../db/object-bodies.ts";
import type { Change, Level, PartitionSeen, Rows, WriteResult, Writer } from "../../../db/records/rows.ts";
import { MANY_CELLS, OWN_KEYS } from "../../../storage/blobs/manifest.ts";
import { finishInTurns, Mutex } from "../../../storage/mutex.ts";
import type { RowKey } from "../../../storage/store.ts";
import type { GatewayParts } from "../../gateway/gateway.ts";
import { s3Error } from "../wire/errors.ts";
import { findingVersions, type Version, versionsIn } from "./layout.ts";

/** Finds the versions in committed records. A record with many of them is worked out once for all requests, in turns of the event
 *  loop of its own. */
class Versions {
  readonly #pause: () => Promise<void>;
  readonly #turns = new Mutex();
  readonly #known = new WeakMap<Row, Promise<readonly Version[]>>();

  constructor(pause: () => Promise<void>) {
    this.#pause = pause;
  }

  in(row: Row): readonly Version[] | Promise<readonly Version[]> {
    if (row.cells.size < MANY_CELLS) return versionsIn(row);
    const versions = this.#known.get(row) ?? this.#turns.run(() => finishInTurns(findingVersions(row), this.#pause));
    this.#known.set(row, versions);
    return versions;
  }
}

/** How long a node waits for others before it answers from its own records. */
const ASK_MS = 1_000;
const KEY_BYTES = 32;
/** Other nodes have had time to fetch the chunks of older uploads. */
const LAST_UPLOADS_MAX = 64;

interface LastUpload {
  readonly key: RowKey;
  readonly wrote: PartitionSeen;
}

export interface S3Parts extends GatewayParts {
  readonly bodies: ObjectBodies;
}

/** How far a node looks for a record that it lacks. Objects are looked for in the region only, so that a miss is answered at local speed. */
export type LookupScope = "region" | "everywhere";

/** The gateway's records and chunks, with what S3's clients expect of them: they read their writes at any node. */
export class ObjectStorage {
  readonly parts: S3Parts;
  readonly records: Rows;
  readonly bodies: ObjectBodies;
  /** Lets other requests run. */
  readonly pause = (): Promise<void> => new Promise((resume) => this.parts.env.timers.soon(resume));
  readonly versions: Versions = new Versions(this.pause);
  readonly #lastUploads = new Set<LastUpload>();

  constructor(parts: S3Parts) {
    this.parts = parts;
    this.records = parts.db.rows;
    this.bodies = parts.bodies;
  }

  get nowMs(): number {
    return Math.floor(this.parts.env.clock.wallMs());
  }

  /** Ids sort by their time. */
  newId(): string {
    return this.nowMs.toString(16).padStart(12, "0") + toHex(this.parts.env.secretBytes(10));
  }

  /** In an encrypted bucket each body has a key of its own. The key stands in a record, which the bucket's key seals. */
  newKey(bucket: string): string | undefined {
    const { env, plane } = this.parts;
    return plane.state?.bucketKeys.has(bucket) ? toBase64(env.secretBytes(KEY_BYTES)) : undefined;
  }

  /** Throws 503 while this node lacks records. */
  mustBeReady(): Promise<void> {
    return this.parts.db.rows.mustBeReadable();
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

  /** Looks again after it has asked other nodes, if the first look finds nothing. */
  async find<T>(reach: LookupScope, key: RowKey | null, look: () => Promise<T | null | undefined>): Promise<T | null> {
    return (await look()) ?? ((await this.catchUp(reach, key)) ? ((await look()) ?? null) : null);
  }

  /** A node that leaves hands over its chunks once, so it takes no new ones. */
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
    if (how.hasChunks) this.#mustStay();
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
