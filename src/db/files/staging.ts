import { z } from "zod";
import { type Cell, compareHlc, encodeElement, hashKey, type Op, type Row } from "../../../crdt/index.ts";
import { markIndexOf } from "../../cluster/placement/shard-map.ts";
import { isEncrypted } from "../../core/metadata/default-key.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromBase64Url, fromUtf8, toBase64, toBase64Url, toHex, utf8 } from "../../kernel/bytes.ts";
import { filesFlagKey, markKey, UPLOAD_KEYS } from "../../kernel/device-mark-keys.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { type ClientWrite, mustBeOpen } from "../../replica/api.ts";
import type { Pins } from "../../replica/chunks/chunk-store.ts";
import type { Chunks } from "../../replica/chunks/chunks.ts";
import { ChunkMissing } from "../../replica/chunks/fetch.ts";
import { type Body, bodiesIn, bodySchema, MANIFEST_TYPE, manifestIn } from "../../storage/blobs/manifest.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { chunksAt } from "../objects/local-bodies.ts";
import { REMOVE_ALL, seenIn } from "../rows/rows.ts";

// Stores an unfinished upload at its replica. One record names the chunks of its parts, so they are replicated, counted, and kept by the
// garbage collector. The record's key is in the reserved range of marks, which no client can name, list or follow. Each write creates its
// own field, so that two nodes which receive the same part don't create a conflict.

/** An upload expires this long after its last part. */
export const UPLOAD_TTL_MS = 86_400_000;
/** Unfinished uploads of one caller, in one shard of a bucket. The largest atomic batch has a quarter as many records. */
export const UPLOADS_MAX = 1_000;
const SCAN_BYTES = 2 ** 20;
const HASH_BYTES = 16;
const KEY_BYTES = 32;
const FIELD_BYTES = 6;
const KEY_TYPE = "text/plain";

/** By replica and caller: the uploads at the last count, and those begun here since. A count reads them all, so it is repeated only when
 *  this figure reaches the limit. A caller who uses several nodes may reach the limit at each. */
const estimates = new WeakMap<LocalShard["replica"], LruMap<string, number>>();
const CALLERS_KEPT = 1_000;

/** The name of an upload, and the record that it is for. */
export interface Upload extends RowKey {
  readonly upload: string;
}

export interface Part {
  readonly part: number;
  /** A hash of the bytes before encryption. */
  readonly digest: string;
  readonly body: Body;
}

export const partSchema: z.ZodType<Part> = z.object({ part: z.int().min(0), digest: z.string(), body: bodySchema });

/** The fragments of a part that have arrived so far, as one body. An upload has at most one partial part. */
export interface PartialPart {
  readonly partOf: number;
  readonly body: Body;
}

export const partialSchema: z.ZodType<PartialPart> = z.object({ partOf: z.int().min(0), body: bodySchema });

/** The digest of a part as clients see it: in the form that `sha256sum` prints. */
export function hashOfPart({ digest }: Part): string {
  return toHex(fromBase64Url(digest));
}

/** The chunks of a replica, for work with files. From now on all nodes fetch and sweep chunks. */
export function chunksOfFiles(local: LocalShard): Chunks {
  if (!local.placement) throw new InputError("no-chunks", "this node has no store for the chunks of files");
  local.placement.chunks.announce();
  return chunksAt(local);
}

/** Fetches a body to this node's disk, and pins it. False if no reachable node has all of it. */
export function tryToHold(chunks: Chunks, pins: Pins, body: Body): Promise<boolean> {
  return chunks.fetcher.hold(pins, body).then(
    () => true,
    (error: unknown) => (error instanceof ChunkMissing ? false : Promise.reject(error)),
  );
}

/** One upload of one caller. The code that constructs it must have checked the right to write the record. */
export class Staging {
  readonly #local: LocalShard;
  readonly #chunks: Chunks;
  readonly #by: Pick<ClientWrite, "author" | "requestId">;
  readonly #callerPrefix: string;
  readonly #rowKey: RowKey;

  constructor(local: LocalShard, { caller, requestId }: Context, { bucket, key, upload }: Upload) {
    const hashOf = (scope: string, name: string): string =>
      toBase64Url(hashKey(local.env.sha256, local.config.cluster.salt, scope, name).slice(0, HASH_BYTES));
    this.#local = local;
    this.#chunks = chunksOfFiles(local);
    this.#by = { author: caller.name, requestId };
    this.#callerPrefix = `${UPLOAD_KEYS}${hashOf("", caller.name)}/`;
    // The upload must follow its record to another shard. Elsewhere nobody could attach or end it, and it would fill the quota.
    const { state } = local.plane;
    const hashing = { sha256: local.env.sha256, salt: local.config.cluster.salt };
    const index = state ? markIndexOf(state, hashing, { bucket, key }) : local.shard.index;
    this.#rowKey = { bucket, key: markKey(`${this.#callerPrefix}${hashOf(upload, key)}/`, index) };
  }

  async read(): Promise<Row> {
    return (await this.#local.replica.read(this.#rowKey)).row;
  }

  /** Refuses a part that exceeds a limit, before its chunks are stored. In an encrypted bucket, returns the upload's encryption key. */
  async admit(part: number, sizeBytes: number): Promise<string | undefined> {
    const { plane, env } = this.#local;
    const row = await this.read();
    this.#checkQuota(cellsOfPart(row, part), sizeBytes);
    if (row.cells.size === 0) await this.#checkUploadLimit();
    if (encryptionKeyIn(row) !== undefined || !isEncrypted(plane.state, this.#rowKey.bucket))
      return encryptionKeyIn(row);
    const guard = (now: Row): void => {
      if (encryptionKeyIn(now) !== undefined) throw new HasKey();
    };
    await this.#write([this.#newField(KEY_TYPE, toBase64(env.secretBytes(KEY_BYTES)))], guard).catch(
      (error: unknown) => {
        if (!(error instanceof HasKey)) throw error;
      },
    );
    return encryptionKeyIn(await this.read());
  }

  /** Adds a part or the beginning of one, in place of what it supersedes. */
  async add(part: Part | PartialPart): Promise<void> {
    const { chunkStore, fetcher } = this.#chunks;
    const row = await this.read();
    const earlier = "partOf" in part ? partialCells(row) : cellsOfPart(row, part.part);
    this.#checkQuota(earlier, part.body.size);
    // The sender may have encrypted the part for an upload that has ended since, or for which another node chose a key concurrently.
    const { key } = part.body;
    const keyOps = key !== undefined && encryptionKeyIn(row) === undefined ? [this.#newField(KEY_TYPE, key)] : [];
    const removals = earlier.map(({ path }): Op => ({ path, removeAll: true }));
    await chunkStore.pinning(async (pins) => {
      await fetcher.hold(pins, part.body);
      await this.#markBucket();
      await this.#write([...removals, ...keyOps, this.#newField(MANIFEST_TYPE, JSON.stringify(part))]);
    });
  }

  /** The parts whose chunks this node has or can get, by their numbers in order. The pins keep them. */
  async usableParts(row: Row, pins: Pins): Promise<Map<number, Part>> {
    const key = encryptionKeyIn(row);
    const parts = newestFirst(row)
      .flatMap((cell) => manifestIn(cell, partSchema) ?? [])
      .sort((a, b) => a.part - b.part);
    const usable = new Map<number, Part>();
    for (const [at, part] of parts.entries()) {
      const isNewest = parts[at - 1]?.part !== part.part;
      if (isNewest && part.body.key === key && (await tryToHold(this.#chunks, pins, part.body)))
        usable.set(part.part, part);
    }
    return usable;
  }

  /** The partial part, if this node has or can get its chunks. After a network partition, the newest one counts. */
  async usablePartial(): Promise<PartialPart | null> {
    const row = await this.read();
    const [partial] = newestFirst(row).flatMap((cell) => manifestIn(cell, partialSchema) ?? []);
    if (!partial || partial.body.key !== encryptionKeyIn(row)) return null;
    const isHeld = await this.#chunks.chunkStore.pinning((pins) => tryToHold(this.#chunks, pins, partial.body));
    return isHeld ? partial : null;
  }

  /** Removes what `row` has of the upload. */
  async end(row: Row): Promise<void> {
    if (row.cells.size === 0) return;
    await this.#local.replica.write({ ...this.#rowKey, ...this.#by, ops: REMOVE_ALL, seen: seenIn(row) });
  }

  /** Uploads stay below the quota, although other writes may cross it once: a full bucket would refuse to attach them. */
  #checkQuota(replaced: readonly Cell[], sizeBytes: number): void {
    const { bucket } = this.#rowKey;
    const { rules } = this.#local.replica.owners;
    const { closed = null, quotaBytes = null } = rules.byBucket?.get(bucket) ?? {};
    mustBeOpen(bucket, closed);
    rules.mustBeDeclared(bucket);
    if (quotaBytes === null) return;
    const freedBytes = bodiesIn({ cells: replaced }).reduce((sum, { size }) => sum + size, 0);
    const usedBytes = rules.usedBytes(bucket);
    if (usedBytes - freedBytes + sizeBytes < quotaBytes) return;
    throw new InputError(
      "quota-exceeded",
      `bucket ${bucket} has ${usedBytes} bytes with its unfinished uploads, and ${sizeBytes} more would not fit its quota of ${quotaBytes}: delete records, or raise the quota`,
    );
  }

  async #countUploads(): Promise<number> {
    const range = { bucket: this.#rowKey.bucket, prefix: this.#callerPrefix, limit: UPLOADS_MAX, maxBytes: SCAN_BYTES };
    let uploads = 0;
    for (let after: string | undefined; uploads < UPLOADS_MAX;) {
      const { rows, next } = await this.#local.replica.scan({ ...range, ...(after !== undefined && { after }) }, true);
      uploads += rows.length;
      if (!next) break;
      after = next.key;
    }
    return uploads;
  }

  async #checkUploadLimit(): Promise<void> {
    const { replica } = this.#local;
    const known = estimates.get(replica) ?? new LruMap<string, number>(CALLERS_KEPT);
    estimates.set(replica, known);
    const id = `${this.#rowKey.bucket}/${this.#callerPrefix}`;
    const estimate = known.get(id) ?? UPLOADS_MAX;
    const uploads = estimate < UPLOADS_MAX ? estimate : await this.#countUploads();
    known.set(id, uploads + 1, 1);
    if (uploads >= UPLOADS_MAX)
      throw new InputError(
        "too-many-uploads",
        `a caller has at most ${UPLOADS_MAX} unfinished uploads in a bucket: attach or delete some, or wait a day until they expire`,
      );
  }

  /** A node that starts looks for missing chunks only in the buckets that have this record. */
  async #markBucket(): Promise<void> {
    const { replica, shard } = this.#local;
    const place = { bucket: this.#rowKey.bucket, key: filesFlagKey(shard.index) };
    if ((await replica.read(place)).row.cells.size > 0) return;
    const ops: Op[] = [{ path: [], slot: { op: "add", elements: [encodeElement(true)] } }];
    await replica.write({ ...place, author: "starling", seen: "blind", ops, life: null });
  }

  #newField(contentType: string, text: string): Op {
    const path = [toHex(this.#local.env.secretBytes(FIELD_BYTES))];
    return { path, slot: { op: "assign", contentType, bytes: utf8(text) } };
  }

  async #write(ops: readonly Op[], guard?: ClientWrite["guard"]): Promise<void> {
    const life = { ttlMs: UPLOAD_TTL_MS };
    await this.#local.replica.write({
      ...this.#rowKey,
      ...this.#by,
      ops,
      seen: "blind",
      life,
      ...(guard && { guard }),
    });
  }
}

/** Another part of the upload has set the encryption key meanwhile. */
class HasKey extends InputError {
  constructor() {
    super("has-key", "this upload has its key");
  }
}

function newestFirst({ cells }: Row): Cell[] {
  return [...cells.values()].sort((a, b) => compareHlc(b.stamp.hlc, a.stamp.hlc));
}

function partialCells({ cells }: Row): Cell[] {
  return [...cells.values()].filter((cell) => manifestIn(cell, partialSchema));
}

/** The cells that have this part, or its beginning. */
function cellsOfPart({ cells }: Row, part: number): Cell[] {
  const numberIn = (cell: Cell): number | undefined =>
    manifestIn(cell, partSchema)?.part ?? manifestIn(cell, partialSchema)?.partOf;
  return [...cells.values()].filter((cell) => numberIn(cell) === part);
}

/** One key encrypts all parts of a file. If two nodes have each chosen one, the smaller wins, and the other's parts must be sent again. */
function encryptionKeyIn({ cells }: Row): string | undefined {
  const keyIn = ({ content }: Cell): string[] =>
    content.kind === "register" && content.contentType === KEY_TYPE ? [fromUtf8(content.bytes)] : [];
  return [...cells.values()].flatMap(keyIn).sort()[0];
}
