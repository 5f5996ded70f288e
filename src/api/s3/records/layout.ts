import { z } from "zod";
import type { Cell, Row } from "../../../../crdt/index.ts";
import { later } from "../../../core/conflicts/orderings.ts";
import type { PlainOp } from "../../../db/api.ts";
import { compareText, utf8 } from "../../../kernel/bytes.ts";
import {
  annotatedBy,
  type Body,
  bodySchema,
  MANIFEST_TYPE,
  MANY_CELLS,
  manifestIn,
  memoize,
  OWN_KEYS,
} from "../../../storage/blobs/manifest.ts";

// How objects and their versions are stored in records (docs/protocols/object-store.md, Records and files).

/** The gateway's own records are stored in the bucket that they describe, so the bucket's rights and encryption key cover them. */
export const UPLOADS: string = `${OWN_KEYS}s3/uploads/`;
export const partsOf = (upload: string): string => `${OWN_KEYS}s3/parts/${upload}/`;
/** The version of objects that were written without versioning. */
export const NULL_VERSION = "null";

export const CHECKSUMS = ["crc32", "crc32c", "crc64nvme", "sha1", "sha256"] as const;
export type ChecksumName = (typeof CHECKSUMS)[number];
export interface Checksum {
  readonly name: ChecksumName;
  /** Base64. A composite one is the checksum of the parts' checksums, a dash, and their number. */
  readonly value: string;
  /** The checksum of each part, if there are few. */
  readonly ofParts?: readonly string[] | undefined;
}

export type KeptHeaders = Readonly<Record<string, string>>;

/** An object, a part of an upload, or a delete marker. */
export interface Manifest {
  readonly layout: 1;
  readonly id: string;
  readonly atMs: number;
  /** Greater than the order of every version that the writer saw, regardless of clocks. */
  readonly order: number;
  /** Without quotes. */
  readonly etag: string;
  readonly body: Body;
  readonly headers: KeptHeaders;
  readonly checksum?: Checksum | undefined;
  /** Each pair is a size, and how many parts in a row have it. */
  readonly parts?: readonly (readonly [number, number])[] | undefined;
  readonly isMarker?: boolean | undefined;
  /** Written by a conditional write, so the object may be a lock. */
  readonly isConditional?: boolean | undefined;
  /** When this version expires under the bucket's TTL. A record has one expiry time, which is that of its current version. */
  readonly expiresMs?: number | undefined;
}

/** Restricts the strings that end up in response headers. */
const WORD = /^[\w+/=-]{0,100}$/;
const word = z.string().regex(WORD);
export const timeMs: z.ZodType<number> = z
  .int()
  .min(0)
  .max(2 ** 47);
export const headersSchema: z.ZodType<KeptHeaders> = z.record(
  z
    .string()
    .regex(/^(?:cache-control|content-(?:disposition|encoding|language|type)|expires|x-amz-meta-[\w!#$%&'*+.^`|~-]*)$/),
  z.string().regex(/^[\t -~\u0080-\u00ff]*$/),
);

const manifestFields = z.object({
  layout: z.literal(1),
  id: word,
  atMs: timeMs,
  order: z.number(),
  etag: word,
  body: bodySchema,
  headers: headersSchema,
  checksum: z.object({ name: z.enum(CHECKSUMS), value: word, ofParts: z.array(word).optional() }).optional(),
  parts: z
    .array(z.tuple([z.int().min(0), z.int().min(1).max(10_000)]))
    .max(10_000)
    .optional(),
  isMarker: z.boolean().optional(),
  isConditional: z.boolean().optional(),
  expiresMs: timeMs.optional(),
});

export const manifestSchema: z.ZodType<Manifest> = manifestFields;

const SET_BY_HOLDER = { layout: true, order: true, atMs: true, expiresMs: true, isConditional: true } as const;
/** The fields of a version that the request supplies. */
export type NewVersion = Omit<Manifest, keyof typeof SET_BY_HOLDER>;
export const newVersionSchema: z.ZodType<NewVersion> = manifestFields.omit(SET_BY_HOLDER);

export interface Version extends Manifest {
  /** The version id that clients see. */
  readonly version: string;
  /** Several, if a request was repeated at another node. */
  readonly cells: readonly Cell[];
  /** The annotations that are removed together with this version (annotations.ts). */
  readonly annotationCells?: readonly Cell[];
}

const MANIFESTS_AT_ONCE = 250;
const parsedManifestIn = (cell: Pick<Cell, "content">): Manifest | null => manifestIn(cell, manifestSchema);
const cachedManifestIn = memoize(parsedManifestIn);

/** The versions in a record, the current one first. Concurrent writes to one field all appear as versions: the winner in the HTTP API is
 *  named after the field, and the others are named by their own ids. */
export function versionsIn(row: Row): Version[] {
  const manifestOf = row.cells.size < MANY_CELLS ? parsedManifestIn : cachedManifestIn;
  const manifests = [...row.cells.values()].flatMap((cell) => {
    const manifest = cell.path.length <= 1 && WORD.test(cell.path[0] ?? "") ? manifestOf(cell) : null;
    return manifest ? [{ cell, manifest }] : [];
  });
  const fields = [...Map.groupBy(manifests, ({ cell }) => cell.path[0] ?? "")].map(([field, all]) => {
    const siblings = Map.groupBy(
      all.sort((a, b) => later(b.cell, a.cell)),
      ({ manifest }) => manifest.id,
    );
    const versions = [...siblings].map(([id, same], at): Version => {
      const { manifest } = same[0] as (typeof same)[number];
      return Object.assign({ version: at === 0 ? field : id, cells: same.map(({ cell }) => cell) }, manifest);
    });
    return { field, versions, order: Math.max(...versions.map(({ order }) => order)) };
  });
  const all = fields
    .sort((a, b) => b.order - a.order || compareText(b.field, a.field))
    .flatMap(({ versions }) => versions);
  return manifests.length === row.cells.size ? all : withAnnotations(all, row);
}

export const isAnnotation = ({ path }: Cell): boolean => annotatedBy(path[0]) !== undefined;

/** True if only annotations are left of an object, because they were written while another node deleted the object. */
export const hasOnlyAnnotations = ({ cells }: Row): boolean => [...cells.values()].every(isAnnotation);

/** Attaches annotations to their versions. Orphaned annotations go to the oldest version, so that they are removed with it. */
function withAnnotations(versions: readonly Version[], row: Row): Version[] {
  const ids = new Set<string | undefined>(versions.map(({ id }) => id));
  const byId = Map.groupBy([...row.cells.values()].filter(isAnnotation), ({ path }) => {
    const id = annotatedBy(path[0]);
    return ids.has(id) ? id : versions.at(-1)?.id;
  });
  return versions.map((version) => Object.assign(version, { annotationCells: byId.get(version.id) ?? [] }));
}

/** Like `versionsIn`, for a large record. It yields where other work may run. */
export function* findingVersions(row: Row): Generator<void, Version[]> {
  for (const [at, cell] of [...row.cells.values()].entries()) {
    if (at % MANIFESTS_AT_ONCE === 0) yield;
    cachedManifestIn(cell);
  }
  return versionsIn(row);
}

/** The versions that are visible at this time. The current version stays visible for as long as its record does. */
export function unexpired(versions: readonly Version[], nowMs: number): Version[] {
  return versions.filter(({ expiresMs = Number.POSITIVE_INFINITY }, at) => at === 0 || expiresMs > nowMs);
}

export function findVersion(versions: readonly Version[], name: string): Version | undefined {
  return versions.find(({ version }) => version === name) ?? versions.find(({ id }) => id === name);
}

/** Like `findVersion`, for many names. */
export function finderIn(versions: readonly Version[]): (name: string) => Version | undefined {
  const byName = new Map([
    ...versions.map((entry) => [entry.id, entry] as const),
    ...versions.map((entry) => [entry.version, entry] as const),
  ]);
  return (name) => byName.get(name);
}

export function assign(path: readonly string[], value: unknown, contentType: string = MANIFEST_TYPE): PlainOp {
  return { path, slot: { op: "assign", contentType, bytes: utf8(JSON.stringify(value)) } };
}

export function partSizesOf({ parts, body }: Manifest): number[] {
  return parts?.flatMap(([size, count]) => Array<number>(count).fill(size)) ?? [body.size];
}

export const quoted = ({ etag }: Pick<Manifest, "etag">): string => `"${etag}"`;
export const isoTime = (ms: number): string => new Date(ms - (ms % 1_000)).toISOString();
