import { z } from "zod";
import type { Cell, Row } from "../../../../crdt/index.ts";
import { later } from "../../../core/conflicts/orderings.ts";
import { compareText, utf8 } from "../../../core/kernel/bytes.ts";
import { groupBy } from "../../../core/kernel/group-by.ts";
import type { PlainOp } from "../../../db/api.ts";
import {
  annotatedBy,
  type Body,
  bodySchema,
  MANIFEST_TYPE,
  MANY_CELLS,
  manifestIn,
  OWN_KEYS,
  remembering,
} from "../../../storage/blobs/manifest.ts";

// How objects stand in records (docs/protocols/object-store.md, Records and files).

/** The gateway's own records stand in the bucket that they are about, so the bucket's rights and its key cover them. */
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
  /** Greater than that of each version that the writer saw, whatever the clocks say. */
  readonly order: number;
  /** Without quotes. */
  readonly etag: string;
  readonly body: Body;
  readonly headers: KeptHeaders;
  readonly checksum?: Checksum | undefined;
  /** Each pair is a size, and how many parts in a row have it. */
  readonly parts?: readonly (readonly [number, number])[] | undefined;
  readonly isMarker?: boolean | undefined;
  /** Written on a condition, so it may be a lock. */
  readonly isConditional?: boolean | undefined;
  /** When the bucket's TTL is over for this version. A record has one expiry time, which is that of its current version. */
  readonly expiresMs?: number | undefined;
}

/** These texts go into headers of answers. */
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
/** What a request says of a version. */
export type NewVersion = Omit<Manifest, keyof typeof SET_BY_HOLDER>;
export const newVersionSchema: z.ZodType<NewVersion> = manifestFields.omit(SET_BY_HOLDER);

export interface Version extends Manifest {
  /** As clients name it. */
  readonly version: string;
  /** Several, if a request was repeated at another node. */
  readonly cells: readonly Cell[];
  /** The values that leave the record with this version (annotations.ts). */
  readonly annotationCells?: readonly Cell[];
}

const MANIFESTS_AT_ONCE = 250;
const parsedManifestIn = (cell: Pick<Cell, "content">): Manifest | null => manifestIn(cell, manifestSchema);
const knownManifestIn = remembering(parsedManifestIn);

/** The versions in a record, the current one first. Concurrent writes of one field all show: the one that the HTTP API shows has the
 *  field's name, and the others have their own ids. */
export function versionsIn(row: Row): Version[] {
  const manifestOf = row.cells.size < MANY_CELLS ? parsedManifestIn : knownManifestIn;
  const found = [...row.cells.values()].flatMap((cell) => {
    const manifest = cell.path.length <= 1 && WORD.test(cell.path[0] ?? "") ? manifestOf(cell) : null;
    return manifest ? [{ cell, manifest }] : [];
  });
  const fields = [...groupBy(found, ({ cell }) => cell.path[0] ?? "")].map(([field, all]) => {
    const siblings = groupBy(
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
  return found.length === row.cells.size ? all : withAnnotations(all, row);
}

export const isAnnotation = ({ path }: Cell): boolean => annotatedBy(path[0]) !== undefined;

/** True if all that is left of an object was written while another node deleted it. */
export const hasOnlyAnnotations = ({ cells }: Row): boolean => [...cells.values()].every(isAnnotation);

/** Annotations whose version is gone leave the record with the oldest version. */
function withAnnotations(versions: readonly Version[], row: Row): Version[] {
  const ids = new Set<string | undefined>(versions.map(({ id }) => id));
  const byId = groupBy([...row.cells.values()].filter(isAnnotation), ({ path }) => {
    const id = annotatedBy(path[0]);
    return ids.has(id) ? id : versions.at(-1)?.id;
  });
  return versions.map((version) => Object.assign(version, { annotationCells: byId.get(version.id) ?? [] }));
}

/** Like `versionsIn`, for a large record. It yields where other work may run. */
export function* findingVersions(row: Row): Generator<void, Version[]> {
  for (const [at, cell] of [...row.cells.values()].entries()) {
    if (at % MANIFESTS_AT_ONCE === 0) yield;
    knownManifestIn(cell);
  }
  return versionsIn(row);
}

/** The versions that show at this time. The current one shows for as long as its record does. */
export function unexpired(versions: readonly Version[], nowMs: number): Version[] {
  return versions.filter(({ expiresMs = Number.POSITIVE_INFINITY }, at) => at === 0 || expiresMs > nowMs);
}

export function findVersion(versions: readonly Version[], wanted: string): Version | undefined {
  return versions.find(({ version }) => version === wanted) ?? versions.find(({ id }) => id === wanted);
}

/** Like `findVersion`, for many names. */
export function finderIn(versions: readonly Version[]): (wanted: string) => Version | undefined {
  const byName = new Map([
    ...versions.map((one) => [one.id, one] as const),
    ...versions.map((one) => [one.version, one] as const),
  ]);
  return (wanted) => byName.get(wanted);
}

export function assign(path: readonly string[], value: unknown, contentType: string = MANIFEST_TYPE): PlainOp {
  return { path, slot: { op: "assign", contentType, bytes: utf8(JSON.stringify(value)) } };
}

export function partSizesOf({ parts, body }: Manifest): number[] {
  return parts?.flatMap(([size, count]) => Array<number>(count).fill(size)) ?? [body.size];
}

export const quoted = ({ etag }: Pick<Manifest, "etag">): string => `"${etag}"`;
export const isoTime = (ms: number): string => new Date(ms - (ms % 1_000)).toISOString();
