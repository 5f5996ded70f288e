import { z } from "zod";
import type { Row } from "../../../../crdt/index.ts";
import { type BodyLease, REMOVE_ALL, type RowPage, type Writer } from "../../../db/api.ts";
import { keySchema, MANIFEST_TYPE, manifestIn } from "../../../storage/blobs/manifest.ts";
import type { RowKey } from "../../../storage/store.ts";
import { s3Error } from "../wire/errors.ts";
import { type Annotations, annotationsSchema } from "./annotations.ts";
import {
  assign,
  CHECKSUMS,
  type ChecksumName,
  headersSchema,
  type KeptHeaders,
  type Manifest,
  partsOf,
  timeMs,
  UPLOADS,
  type Version,
  versionsIn,
} from "./layout.ts";
import type { ObjectStorage } from "./object-storage.ts";

/** An upload that is never completed expires after this time, with its parts. */
export const UPLOAD_TTL_MS: number = 7 * 86_400_000;
const PARTS_AT_ONCE = 500;
/** In a home, an id ends with the hash tag of its object, so that `Complete` finds the parts' chunks in the object's shard. */
const ID = /^[0-9a-f]{32}(?:-[0-9a-f]{2})?$/;

export interface Upload {
  readonly layout: 1;
  readonly id: string;
  readonly key: string;
  readonly atMs: number;
  readonly headers: KeptHeaders;
  /** In an encrypted bucket, the key that encrypts the chunks of all parts. Stored under this name. */
  readonly sealedBy?: string | undefined;
  readonly checksum?: ChecksumName | undefined;
  /** True if the object gets the checksum of its bytes, and not a composite one. */
  readonly isFullObject?: boolean | undefined;
  readonly annotations?: Annotations | undefined;
}

const uploadSchema: z.ZodType<Upload> = z.object({
  layout: z.literal(1),
  id: z.string().regex(ID),
  key: z.string(),
  atMs: timeMs,
  headers: headersSchema,
  sealedBy: keySchema.optional(),
  checksum: z.enum(CHECKSUMS).optional(),
  isFullObject: z.boolean().optional(),
  annotations: annotationsSchema.optional(),
});

export const keyOfPart = (upload: string, number: number): string => partsOf(upload) + String(number).padStart(5, "0");

export function uploadIn(row: Row): Upload | undefined {
  return [...row.cells.values()].flatMap((cell) => manifestIn(cell, uploadSchema) ?? [])[0];
}

export function noSuchUpload(UploadId: string): Error {
  return s3Error("NoSuchUpload", "this key has no such upload: it was completed or aborted, or is older than 7 days", {
    UploadId,
  });
}

/** Stores the multipart uploads in progress. Each part is a separate record, so parts can be sent to different nodes at the same time. */
export class Uploads {
  readonly #storage: ObjectStorage;

  constructor(storage: ObjectStorage) {
    this.#storage = storage;
  }

  newId({ bucket, key }: RowKey): string {
    return this.#storage.newId() + this.#storage.router.hashTagOf({ bucket, key });
  }

  async create(
    writer: Writer,
    { bucket, key }: RowKey,
    fields: Omit<Upload, "layout" | "key" | "atMs" | "sealedBy">,
  ): Promise<Upload> {
    const storage = this.#storage;
    const upload: Upload = {
      layout: 1,
      key,
      atMs: storage.nowMs,
      sealedBy: storage.newKey(bucket),
      ...fields,
    };
    const ops = [assign([], upload, MANIFEST_TYPE)];
    await storage.write(writer, {
      change: { bucket, key: UPLOADS + upload.id, ops, life: { ttlMs: UPLOAD_TTL_MS } },
      reach: "region",
    });
    return upload;
  }

  async find({ bucket, key }: RowKey, id: string): Promise<Upload | null> {
    const record = { bucket, key: UPLOADS + id };
    const lookup = async (): Promise<Upload | undefined> => uploadIn(await this.#storage.records.read(record));
    const upload = ID.test(id) ? await this.#storage.find("everywhere", record, lookup) : null;
    return upload?.key === key ? upload : null;
  }

  async *all(bucket: string): AsyncGenerator<Upload> {
    for await (const { row } of this.#storage.records.scan(bucket, UPLOADS)) {
      const upload = uploadIn(row);
      if (upload) yield upload;
    }
  }

  putPart(writer: Writer, record: RowKey, part: Manifest, lease: BodyLease): Promise<void> {
    const change = { ...record, ops: [assign([], part)], life: { ttlMs: UPLOAD_TTL_MS } };
    return this.#storage.write(writer, { change, body: part.body, reach: "region" }, lease);
  }

  /** The parts by number, in order. A part that was sent to two nodes has two versions, the later one first.
   *  @param after only parts with a higher number are returned */
  async parts(
    bucket: string,
    { id }: Upload,
    after = 0,
    maxParts = Number.POSITIVE_INFINITY,
  ): Promise<Map<number, Version[]>> {
    const parts = new Map<number, Version[]>();
    for (let from: string | undefined = keyOfPart(id, after); from !== undefined && parts.size < maxParts;) {
      const limit = Math.min(maxParts - parts.size, PARTS_AT_ONCE);
      const { rows, next }: RowPage = await this.#storage.records.page(bucket, partsOf(id), from, limit);
      for (const { key, row } of rows) {
        const versions = versionsIn(row);
        if (versions.length > 0) parts.set(Number(key.slice(partsOf(id).length)), versions);
      }
      from = next?.key;
    }
    return parts;
  }

  async abort(writer: Writer, bucket: string, upload: Upload): Promise<void> {
    await this.#storage.write(writer, {
      change: { bucket, key: UPLOADS + upload.id, ops: REMOVE_ALL },
      reach: "region",
    });
    await this.#removeParts(writer, bucket, upload);
  }

  /** Removes what is left of a completed upload. After a move, the upload's record may be in a different shard than the object. */
  cleanUp(writer: Writer, bucket: string, upload: Upload): Promise<void> {
    const isRecordRemoved = this.#storage.router.shareShard(
      { bucket, key: upload.key },
      { bucket, key: UPLOADS + upload.id },
    );
    return isRecordRemoved ? this.#removeParts(writer, bucket, upload) : this.abort(writer, bucket, upload);
  }

  /** Parts that this misses expire on their own. */
  async #removeParts(writer: Writer, bucket: string, { id }: Upload): Promise<void> {
    const { records } = this.#storage;
    for (let after: string | undefined; ;) {
      const { rows, next } = await records.page(bucket, partsOf(id), after);
      await Promise.all(
        rows.map(({ key }) => this.#storage.write(writer, { change: { bucket, key, ops: REMOVE_ALL }, reach: "node" })),
      );
      if (!next) return;
      after = next.key;
    }
  }
}
