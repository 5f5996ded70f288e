import { z } from "zod";
import type { Cell, Row } from "../../../crdt/index.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { BinaryCursor, bigEndian } from "../../core/kernel/binary-cursor.ts";
import { concatBytes, fromBase64, fromHex, fromUtf8, toHex } from "../../core/kernel/bytes.ts";
import { MAX_CHARACTER } from "../../core/kernel/max-character.ts";

// The manifest of an object: how a record names the chunks that lie outside the store (docs/protocols/object-store.md, Records and files).

/** A value of this type is JSON with a field `body`. Nodes keep the chunks that such values name, in whatever bucket. */
export const MANIFEST_TYPE = "application/vnd.starling.manifest";
/** The same for a file of a record (db/values/file-values.ts). Readers get no manifest of this type, only a reference to it. */
export const FILE_TYPE = "application/vnd.starling.file";
/** Keys that begin with the greatest character sort after all objects. They belong to the object store itself. */
export const OWN_KEYS: string = MAX_CHARACTER;
/** The record that makes a bucket one of objects. */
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

/** All texts are base64. */
export interface Body {
  readonly size: number;
  /** The bytes of a small body. */
  readonly data?: string | undefined;
  /** The pieces of any other body. */
  readonly pieces?: string | undefined;
  /** The pieces are those of a longer list of pieces, which are the body's. */
  readonly isListed?: boolean | undefined;
  /** The key that seals the chunks, in an encrypted bucket. */
  readonly key?: string | undefined;
}

/** What `fromBase64` takes. zod's own check passes more, such as `QR==`. */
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

/** The pieces that stand in the record itself. */
export function piecesIn({ pieces }: Body): Piece[] {
  return pieces === undefined ? [] : unpackPieces(fromBase64(pieces));
}

type GetChunk = (name: string) => Promise<Uint8Array>;

/** The pieces that have a body's bytes. */
export async function piecesOf(body: Body, get: GetChunk): Promise<Piece[]> {
  if (!body.isListed) return piecesIn(body);
  const lists: Uint8Array[] = [];
  for (const { name } of piecesIn(body)) lists.push(await get(name));
  return unpackPieces(concatBytes(lists));
}

/** The names of a body's chunks, those of its list included. */
export async function chunksOf(body: Body, get: GetChunk): Promise<string[]> {
  return [...(body.isListed ? piecesIn(body) : []), ...(await piecesOf(body, get))].map(({ name }) => name);
}

/** Null for other values. Buckets are ordinary ones, so a client of the HTTP API may have written anything. */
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

/** A record with fewer values is parsed for each use: what is remembered takes memory that the cache of rows doesn't count. */
export const MANY_CELLS = 8;

type Value = Pick<Cell, "content">;

/** Parses each value once for as long as it is in memory. A record that changes keeps the values that stay. */
export function remembering<T>(parse: (value: Value) => T | null): (value: Value) => T | null {
  const known = new WeakMap<Value["content"], T | null>();
  return (value) => {
    if (!known.has(value.content)) known.set(value.content, parse(value));
    return known.get(value.content) ?? null;
  };
}

function chunkedBodyIn({ content }: Value): Body | null {
  const body = content.kind === "register" ? jsonIn(content.bytes, withBody)?.body : undefined;
  return body?.pieces === undefined ? null : body;
}
const knownBodyIn = remembering(chunkedBodyIn);

/** The bodies of a record that have chunks, those of concurrent values included. */
export function bodiesIn(row: { readonly cells: { values(): Iterable<Value> } }): Body[] {
  const values = [...row.cells.values()].filter(isManifest);
  return values.map(values.length < MANY_CELLS ? chunkedBodyIn : knownBodyIn).filter((body) => body !== null);
}

function isManifest({ content }: Value): boolean {
  return content.kind === "register" && (content.contentType === MANIFEST_TYPE || content.contentType === FILE_TYPE);
}

/** A record that begins with so many elements of its own is a set. A write to it must not cost a look at all of them. In a map, any
 *  field may be a file. */
const FIRST_ELEMENTS = 8;

export function mayHaveBodies(row: Row): boolean {
  let looked = 0;
  for (const cell of row.cells.values()) {
    if (isManifest(cell)) return true;
    if (cell.path.length > 0) looked = Number.NEGATIVE_INFINITY;
    else if (cell.content.kind === "element" && ++looked === FIRST_ELEMENTS) break;
  }
  return false;
}
