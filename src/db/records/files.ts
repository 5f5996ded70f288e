import type { Shown } from "../../core/conflicts/projection.ts";
import { InputError } from "../../kernel/assert.ts";
import { toBase64Url, toHex } from "../../kernel/bytes.ts";
import type { Hasher } from "../../runtime/env/cryptography.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import { digestOfParts, filesIn } from "../files/attach.ts";
import type { Part, Upload } from "../files/staging.ts";
import {
  ADD_PART,
  ADD_PARTIAL,
  ADMIT_PART,
  DESCRIBE_PARTS,
  END_UPLOAD,
  GET_PARTIAL,
  type PartDetails,
} from "../files/upload-ops.ts";
import { ByteReader } from "../objects/byte-reader.ts";
import type { BodyLease, ObjectBodies } from "../objects/object-bodies.ts";
import { retryDuringHandoff } from "../objects/object-router.ts";
import { atOneShard } from "../router/one-shard.ts";
import type { Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import {
  checkReference,
  checkUpload,
  type FileManifest,
  FRAGMENT_BYTES_MIN,
  fileContent,
  fileIn,
  fileTooLarge,
  HASH_BYTES,
  PART_BYTES,
  PARTS_MAX,
} from "../values/file-values.ts";
import { deeper } from "../values/ops.ts";
import type { Ack } from "./ack.ts";
import type { Read } from "./read.ts";
import type { Records } from "./records.ts";
import type { WriteOptions } from "./write-terms.ts";

const ID_BYTES = 16;
const REPEATABLE = { mayRepeat: true };

/** Selects a file of a record: by id, also among concurrent values, or as the current value at a path. A record may have one file
 *  under several names and types: `name` and `type` choose among them. */
export type FileChoice =
  | { readonly id: string; readonly name?: string | undefined; readonly type?: string | undefined }
  | { readonly path: readonly string[] };

/** Bytes that are still arriving. */
export interface Arriving {
  readonly source: AsyncIterable<Uint8Array>;
  /** How many the sender has announced. Without it, a quota is checked only after the bytes have arrived. */
  readonly size: number | undefined;
}

/** A complete file, and the path in its record at which to attach it. */
export interface FileWrite extends WriteOptions, Arriving {
  readonly path: readonly string[];
  readonly type: string;
  readonly name: string | undefined;
}

/** Where some bytes belong in an upload. */
export interface Fragment {
  readonly part: number;
  /** From the start of the part. */
  readonly offset: number;
  readonly partSize: number;
}

/** What a holder has of an upload. */
export type UploadStatus = {
  readonly parts: number[];
  readonly details: PartDetails[];
  readonly partial: { readonly part: number; readonly size: number } | null;
};

/** Uploads and downloads of the files of records. Bytes pass through this node a chunk at a time, and only holders store them. Callers
 *  have checked the bucket's name and the key. */
export class Files {
  readonly #router: Router;
  readonly #records: Records;
  readonly #bodies: ObjectBodies;

  constructor(router: Router, records: Records, bodies: ObjectBodies) {
    this.#router = router;
    this.#records = records;
    this.#bodies = bodies;
    router.serve(ADMIT_PART);
    router.serve(ADD_PART);
    router.serve(ADD_PARTIAL);
    router.serve(GET_PARTIAL);
    router.serve(DESCRIBE_PARTS);
    router.serve(END_UPLOAD);
  }

  /** Resolves when the part is on a holder's disk. */
  async putPart(context: Context, upload: Upload, part: number, { source, size }: Arriving): Promise<Part> {
    if (part >= PARTS_MAX) throw fileTooLarge();
    const input = new ByteReader(source);
    if (!(await input.hasMore()))
      throw new InputError("bad-part", "a part has at least one byte: an empty file has no part");
    const key = (await this.#callHolder(ADMIT_PART, context, { ...upload, part, size: size ?? 1 })) ?? undefined;
    const bytes = input.take(Number.POSITIVE_INFINITY);
    return this.#bodies.withLease(upload, (lease) => this.#addPart(context, upload, lease, { part, key, bytes }));
  }

  async #addPart(
    context: Context,
    upload: Upload,
    lease: BodyLease,
    { part, key, bytes }: { part: number; key: string | undefined; bytes: AsyncIterable<Uint8Array> },
  ): Promise<Part> {
    const hasher = this.#router.everywhere.env.cryptography.hasher("sha256");
    const body = await lease.write(hashed(bytes, hasher), { key, mayInline: false });
    const added = { part, digest: toBase64Url(hasher.digest().subarray(0, HASH_BYTES)), body };
    await this.#callHolder(ADD_PART, context, { ...upload, added }, () => lease.gather());
    return added;
  }

  /** Appends bytes to the upload's partial part, and resolves when they are on a holder's disk. With its last fragment,
   *  the part is stored as if it had arrived whole. So a file's chunks and hash don't depend on where its upload broke. */
  async putFragment(context: Context, upload: Upload, fragment: Fragment, { source, size }: Arriving): Promise<void> {
    const { part, offset, partSize } = fragment;
    this.#mustAccept(context, upload);
    checkFragment(fragment, size ?? partSize - offset);
    const key = (await this.#callHolder(ADMIT_PART, context, { ...upload, part, size: partSize })) ?? undefined;
    const partial = await this.#callHolder(GET_PARTIAL, context, upload);
    const head = partial?.partOf === part && partial.body.key === key ? partial.body : undefined;
    if (offset !== (head?.size ?? 0))
      throw new InputError(
        "wrong-offset",
        `the next fragment of part ${part} begins at ${head?.size ?? 0}, not at ${offset}: list the upload's parts, and continue from there`,
      );
    await this.#bodies.withLease(upload, async (lease) => {
      const tail = await lease.write(source, { key, mayInline: false });
      checkFragment(fragment, tail.size);
      const bodies = (head ? [head, tail] : [tail]).map((body) => ({ record: upload, body }));
      const body = await lease.concat(bodies, key);
      if (body.size === partSize) {
        const bytes = await lease.readToCopy({ record: upload, body });
        await this.#addPart(context, upload, lease, { part, key, bytes });
        return;
      }
      const added = { partOf: part, body };
      await this.#callHolder(ADD_PARTIAL, context, { ...upload, added }, () => lease.gather());
    });
  }

  async parts(context: Context, upload: Upload): Promise<UploadStatus> {
    const details = await this.#callHolder(DESCRIBE_PARTS, context, upload);
    const partial = await this.#callHolder(GET_PARTIAL, context, upload);
    return {
      parts: details.map(({ part }) => part),
      details,
      partial: partial && { part: partial.partOf, size: partial.body.size },
    };
  }

  /** Releases an upload's share of the quota and of its caller's limit. An unknown upload is not an error. */
  async abort(context: Context, upload: Upload): Promise<void> {
    await this.#callHolder(END_UPLOAD, context, upload);
  }

  /** Uploads a file and attaches it. If that fails, the upload is removed. */
  async put(context: Context, { path, type, name, source, size: announced, ...options }: FileWrite): Promise<Ack> {
    const upload = { bucket: options.bucket, key: options.key, upload: this.#newId(context) };
    const described = checkReference({ $file: upload.upload, size: 0, type, name });
    path.reduce<readonly string[]>((above, field) => deeper(above, field), []);
    this.#mustAccept(context, upload);
    let [size, part] = [0, 0];
    const digests: string[] = [];
    try {
      for (const input = new ByteReader(source); await input.hasMore();) {
        const bytes = { source: input.take(PART_BYTES), size: announced && Math.min(PART_BYTES, announced - size) };
        const { digest, body } = await this.putPart(context, upload, part++, bytes);
        digests.push(digest);
        size += body.size;
      }
      const digest = digestOfParts(this.#router.everywhere.env.sha256, digests);
      const change = [{ path, slot: { op: "assign", ...fileContent({ ...described, size, digest }) } }] as const;
      return await this.#records.write(context, { ...options, change });
    } finally {
      // A retried request also leaves its upload behind. An upload that can't be removed now expires later.
      if (part > 0) await this.abort(context, upload).catch(() => {});
    }
  }

  /** The file is null if the record has no such file, or is absent. */
  async find(context: Context, key: RowKey, choice: FileChoice): Promise<{ read: Read; file: FileManifest | null }> {
    if ("id" in choice) checkUpload(choice.id);
    const read = await this.#records.get(context, key);
    if ("id" in choice) {
      // Both sides of a network partition may have used one id for different bytes. All nodes then serve the winner.
      const files = [...filesShownIn(read.view?.shown), ...filesIn(read.found.row)];
      const same = files.filter(({ $file }) => $file === choice.id);
      const named = same.find(
        ({ name = "", type }) => name === (choice.name ?? name) && type === (choice.type ?? type),
      );
      return { read, file: named ?? same[0] ?? null };
    }
    const shown = choice.path.reduce<Shown | undefined>(
      (above, field) => (above?.type === "map" ? above.fields.get(field) : undefined),
      read.view?.shown,
    );
    return { read, file: shown?.type === "register" ? fileIn(shown) : null };
  }

  /** The bytes of a file that `find` has returned, from `from` up to `to` (exclusive). Rejects with 503 if a chunk is unavailable. */
  read(record: RowKey, { body }: FileManifest, from: number, to: number): Promise<ReadableStream<Uint8Array>> {
    return this.#bodies.lease(record).stream(body, from, to);
  }

  /** A request with an Idempotency-Key must name the same file each time. */
  #newId({ caller, idempotencyKey }: Context): string {
    const { env } = this.#router.everywhere;
    if (idempotencyKey === undefined) return toHex(env.secretBytes(ID_BYTES));
    return toHex(env.sha256(Buffer.from(JSON.stringify([caller.name, idempotencyKey]))).slice(0, ID_BYTES));
  }

  #mustAccept({ caller }: Context, { bucket, key, upload }: Upload): void {
    // The holder checks this, too. A caller without the right must not learn where the bucket lives.
    caller.mustRecord("write", bucket, key);
    checkUpload(upload);
  }

  async #callHolder<I extends Upload, O>(
    op: ShardOp<I, O>,
    context: Context,
    input: I,
    before?: () => Promise<void>,
  ): Promise<O> {
    const router = this.#router;
    this.#mustAccept(context, input);
    return retryDuringHandoff(router, async () => {
      // Each attempt keeps to one shard. If the bucket moves, `before` must bring the chunks to the new one first.
      const shard = router.shardOf(input);
      await before?.();
      return atOneShard(router, () => shard, op, context, input, REPEATABLE);
    });
  }
}

function checkFragment({ part, offset, partSize }: Fragment, size: number): void {
  if (part >= PARTS_MAX) throw fileTooLarge();
  if (offset + size > partSize)
    throw new InputError("bad-part", `${size} bytes at offset ${offset} don't fit into a part of ${partSize} bytes`);
  if (size < Math.min(FRAGMENT_BYTES_MIN, partSize - offset))
    throw new InputError("bad-part", `each fragment of a part but the last has at least ${FRAGMENT_BYTES_MIN} bytes`);
}

async function* hashed(source: AsyncIterable<Uint8Array>, hasher: Hasher): AsyncGenerator<Uint8Array> {
  for await (const bytes of source) {
    hasher.update(bytes);
    yield bytes;
  }
}

function filesShownIn(shown: Shown | undefined): FileManifest[] {
  if (shown?.type === "map") return [...shown.fields.values()].flatMap(filesShownIn);
  const file = shown?.type === "register" && fileIn(shown);
  return file ? [file] : [];
}
