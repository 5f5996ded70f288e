import { z } from "zod";
import type { RowKey } from "../../../storage/store.ts";
import type { LifecycleRule } from "../settings/lifecycle-rules.ts";
import { type Annotations, annotationsSchema } from "./annotations.ts";
import { type Conditions, conditionsSchema } from "./conditions.ts";
import { type NewVersion, newVersionSchema } from "./layout.ts";

// Changes of objects as plain data, because they travel to a holder of their key.

export type Versioning = "Enabled" | "Suspended";

/** A holder refuses with this if a change may end a lock, and its `lacksBarrier` is true. */
export const NEEDS_BARRIER = "needs-barrier";

export interface ChangedKey extends RowKey {
  /** True if the bucket has other shards, and their writes may not have reached a majority. */
  readonly lacksBarrier?: boolean | undefined;
}

/** Removes versions of a key for good. */
export interface Removal extends ChangedKey {
  readonly names: readonly string[];
}

export interface ObjectChange extends ChangedKey {
  readonly versioning?: Versioning | undefined;
  /** The new version. Absent for a delete. */
  readonly put?: NewVersion | undefined;
  /** The version that a delete removes for good. */
  readonly version?: string | undefined;
  /** Of the new version. Without `put` the change is no delete: it annotates `version`, and does nothing else. */
  readonly annotations?: Annotations | undefined;
  /** The key of a record that ends with this change, if it lies in the same shard. */
  readonly ends?: string | undefined;
  readonly conditions?: Conditions | undefined;
}

/** Does to a key what lifecycle rules say. The worker runs at a holder, so this doesn't travel. */
export interface Expiration extends RowKey {
  /** Those for this key. */
  readonly rules: readonly LifecycleRule[];
  readonly versioning: Versioning | undefined;
  /** This time has certainly come, and each holder was heard since (I15). */
  readonly sureMs: number;
}

export interface Outcome {
  /** The version that was written or removed. Undefined in a bucket that never had versioning. */
  readonly version?: string | undefined;
  readonly isMarker: boolean;
  readonly atMs: number;
}

const text = z.string().optional();
const changedKey = z.object({ bucket: z.string(), key: z.string(), lacksBarrier: z.boolean().optional() });

export const removalSchema: z.ZodType<Removal> = changedKey.extend({ names: z.array(z.string()) });

/** It is strict, so that no holder does a part of a change and reports success. */
export const changeSchema: z.ZodType<ObjectChange> = z.strictObject({
  ...changedKey.shape,
  versioning: z.enum(["Enabled", "Suspended"]).optional(),
  put: newVersionSchema.optional(),
  version: text,
  annotations: annotationsSchema.optional(),
  ends: text,
  conditions: conditionsSchema.optional(),
});

export const outcomeSchema: z.ZodType<Outcome> = z.object({ version: text, isMarker: z.boolean(), atMs: z.number() });
