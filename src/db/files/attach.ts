import type { BackOp, Op, Row } from "../../../crdt/index.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { equalBytes, toBase64Url, utf8 } from "../../kernel/bytes.ts";
import { isJsonType } from "../../kernel/content-types.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { type ClientWrite, ignoreTransient } from "../../replica/api.ts";
import type { Pins } from "../../replica/chunks/chunk-store.ts";
import { otherBody } from "../../replica/idempotency/deduplication.ts";
import { FILE_TYPE, MANIFEST_TYPE, piecesIn } from "../../storage/blobs/manifest.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { bodyOfPieces } from "../objects/chunker.ts";
import {
  attachedIn,
  checkReference,
  type FileManifest,
  type FileReference,
  fileContent,
  fileIn,
  HASH_BYTES,
  hashOfParts,
  PART_BYTES,
} from "../values/file-values.ts";
import type { Content } from "../values/values.ts";
import { mayNameFile, type Origin, referenceIn, refusingFileIds, setsFileField } from "./references.ts";
import { chunksOfFiles, hashOfPart, type Part, Staging, tryToHold } from "./staging.ts";

/** An error lists at most this many missing parts. */
const LISTED_PARTS = 20;

/** The files of a record, those of concurrent values included. */
export function filesIn({ cells }: Row): FileManifest[] {
  return [...cells.values()].flatMap(({ content }) => (content.kind === "register" && fileIn(content)) || []);
}

/** The digest of a file, from those of its parts in their order. */
export function digestOfParts(sha256: Sha256, digests: readonly string[]): string {
  return toBase64Url(sha256(utf8(digests.join())).slice(0, HASH_BYTES));
}

/** Replaces the file references in one write with manifests. A manifest comes only from an upload of the caller or from the record
 *  itself, so a caller can't gain access to other users' chunks by naming them. */
export class Attaching {
  readonly #local: LocalShard;
  readonly #context: Context;
  readonly #request: ClientWrite;
  readonly #pins: () => Pins;
  readonly #used: { readonly staging: Staging; readonly row: Row }[] = [];
  /** True if the write names chunks that other nodes may be missing. */
  bringsChunks = false;
  #hasFiles = false;

  /** @param pins keep the chunks until the write is made */
  constructor(local: LocalShard, context: Context, request: ClientWrite, pins: () => Pins) {
    this.#local = local;
    this.#context = context;
    this.#request = request;
    this.#pins = pins;
  }

  /** The write to pass to the replica. An error is deferred to the write's guard, which runs after the idempotency lookup: a retry of a
   *  request that was applied must succeed, although its upload is gone. */
  async resolved(origin: Origin): Promise<ClientWrite> {
    const fields = this.#request.ops.filter(setsFileField);
    const request =
      fields.length > 0
        ? { ...this.#request, judge: refusingFileIds(this.#request.judge, fields, origin) }
        : this.#request;
    try {
      const { row } = await this.#local.replica.read(request);
      const ops: (Op | BackOp)[] = [];
      for (const op of request.ops) ops.push(mayNameFile(op) ? await this.#resolve(op, row) : op);
      // Another node that receives the same request may encrypt the same bytes with another key. Its manifest must
      // still count as a duplicate of this one: otherwise the request's increments would be applied twice, and a
      // removal would leave the other node's values.
      return this.#hasFiles ? { ...request, ops } : request;
    } catch (refusal) {
      if (!(refusal instanceof InputError)) throw refusal;
      const guard: ClientWrite["guard"] = () => {
        throw refusal;
      };
      return { ...request, guard };
    }
  }

  /** Call this after the write. An upload that can't be removed now expires later. */
  async endUploads(): Promise<void> {
    for (const { staging, row } of this.#used) await staging.end(row).catch(ignoreRefusal);
  }

  async #resolve(op: Op | BackOp, row: Row): Promise<Op | BackOp> {
    if ("back" in op) {
      for (const content of op.back) if (content.kind === "register") await this.#mustHaveChunks(content, row);
      return op;
    }
    if (!("slot" in op) || op.slot.op !== "assign") return op;
    const file = await this.#fileFor(op.slot, row);
    if (!file) return op;
    this.#hasFiles = true;
    return { ...op, slot: { ...op.slot, ...fileContent(file) } };
  }

  /** Null if the value stays as it is. */
  async #fileFor(content: Content, row: Row): Promise<FileManifest | null> {
    const { caller } = this.#context;
    const { bucket } = this.#request;
    if (content.contentType === MANIFEST_TYPE) {
      if (caller.may("write", bucket) || isIn(row, content)) return null;
      throw new InputError(
        "forbidden",
        `writing the manifest of an S3 object needs the right to write all of ${bucket}`,
      );
    }
    if (isJsonType(content.contentType)) {
      const reference = referenceIn(content.bytes);
      return reference && this.#existingFile(checkReference(reference), row);
    }
    chunksOfFiles(this.#local);
    if (fileIn(content)) {
      if (!isIn(row, content) && !caller.may("read", ""))
        throw new InputError(
          "forbidden",
          "this value names the chunks of a file that the record doesn't have, which needs the right to read all buckets: upload the file again",
        );
      await this.#mustHaveChunks(content, row);
      return null;
    }
    const attached = attachedIn(content.bytes);
    if (!attached) throw new InputError("bad-value", `a value of type ${FILE_TYPE} is a file: attach an upload`);
    const file = await this.#uploadedFile(checkReference(attached), attached.hash, row);
    // Requests with one Idempotency-Key share an upload, so another one may have replaced its parts.
    if ((attached.digest ?? file.digest) !== file.digest) throw otherBody();
    return file;
  }

  /** For a manifest from an export, a backup or the journal of conflicts. */
  async #mustHaveChunks(content: Content, row: Row): Promise<void> {
    const file = fileIn(content);
    if (!file) return;
    // A repeated request finds its file in the record, and must wait for its level again.
    this.bringsChunks = true;
    if (isIn(row, content) || (await tryToHold(chunksOfFiles(this.#local), this.#pins(), file.body))) return;
    throw new InputError(
      "file-gone",
      `no reachable node has the bytes of file ${file.$file}: restore it from a backup, or upload it again`,
    );
  }

  /** The manifest for a file that the record already has. The file may get another field, name or type. */
  #existingFile(reference: FileReference, row: Row): FileManifest {
    const file = filesIn(row).find(({ $file }) => $file === reference.$file);
    if (!file)
      throw new InputError(
        "file-gone",
        `this record has no file ${reference.$file} at this node: it was replaced, or belongs to another record. Read the record again, or upload the file`,
      );
    if (file.size !== reference.size) throw wrongSize(reference, `it has ${file.size}`);
    for (const { name } of piecesIn(file.body)) this.#pins().add(name);
    return { ...reference, digest: file.digest, body: file.body };
  }

  async #uploadedFile(reference: FileReference, hash: string | undefined, row: Row): Promise<FileManifest> {
    const local = this.#local;
    const { bucket, key } = this.#request;
    const staging = new Staging(local, this.#context, { bucket, key, upload: reference.$file });
    const staged = await staging.read();
    const existing = filesIn(row).find(({ $file }) => $file === reference.$file);
    const pins = this.#pins();
    const usable = await staging.usableParts(staged, pins);
    this.bringsChunks ||= reference.size > 0;
    // A manifest doesn't have the hashes of the parts, so a hash can be checked only against an upload.
    if (existing && usable.size === 0 && hash === undefined) return this.#existingFile(reference, row);
    const parts = completeParts(reference, usable);
    if (hash !== undefined) mustHaveHash(reference, hash, hashOfParts(local.env.sha256, parts.map(hashOfPart)));
    const digest = digestOfParts(
      local.env.sha256,
      parts.map((part) => part.digest),
    );
    if (existing && existing.digest !== digest)
      throw new InputError(
        "file-exists",
        `this record has a file ${reference.$file} with other bytes: give each upload a new name`,
      );
    const { chunkStore } = chunksOfFiles(local);
    const pieces = parts.flatMap(({ body }) => piecesIn(body));
    const body = await bodyOfPieces(pieces, parts[0]?.body.key, (bytes) => chunkStore.add(pins, bytes));
    this.#used.push({ staging, row: staged });
    return { ...reference, digest, body };
  }
}

function isIn({ cells }: Row, { contentType, bytes }: Content): boolean {
  return [...cells.values()].some(
    ({ content }) =>
      content.kind === "register" && content.contentType === contentType && equalBytes(content.bytes, bytes),
  );
}

/** The parts of a file in their order. Throws `upload-incomplete` only if sending the missing parts helps. */
function completeParts(reference: FileReference, usable: ReadonlyMap<number, Part>): Part[] {
  const { $file, size } = reference;
  for (const { part, body } of usable.values()) {
    const wanted = Math.max(0, Math.min(PART_BYTES, size - part * PART_BYTES));
    if (body.size !== wanted) throw wrongSize(reference, `then part ${part} would have ${wanted}, not ${body.size}`);
  }
  const numbers = Array.from({ length: Math.ceil(size / PART_BYTES) }, (_, part) => part);
  const missing = numbers.filter((part) => !usable.has(part));
  if (missing.length === 0) return numbers.map((part) => present(usable.get(part), "none is missing"));
  const listed = missing.slice(0, LISTED_PARTS);
  throw new ProblemError(
    "upload-incomplete",
    `this node is missing ${missing.length} of the ${numbers.length} parts of upload ${$file}, beginning with ${listed.join(", ")}: send them as the same caller for the same key, and attach again. If a restore lost the file, attach it as a new file, because devices don't keep its bytes`,
    { members: { upload: $file, missing: listed } },
  );
}

function mustHaveHash({ $file }: FileReference, expected: string, actual: string): void {
  if (actual === expected) return;
  throw new InputError(
    "wrong-hash",
    `upload ${$file} has the hash ${actual}, not ${expected}: list its parts, send again those whose hashes differ from the file's, and attach again`,
  );
}

function wrongSize({ $file, size }: FileReference, fact: string): InputError {
  return new InputError("wrong-size", `the request gives file ${$file} a size of ${size} bytes, but ${fact}`);
}

function ignoreRefusal(error: unknown): void {
  if (!(error instanceof InputError)) ignoreTransient(error);
}
