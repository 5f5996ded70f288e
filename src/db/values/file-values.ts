import { z } from "zod";
import { InputError } from "../../kernel/assert.ts";
import { isWellFormed, toHex, utf8 } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { type Body, bodySchema, FILE_TYPE, jsonIn } from "../../storage/blobs/manifest.ts";

// A file as the value of a register: the manifest that is stored, and the reference that clients read and write (docs/build/files.md).

/** Each part of an upload but the last has this size. */
export const PART_BYTES: number = 4 * 2 ** 20;
/** Each fragment of a part but the last has at least this size, so that the list of their chunks fits into a record. */
export const FRAGMENT_BYTES_MIN: number = 16 * 2 ** 10;
/** A higher limit would allow larger files, but each part rewrites the record that stages all parts. */
export const PARTS_MAX = 1_280;
export const FILE_BYTES_MAX: number = PARTS_MAX * PART_BYTES;
export const FILE_ID_CHARS = { min: 16, max: 64 } as const;
export const FILE_ID = new RegExp(`^[A-Za-z0-9-]{${FILE_ID_CHARS.min},${FILE_ID_CHARS.max}}$`);
/** The hashes of parts and files are the first bytes of a SHA-256. */
export const HASH_BYTES = 16;
const HASH = /^[\da-f]{32}$/;
export const TEXT_CHARS_MAX = 255;
const MEDIA_TYPE = /^[\w!#$&^.+-]{1,127}\/[\w!#$&^.+-]{1,127}(?: *;[\x20-\x7e]*)?$/;

/** What readers see of a file. */
export interface FileReference {
  readonly $file: string;
  readonly size: number;
  readonly type: string;
  readonly name?: string | undefined;
}

/** A file that a write attaches. A node that has seen all its bytes adds their digest, so that the write's fingerprint depends on them. */
export interface AttachedFile extends FileReference {
  readonly digest?: string | undefined;
  /** What the client expects `hashOfParts` to be. */
  readonly hash?: string | undefined;
}

export interface FileManifest extends FileReference {
  /** A hash of the bytes, independent of the key that encrypts them. */
  readonly digest: string;
  readonly body: Body;
}

interface Content {
  readonly contentType: string;
  readonly bytes: Uint8Array;
}

const referenceSchema = z.strictObject({
  $file: z.string().regex(FILE_ID),
  size: z.int().min(0),
  type: z.string(),
  name: z.string().optional(),
});
const attachedSchema = referenceSchema.extend({ digest: z.string().optional(), hash: z.string().optional() });
const manifestSchema = referenceSchema
  .extend({ digest: z.string().regex(/^[\w-]{1,64}$/), body: bodySchema })
  .refine(({ size, body }) => size === body.size);

/** Null for any other JSON, also if it has a member `$file`. */
export function asReference(json: unknown): FileReference | null {
  return referenceSchema.safeParse(json).data ?? null;
}

/** Null for any other JSON. */
export function attachedIn(bytes: Uint8Array): AttachedFile | null {
  return jsonIn(bytes, attachedSchema);
}

/** Null for any other value. */
export function fileIn({ contentType, bytes }: Content): FileManifest | null {
  return contentType === FILE_TYPE ? jsonIn(bytes, manifestSchema) : null;
}

export function referenceTo({ $file, size, type, name }: FileReference): FileReference {
  return { $file, size, type, ...(name !== undefined && { name }) };
}

/** Turns a stored value into the one that is sent. */
export type ValueForm = (stored: Content) => Content;

/** An export has the manifests of files, so that a restore can bring them back. */
export const asStored: ValueForm = (stored) => stored;

/** A value as readers get it: the manifest of a file becomes the JSON of its reference, which names no chunk and no key. */
export function forReaders(content: Content): Content {
  const file = fileIn(content);
  return file ? { contentType: "application/json", bytes: utf8(JSON.stringify(referenceTo(file))) } : content;
}

/** A reference is the value only until the write reaches its replica, which replaces it with the manifest (db/files/attach.ts). */
export function fileContent(file: AttachedFile | FileManifest): Content {
  return { contentType: FILE_TYPE, bytes: utf8(JSON.stringify(file)) };
}

/** Throws `bad-upload`. */
export function checkUpload(upload: string | undefined): string {
  if (upload !== undefined && FILE_ID.test(upload)) return upload;
  throw new InputError(
    "bad-upload",
    "the name of an upload, and of its file, must be 16 to 64 characters of A-Z a-z 0-9 -",
  );
}

/** The hash of a file, from the hashes of its parts in their order. It hashes one line for each part, so that a shell can compute it, and
 *  a node need not read the file again. */
export function hashOfParts(sha256: Sha256, hashes: readonly string[]): string {
  return toHex(sha256(utf8(hashes.map((hash) => `${hash}\n`).join(""))).slice(0, HASH_BYTES));
}

/** Throws `bad-hash`. */
export function checkHash(hash: string | undefined): string | undefined {
  if (hash === undefined || HASH.test(hash)) return hash;
  throw new InputError(
    "bad-hash",
    "hash must have 32 lowercase hexadecimal digits, computed from the hashes of the parts: split -b 4M --filter=sha256sum FILE | cut -c-32 | sha256sum | cut -c-32",
  );
}

/** Returns the reference as it is stored. Throws InputError. */
export function checkReference(file: FileReference): FileReference {
  const { $file, size, name } = file;
  checkUpload($file);
  if (size > FILE_BYTES_MAX) throw fileTooLarge();
  // Browsers give an empty type to a file that they don't know.
  const type = file.type === "" ? "application/octet-stream" : file.type;
  if (type.length > TEXT_CHARS_MAX || !MEDIA_TYPE.test(type))
    throw new InputError(
      "bad-content-type",
      `the type of a file must be a media type such as image/jpeg, with at most ${TEXT_CHARS_MAX} characters`,
    );
  if (name !== undefined && (name.length > TEXT_CHARS_MAX || !isWellFormed(name)))
    throw new InputError(
      "bad-file-name",
      `the name of a file must be valid Unicode of at most ${TEXT_CHARS_MAX} characters`,
    );
  return referenceTo({ ...file, type });
}

export function fileTooLarge(): InputError {
  return new InputError("file-too-large", `a file has at most ${FILE_BYTES_MAX} bytes, in ${PARTS_MAX} parts`);
}
