import { z } from "zod";
import type { Cell, Row } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { BinaryCursor, bigEndian } from "../../kernel/binary-cursor.ts";
import { concatBytes, fromBase64, fromHex, fromUtf8, toHex } from "../../kernel/bytes.ts";
import { MAX_CHARACTER } from "../../kernel/max-character.ts";

// The manifest of an object: how a record refers to chunks outside the store (docs/protocols/object-store.md, Records and files).

/** A value of this type is JSON with a field `body`. Nodes keep every chunk that such a value refers to, in any bucket. */
export const MANIFEST_TYPE = "application/vnd.starling.manifest";
/** The same for a file of a record (db/values/file-values.ts). Readers get no manifest of this type, only a reference to it. */
export const FILE_TYPE = "application/vnd.starling.file";
/** Keys that begin with the greatest character sort after all objects. They belong to the object store itself. */
export const OWN_KEYS: string = MAX_CHARACTER;
/** The key of the record that marks a bucket as an S3 bucket. */
export const BUCKET_KEY: string = `${OWN_KEYS}s3/bucket`;
export const CHUNK_BYTES: number = 2 ** 20;
const NAME_BYTES = 32;
const SIZE_BYTES = 4;
export const PIECE_BYTES: number = NAME_BYTES + SIZE_BYTES;

/** The field of an object's record that has the tags or the access list of the version with this id. */
export const annotationField = (kind: "tags" | "acl", id: string): string => `${kind}:${id}`;
/** The id of the version that a field annotates; undefined for other fields. */
export const annotatedBy = (field: string | undefined): string | undefined =>
  /^(?:tags|acl):(.*)$/.exec(field ?? "")?.[1];

/** A chunk of a body, and how many bytes of the body it holds. */
export interface Piece {
  readonly name: string;
  readonly size: number;
}

/** The content of an object or file, either inline or as a list of chunks. All strings are base64. */
export interface Body {
  readonly size: number;
  /** The bytes of a small body. */
  readonly data?: string | undefined;
  /** The pieces of any other body. */
  readonly pieces?: string | undefined;
  /** True if `pieces` is indirect: its chunks contain a longer list, which has the body's pieces. */
  readonly isListed?: boolean | undefined;
  /** The key that encrypts the chunks, in an encrypted bucket. */
  readonly key?: string | undefined;
}

/** Exactly what `fromBase64` accepts. zod's own check accepts more, such as `QR==`. */
const base64 = z
  .string()
  .refine((text) => text.length % 4 === 0 && /^[A-Za-z0-9+/]*(?:[AQgw]==|[AEIMQUYcgkosw048]=)?$/.test(text));
/** 32 bytes. */
export const keySchema: z.ZodType<string> = base64.regex(/^[^=]{43}=$/);

export const bodySchema: z.ZodType<Body> = z.object({
  size: z.int().min(0),
  data: base64.optional(),
  pieces: base64.optional(),
  isListed: z.boolean().optional(),
  key: keySchema.optional(),
});
const withBody = z.object({ body: bodySchema });

export function packPieces(pieces: readonly Piece[]): Uint8Array {
  return concatBytes(pieces.flatMap(({ name, size }) => [fromHex(name), bigEndian(size, SIZE_BYTES)]));
}

export function unpackPieces(packed: Uint8Array): Piece[] {
  const cursor = new BinaryCursor(packed, "a list of chunks");
  const pieces: Piece[] = [];
  while (cursor.left >= PIECE_BYTES)
    pieces.push({ name: toHex(cursor.take(NAME_BYTES)), size: cursor.uint(SIZE_BYTES) });
  return pieces;
}

/** The pieces that are listed in the record itself. */
export function piecesIn({ pieces }: Body): Piece[] {
  return pieces === undefined ? [] : unpackPieces(fromBase64(pieces));
}

type GetChunk = (name: string) => Promise<Uint8Array>;

/** The pieces that contain a body's bytes. Fetches the indirect list if there is one. */
export async function piecesOf(body: Body, get: GetChunk): Promise<Piece[]> {
  if (!body.isListed) return piecesIn(body);
  const lists: Uint8Array[] = [];
  for (const { name } of piecesIn(body)) lists.push(await get(name));
  return unpackPieces(concatBytes(lists));
}

/** The names of a body's chunks, including the chunks of its indirect list. */
export async function chunksOf(body: Body, get: GetChunk): Promise<string[]> {
  return [...(body.isListed ? piecesIn(body) : []), ...(await piecesOf(body, get))].map(({ name }) => name);
}

/** Parses a manifest; null for any other value. S3 buckets are ordinary buckets, so an HTTP client may have written anything. */
export function manifestIn<T>({ content }: Pick<Cell, "content">, schema: z.ZodType<T>): T | null {
  return content.kind === "register" && content.contentType === MANIFEST_TYPE ? jsonIn(content.bytes, schema) : null;
}

/** Null unless the bytes are JSON that fits the schema. */
export function jsonIn<T>(bytes: Uint8Array, schema: z.ZodType<T>): T | null {
  try {
    return schema.safeParse(JSON.parse(fromUtf8(bytes))).data ?? null;
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof InputError) return null;
    throw error;
  }
}

/** Records with fewer values are parsed on each use, because memoized results take memory that the row cache doesn't count. */
export const MANY_CELLS = 8;

type Value = Pick<Cell, "content">;

/** Memoizes `parse` for as long as a value is in memory. When a record changes, its unchanged values stay memoized. */
export function memoize<T>(parse: (value: Value) => T | null): (value: Value) => T | null {
  const cache = new WeakMap<Value["content"], T | null>();
  return (value) => {
    if (!cache.has(value.content)) cache.set(value.content, parse(value));
    return cache.get(value.content) ?? null;
  };
}

function chunkedBodyIn({ content }: Value): Body | null {
  const body = content.kind === "register" ? jsonIn(content.bytes, withBody)?.body : undefined;
  return body?.pieces === undefined ? null : body;
}
const memoizedBodyIn = memoize(chunkedBodyIn);

/** The chunked bodies of a record, including those of concurrent values. */
export function bodiesIn(row: { readonly cells: { values(): Iterable<Value> } }): Body[] {
  const values = [...row.cells.values()].filter(isManifest);
  return values.map(values.length < MANY_CELLS ? chunkedBodyIn : memoizedBodyIn).filter((body) => body !== null);
}

function isManifest({ content }: Value): boolean {
  return content.kind === "register" && (content.contentType === MANIFEST_TYPE || content.contentType === FILE_TYPE);
}

/** A record that begins with this many top-level elements is a set, and a write to a set must not scan all elements. A map is
 *  scanned completely, because any field may be a file. */
const FIRST_ELEMENTS = 8;

export function mayHaveBodies(row: Row): boolean {
  let scanned = 0;
  for (const cell of row.cells.values()) {
    if (isManifest(cell)) return true;
    if (cell.path.length > 0) scanned = Number.NEGATIVE_INFINITY;
    else if (cell.content.kind === "element" && ++scanned === FIRST_ELEMENTS) break;
  }
  return false;
}
