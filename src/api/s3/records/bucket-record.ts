import { z } from "zod";
import type { Cell, Row } from "../../../../crdt/index.ts";
import { later } from "../../../core/conflicts/orderings.ts";
import type { PlainOp } from "../../../db/api.ts";
import { type BucketSettings, MERGES } from "../settings/bucket-settings.ts";
import { assign } from "./layout.ts";
import type { Versioning } from "./object-changes.ts";

// The record that describes an S3 bucket: a map with a field for each setting.

const JSON_TYPE = "application/json";
/** Each CreateBucket adds a field with this prefix, and each setting lists the incarnations that its writer saw. So a setting that was
 *  written while another node deleted the bucket doesn't apply to the next bucket of that name. */
const INCARNATION = "incarnation:";

export interface Bucket {
  readonly name: string;
  readonly createdMs: number;
  /** Undefined if versioning was never switched on. */
  readonly versioning: Versioning | undefined;
  readonly settings: BucketSettings;
  /** Empty if an earlier release made the bucket. Null if it was deleted, and a concurrent write has brought it back. */
  readonly incarnations: readonly string[] | null;
}

const settingSchema = z.object({ of: z.array(z.string()), value: z.unknown() });

function jsonIn({ content }: Cell): unknown {
  try {
    return content.kind === "register" ? JSON.parse(new TextDecoder().decode(content.bytes)) : null;
  } catch (error) {
    if (error instanceof SyntaxError) return null;
    throw error;
  }
}

/** Null if the record does not describe a bucket. */
export function bucketIn(name: string, row: Row): Bucket | null {
  const fields = Map.groupBy(
    [...row.cells.values()].sort((a, b) => later(b, a)),
    ({ path }) => path[0] ?? "",
  );
  const valuesOf = (field: string): unknown[] => fields.get(field)?.map(jsonIn) ?? [];
  const creation = fields.get("layout") ?? fields.get("versioning");
  if (!creation) return null;
  const incarnations = fields.has("layout")
    ? [...fields.keys()].filter((field) => field.startsWith(INCARNATION))
    : null;
  const isCurrent = (of: readonly string[]): boolean =>
    of.length === 0 ? incarnations?.length === 0 : of.some((incarnation) => incarnations?.includes(incarnation));
  const settings = Object.entries(MERGES).map(([field, merge]) => {
    const stored = valuesOf(field).flatMap((value) => settingSchema.safeParse(value).data ?? []);
    return [field, merge(stored.filter(({ of }) => isCurrent(of)).map(({ value }) => value))];
  });
  return {
    name,
    createdMs: Math.min(...creation.map(({ stamp }) => stamp.hlc.ms)),
    // Of concurrent changes, the one that keeps more data wins.
    versioning: (["Enabled", "Suspended"] as const).find((status) => valuesOf("versioning").includes(status)),
    settings: Object.fromEntries(settings),
    incarnations,
  };
}

export function opsToCreate(id: string, settings: BucketSettings): PlainOp[] {
  const field = INCARNATION + id;
  return [assign(["layout"], 1, JSON_TYPE), assign([field], true, JSON_TYPE), ...opsToSet([field], settings)];
}

/** A deleted setting is written too, because it must override a concurrent value. */
export function opsToSet(of: readonly string[], settings: BucketSettings): PlainOp[] {
  return Object.entries(settings).map(([field, value]) => assign([field], { of, value }, JSON_TYPE));
}

export function opToSetVersioning(versioning: Versioning): PlainOp {
  return assign(["versioning"], versioning, JSON_TYPE);
}
