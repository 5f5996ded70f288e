// What the client needs of a declared bucket. `starlingdb/app` implements it, so an application without a declaration loads none of that
// code. Queues, requests and records always have the stored names; only the application's calls and results have the names in code.

import { refused } from "./json.ts";
import type { Op } from "./op.ts";
import type { Path } from "./places.ts";

/** Throws the error of an invalid edit. The client supplies this function, because each entry point has its own `StarlingError`. */
export type Refuse = (message: string, slug: string, field: string) => never;

/** A stored value before and after an edit. */
export type Versions = readonly [before: unknown, after: unknown];

export interface Codec {
  /** Checks the operations of an edit, and returns them with the stored names. */
  encodeOps(key: string, ops: readonly Op[], refuse: Refuse): readonly Op[];
  /** Checks that an edit leaves out no required field. */
  checkRequired(key: string, versions: Versions, refuse: Refuse): void;
  /** Returns a stored value with the names in code, and with the defaults. */
  decode(key: string, value: unknown): unknown;
  decodeOps(key: string, ops: readonly Op[]): readonly Op[];
  decodePath(key: string, path: Path): Path;
}

/** A bucket of `defineApp`. `keys` exists only at compile time. */
export interface DeclaredBucket<S = unknown> {
  readonly name: string;
  readonly codec: Codec;
  readonly keys?: S;
}

export interface BucketName {
  readonly bucket: string;
  readonly codec?: Codec | undefined;
}

export function nameOf(given: string | DeclaredBucket): BucketName {
  if (typeof given !== "object") return { bucket: given };
  if (!given?.codec) throw refused("bucket takes a name, or one of app.buckets", "bad-option");
  return { bucket: given.name, codec: given.codec };
}

export const refuse: Refuse = (message, slug, field) => {
  throw Object.assign(refused(message, slug), { problem: { field } });
};

export function encoded(codec: Codec | undefined, key: string, ops: readonly Op[]): readonly Op[] {
  return codec ? codec.encodeOps(key, ops, refuse) : ops;
}

export function decoded(codec: Codec | undefined, key: string, value: unknown): unknown {
  return codec && value !== undefined ? codec.decode(key, value) : value;
}
