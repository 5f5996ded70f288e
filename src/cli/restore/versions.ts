import { createHash } from "node:crypto";
import { compareText } from "../../kernel/bytes.ts";
import { annotatedBy, annotationField, MANIFEST_TYPE } from "../../storage/blobs/manifest.ts";
import type { ExportLine } from "./export-diff.ts";

// Pure: what a restore adds to an object that has versions. All versions of a key are fields of one record (docs/protocols/object-store.md, Records
// and files), so writing the earlier record again would remove the later versions.

/** The field of a version that was written without versioning. */
const NULL_VERSION = "null";
const ID_CHARS = 32;
const NO_TAGS = JSON.stringify({ tags: [] });
const PRIVATE = JSON.stringify({ acl: null });

interface Manifest {
  readonly id: string;
  readonly order: number;
  readonly isMarker?: boolean;
  readonly [name: string]: unknown;
}

export interface Version {
  readonly field: string;
  readonly manifest: Manifest;
  /** Its tags, as they are stored. A version that a restore adds is private, so its access list is left out. */
  readonly tags?: string;
  readonly isPublic: boolean;
}

export interface Additions {
  /** What these versions do for the object. `keep`: the current upload stays current, although it is newer than the backup. */
  readonly step: "bring back" | "set back" | "keep" | "none";
  readonly versions: readonly Version[];
}

/** Returns the versions to add; null if the record isn't an object, or has neither versions nor a delete marker. Missing versions come
 *  back under their ids. If the object of that time still isn't the current one, a copy of it goes on top, as when S3 copies a version.
 *  @param setsBack the copy also goes on top of a later upload, and not only on top of a delete marker */
export function additionsFor(was: ExportLine, now: ExportLine, setsBack: boolean): Additions | null {
  const [earlier, present] = [versionsIn(was), versionsIn(now)];
  if (!earlier || !present || [...earlier, ...present].every(isPlainObject)) return null;
  const [ids, fields] = [present.map(({ manifest }) => manifest.id), present.map(({ field }) => field)];
  const gone = earlier
    .filter(({ manifest }) => !manifest.isMarker && !ids.includes(manifest.id))
    .map(({ field, manifest, ...rest }, at, all) => {
      const isTaken = fields.includes(field) || all.findIndex((version) => version.field === field) < at;
      return { field: isTaken ? manifest.id : field, manifest, ...rest };
    });
  const [wanted, current] = [currentOf(earlier), currentOf([...present, ...gone])];
  const onlyGone = (otherwise: Additions["step"]): Additions => ({
    step: gone.length > 0 ? "bring back" : otherwise,
    versions: gone,
  });
  if (wanted.isMarker || isSameObject(wanted, current)) return onlyGone("none");
  if (!current.isMarker && !setsBack) return onlyGone("keep");
  // The id is deterministic, so that two concurrent restores write the same version.
  const id = createHash("sha256").update(`${wanted.id} ${current.id}`).digest("hex").slice(0, ID_CHARS);
  const order = Math.max(...[...present, ...gone].map(({ manifest }) => manifest.order)) + 1;
  const copy = {
    ...earlier.find(({ manifest }) => manifest === wanted),
    field: id,
    isPublic: earlier.some(({ manifest, isPublic }) => manifest === wanted && isPublic),
    manifest: { ...wanted, id, order },
  };
  return { step: current.isMarker ? "bring back" : "set back", versions: [...gone, copy] };
}

/** The operations that add a version to its record, and leave all other fields alone. */
export function opsOf({ field, manifest, tags }: Version): object[] {
  const tagging = tags === undefined ? [] : [assignment(annotationField("tags", manifest.id), tags)];
  return [assignment(field, JSON.stringify(manifest)), ...tagging];
}

/** For each version that has other tags now, or has become public: the operations that undo this. What has become private stays so. */
export function annotationResets(was: ExportLine, now: ExportLine): object[][] {
  const earlier = new Map(versionsIn(was)?.map((version) => [version.manifest.id, version]));
  return (versionsIn(now) ?? []).flatMap(({ manifest: { id }, tags = NO_TAGS, isPublic }) => {
    const { tags: tagsThen = NO_TAGS, isPublic: wasPublic } = earlier.get(id) ?? { tags, isPublic };
    const ops = [
      ...(tags === tagsThen ? [] : [assignment(annotationField("tags", id), tagsThen)]),
      ...(isPublic && !wasPublic ? [assignment(annotationField("acl", id), PRIVATE)] : []),
    ];
    return ops.length > 0 ? [ops] : [];
  });
}

/** True if the earlier record has a public version that isn't public now. */
export function reopens(was: ExportLine, now: ExportLine | null): boolean {
  const publicIn = (line: ExportLine | null): string[] =>
    (line && versionsIn(line))?.flatMap(({ manifest, isPublic }) => (isPublic ? [manifest.id] : [])) ?? [];
  const present = publicIn(now);
  return publicIn(was).some((id) => !present.includes(id));
}

function assignment(field: string, text: string): object {
  const $b64 = Buffer.from(text).toString("base64");
  return { op: "update", field, ops: [{ op: "assign", $b64, contentType: MANIFEST_TYPE }] };
}

function isPlainObject({ field, manifest }: Version): boolean {
  return field === NULL_VERSION && !manifest.isMarker;
}

function isSameObject(a: Manifest, b: Manifest): boolean {
  const contentOf = ({ id, order, ...content }: Manifest): string => JSON.stringify(content);
  return contentOf(a) === contentOf(b);
}

/** Chooses as the S3 gateway does: the field with the highest order, and the winner among its concurrent values. */
function currentOf(versions: readonly Version[]): Manifest {
  const [top] = versions.toSorted((a, b) => b.manifest.order - a.manifest.order || compareText(b.field, a.field));
  return (versions.find(({ field }) => field === top?.field) as Version).manifest;
}

interface Typed {
  readonly contentType?: string;
  readonly value?: { readonly text?: string };
  readonly path?: readonly string[];
}

/** The winning values come first, then their siblings. Null unless the record has only manifests and their annotations. */
function versionsIn({ type, text }: ExportLine): Version[] | null {
  if (type !== "map" || !text.includes(MANIFEST_TYPE)) return null;
  const { value, siblings = [] } = JSON.parse(text) as { value: Record<string, Typed | null>; siblings?: Typed[] };
  const all = [...Object.entries(value), ...siblings.map((sibling) => [sibling.path?.[0] ?? "", sibling] as const)];
  const fields = all.filter(([field]) => annotatedBy(field) === undefined);
  const versions = fields.flatMap(([field, typed]) => {
    const manifest = typed?.contentType === MANIFEST_TYPE ? manifestIn(typed.value?.text ?? "") : null;
    const tags = manifest && value[annotationField("tags", manifest.id)]?.value?.text;
    const acl = manifest && value[annotationField("acl", manifest.id)]?.value?.text;
    return manifest ? [{ field, manifest, isPublic: (acl ?? PRIVATE) !== PRIVATE, ...(tags && { tags }) }] : [];
  });
  return versions.length > 0 && versions.length === fields.length ? versions : null;
}

/** A client of the HTTP API may have written anything with that content type. */
function manifestIn(text: string): Manifest | null {
  try {
    const manifest = JSON.parse(text) as Partial<Manifest> | null;
    return typeof manifest?.id === "string" && typeof manifest.order === "number" ? (manifest as Manifest) : null;
  } catch {
    return null;
  }
}
