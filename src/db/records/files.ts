import type { Shown } from "../../core/conflicts/projection.ts";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes, toBase64Url, toHex } from "../../kernel/bytes.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import { digestOfParts, filesIn } from "../files/attach.ts";
import type { Upload } from "../files/staging.ts";
import {
  ADD_PART,
  ADD_PARTIAL,
  ADMIT_PART,
  DESCRIBE_PARTS,
  END_UPLOAD,
  GET_PARTIAL,
  type PartDetails,
} from "../files/upload-ops.ts";
import type { ObjectBodies } from "../objects/object-bodies.ts";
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

/** A complete file, and the path in its record at which to attach it. */
export interface FileWrite extends WriteOptions {
  readonly path: readonly string[];
  readonly type: string;
  readonly name: string | undefined;
  readonly source: AsyncIterable<Uint8Array>;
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

/** Uploads and downloads of the files of records. Bytes pass through this node a part at a time, and only holders store them. Callers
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

  /** Resolves when the part is on a holder's disk, with its digest. */
  async putPart(context: Context, upload: Upload, part: number, bytes: Uint8Array): Promise<string> {
    if (part >= PARTS_MAX) throw fileTooLarge();
    if (bytes.length === 0) throw new InputError("bad-part", "a part has at least one byte: an empty file has no part");
    const key = await this.#callHolder(ADMIT_PART, context, { ...upload, part, size: bytes.length });
    const { env } = this.#router.everywhere;
    const digest = toBase64Url(env.sha256(bytes).slice(0, HASH_BYTES));
    await this.#bodies.withLease(upload, async (lease) => {
      const body = await lease.write(inSlices(bytes), { key: key ?? undefined, mayInline: false });
      await this.#callHolder(ADD_PART, context, { ...upload, added: { part, digest, body } }, () => lease.gather());
    });
    return digest;
  }

  /** Appends bytes to the upload's partial part, and resolves when they are on a holder's disk. With its last fragment,
   *  the part is stored as if it had arrived whole. So a file's chunks and hash don't depend on where its upload broke. */
  async putFragment(context: Context, upload: Upload, fragment: Fragment, bytes: Uint8Array): Promise<void> {
    const { part, offset, partSize } = fragment;
    this.#mustAccept(context, upload);
    checkFragment(fragment, bytes.length);
    const key = (await this.#callHolder(ADMIT_PART, context, { ...upload, part, size: partSize })) ?? undefined;
    const partial = await this.#callHolder(GET_PARTIAL, context, upload);
    const head = partial?.partOf === part && partial.body.key === key ? partial.body : undefined;
    if (offset !== (head?.size ?? 0))
      throw new InputError(
        "wrong-offset",
        `the next fragment of part ${part} begins at ${head?.size ?? 0}, not at ${offset}: list the upload's parts, and continue from there`,
      );
    await this.#bodies.withLease(upload, async (lease) => {
      if (offset + bytes.length === partSize) {
        const earlier: Uint8Array[] = [];
        for await (const piece of head ? lease.read(head) : []) earlier.push(piece);
        await this.putPart(context, upload, part, concatBytes([...earlier, bytes]));
        return;
      }
      const tail = await lease.write(inSlices(bytes), { key, mayInline: false });
      const bodies = (head ? [head, tail] : [tail]).map((body) => ({ record: upload, body }));
      const added = { partOf: part, body: await lease.concat(bodies, key) };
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
  async put(context: Context, { path, type, name, source, ...options }: FileWrite): Promise<Ack> {
    const upload = { bucket: options.bucket, key: options.key, upload: this.#newId(context) };
    const described = checkReference({ $file: upload.upload, size: 0, type, name });
    path.reduce<readonly string[]>((above, field) => deeper(above, field), []);
    this.#mustAccept(context, upload);
    let [size, part] = [0, 0];
    const digests: string[] = [];
    try {
      for await (const bytes of inParts(source)) {
        digests.push(await this.putPart(context, upload, part++, bytes));
        size += bytes.length;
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
  read(record: RowKey, { body }: FileManifest, from: number, to: number): AsyncGenerator<Uint8Array> {
    return this.#bodies.read({ record, body }, from, to);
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

/** The chunker lets other requests run between slices. */
const SLICE_BYTES = 256 * 2 ** 10;

async function* inSlices(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += SLICE_BYTES) yield bytes.subarray(at, at + SLICE_BYTES);
}

/** Only the last part may be short, and it comes after the source has ended without an error. */
async function* inParts(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let [pieces, size]: [Uint8Array[], number] = [[], 0];
  for await (let bytes of source) {
    while (size + bytes.length >= PART_BYTES) {
      const room = PART_BYTES - size;
      yield concatBytes([...pieces, bytes.subarray(0, room)]);
      [pieces, size, bytes] = [[], 0, bytes.subarray(room)];
    }
    pieces.push(bytes);
    size += bytes.length;
  }
  if (size > 0) yield concatBytes(pieces);
}

function filesShownIn(shown: Shown | undefined): FileManifest[] {
  if (shown?.type === "map") return [...shown.fields.values()].flatMap(filesShownIn);
  const file = shown?.type === "register" && fileIn(shown);
  return file ? [file] : [];
}
