import type { IdRange, ValueId } from "../../../../crdt/index.ts";

// The members of a batch with which a device sends its edits (docs/reference/sync-protocol.md).

/** The most names in one item. An edit that would need more goes by its record's revision. */
export const NAMES_MAX = 20_000;
/** The most ids in `own`. With many more, an edit could hide the future values of other writers. */
export const OWN_IDS_MAX: number = 2 ** 32;

type Path = readonly string[];

/** The member `edit` of an item. The items of an edit of several records follow each other, and have the same `id` and `n`. */
export interface NamedEdit {
  /** The id of the values that the edit writes. It stays the same if the edit is sent again. */
  readonly id: ValueId;
  /** The edit's number in the device's queue. */
  readonly n: number;
  /** For each operation, the names of the values that it removes or replaces. If absent, the record must have `offline.revision`, and
   *  the operations act on all its values. */
  readonly names?: readonly (readonly string[])[] | undefined;
  /** The ids of the device's earlier edits that the author saw. Each operation also removes or replaces their values at its place. */
  readonly own?: readonly IdRange[] | undefined;
  /** True if `names` has the id of an earlier edit that the node may be missing. */
  readonly namesMissing?: boolean | undefined;
  /** For a TTL, and for a delete with a condition: the name of each value that the author saw in the record. */
  readonly shown?: readonly string[] | undefined;
  /** With `ifMatch`: the incarnations of the record that the author saw. */
  readonly incarnations?: readonly ValueId[] | undefined;
  /** The fields and elements that the edit removes although its author didn't see them. */
  readonly unseen?: readonly { readonly path: Path; readonly elements?: readonly unknown[] | undefined }[] | undefined;
  /** True if the cluster has lost writes since the edit was made. */
  readonly beforeLoss?: boolean | undefined;
  /** The ranges that the edit's counts had before they were lost. */
  readonly counts?: readonly EditCount[] | undefined;
}

/** The range that a node has given to an edit's increments, or decrements, of one counter. */
export type EditCount = readonly [path: Path, name: string];

/** Numbers of edits: those after `from`, up to `to`. */
export type NumberRange = readonly [from: number, to: number];

/** What a device knows of its mark in one shard. */
export interface KnownMark {
  /** The highest number that the mark has ever had. The device has sent that shard no edit since. */
  readonly upTo: number;
  /** The numbers that the mark had when the change feed last sent it. */
  readonly has: readonly NumberRange[];
  /** The names of the batches that the device has read in the mark. */
  readonly heard: readonly number[];
}

/** The member `edits` of a batch. */
export interface EditsOfDevice {
  readonly device: string;
  /** By the index of their shard. */
  readonly marks: Readonly<Record<string, KnownMark>>;
  /** The highest number of an edit whose outcome the device doesn't know. */
  readonly inDoubt?: number | undefined;
  /** How long ago the device first sent these edits, in an attempt that got no response. */
  readonly retryAgeMs?: number | undefined;
}
