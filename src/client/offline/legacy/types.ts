import type { Path } from "../../places.ts";

// The stored members that only edits without names use.

export interface LegacySending {
  /** By key, the context of this device's own values, and the number of the last edit in their batch. With the context, an edit
   *  replaces them although its token doesn't cover them. */
  readonly own?: ReadonlyMap<string, readonly [context: string, n: number]>;
  /** By key, more about the last batch that wrote the record. It is kept as long as `own`. */
  readonly wrote?: ReadonlyMap<string, Wrote>;
  /** Names the last batch that was taken. A node takes the next one only after it. */
  readonly after?: string | undefined;
}

export interface Wrote {
  /** The number of the batch's last edit, and the token that the batch had seen. */
  readonly n: number;
  readonly seen: string;
  /** The record's revision after the batch, if the device knows all of it. */
  readonly revision?: string | undefined;
  /** Revisions from which the device's own batches have led to that one. An edit that saw one of them knows all of the record, whatever its token. */
  readonly bases?: readonly (string | null | undefined)[];
  /** No context names all that the device has written there. */
  readonly sawMore?: boolean | undefined;
}

export interface LegacySaw {
  /** The author saw more than the edit's token covers. */
  readonly sawMore?: boolean | undefined;
  /** The removals must be refused if they would leave an unseen value. */
  readonly removesAll?: boolean;
  /** For work that an earlier release sent again after a restore: when it was first made, by the nodes' clock. */
  readonly unmodifiedSinceMs?: number | undefined;
  /** Where the edit counts or resets, and its author saw no counter. */
  readonly newCounters?: readonly Path[];
}

export interface LegacyEdit {
  /** True if it leaves nothing of one of its records, and so ends that record's TTL. */
  readonly empties?: boolean;
  /** Present if an earlier release has listed the edit after a restore. Empty if the device no longer has the lost operations. */
  readonly repeats?: readonly unknown[] | undefined;
}
