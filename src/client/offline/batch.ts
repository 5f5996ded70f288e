import type { StarlingError } from "../errors.ts";
import type { Op } from "../op.ts";
import type { Edit, Part, Place, Sending } from "./device.ts";

// What the sender needs to know about the format of batches. There are two formats: wire.ts, and legacy/wire.ts for edits without names.

// A node takes 256 items by default.
export const ITEMS_MAX = 200;
// Many proxies take 1 MiB, and a batch has more than its operations.
export const CHARS_MAX = 900_000;

export interface Limits {
  /** Lowered after a refusal, until the edit that is the reason goes alone. */
  readonly editsMax: number;
  /** Halved when a batch was too large for the way to its node. */
  readonly charsMax: number;
}

/** One attempt to send some edits. */
export interface Attempt {
  readonly node: string;
  readonly edits: readonly Edit[];
  readonly wire: Wire;
  /** What was noted of earlier attempts that got no response. */
  readonly before: Sending["sent"];
  /** The other nodes that may have taken the edits. */
  readonly others: readonly string[];
  /** True if the edits are in the form of an older version of the application. */
  readonly isOutdated: boolean;
  /** What the node had of the device's edits when the attempt began. */
  readonly marks: Place["marks"];
  /** The age of the first attempt, if the node has to decide whether that attempt is in doubt. */
  readonly retryAgeMs?: number | undefined;
}

/** How a refused batch becomes smaller, and what stays noted of its earlier attempts. */
export interface Split extends Pick<Limits, "editsMax"> {
  readonly sent: Sending["sent"];
}

export interface Wire {
  /** Stored with a batch, so that each retry has the same format. */
  readonly isNamed: boolean;
  /** True if later edits need a batch's response, even if the feed has confirmed the batch. */
  readonly needsResponse: boolean;
  /** True if a request can have `retryAgeMs`. */
  readonly carriesAge: boolean;
  /** True if a node applies an edit once although its retry has other operations, as when a delayed request arrives. */
  readonly mayRewrite: boolean;
  /** Returns the first edits that can travel together.
   *  @param wasSent a node may have taken these edits */
  nextBatch(waiting: readonly Edit[], limits: Limits, wasSent: boolean): readonly Edit[];
  /** Returns the first edits of a batch that may be sent although the disk couldn't note them. */
  withoutNote(edits: readonly Edit[]): readonly Edit[];
  /** Returns undefined if a refused batch of several edits must stay whole.
   *  @param item the index of the refused item, if the node has named one */
  split(attempt: Attempt, item: number | undefined): Split | undefined;
  /** May throw a StarlingError, which counts as the node's refusal.
   *  @param isLate the queue has waited long enough for writes that nodes are missing */
  requestOf(
    edits: readonly Edit[],
    isLate: boolean,
    retryAgeMs?: number,
  ): { readonly headers?: object; readonly body: object };
  /** Returns what else changes when a batch ends.
   *  @param response absent if the response is lost for good
   *  @param isInDoubt the next node may be missing the batch */
  ended?(edits: readonly Edit[], response: unknown, isInDoubt: boolean): Ending;
  /** Returns a change after which a refused batch may pass, if there is one. */
  retry?(edits: readonly Edit[], error: StarlingError): Partial<Sending> | undefined;
}

export interface Ending {
  readonly sending?: Partial<Sending>;
  /** Later edits that are refused, or parts of the batch that may have had no effect. */
  readonly refused?: readonly Edit[];
}

/** Joins the edits of each record into one part: a later operation sees what an earlier one wrote. */
export function joined(edits: readonly Pick<Edit, "parts">[]): Part[] {
  const byKey = new Map<string, Part & { readonly ops: Op[] }>();
  for (const part of edits.flatMap(({ parts }) => parts)) {
    const ops = byKey.get(part.key)?.ops ?? [];
    for (const op of part.ops) ops.push(op);
    byKey.set(part.key, { ...byKey.get(part.key), ...part, ops });
  }
  return [...byKey.values()];
}

/** Returns the item of a batch for the operations on one record. */
export function itemOf(bucket: string, { key, ops, ttl, onlyIf }: Part): object {
  const action = ops[0]?.op === "delete" ? { action: "delete" } : { action: "ops", ops, ttl };
  return { ...action, bucket, key, ifMatch: onlyIf && "*" };
}

/** The name of a batch without names, which is also its mark. It ends with the name of its last edit, so a mark shows what was applied even if the
 *  disk was too full to note the batch. */
export function nameOf(edits: readonly Edit[]): string {
  const { n, name, saw } = edits.at(-1) ?? {};
  // The batches of earlier releases keep their names, which have no number.
  return `${edits[0]?.name}_${saw ? `${n}.` : ""}${name}`;
}

/** The number of a batch's last edit; NaN if its name has none. */
export function numberIn(name: string): number {
  return Number(/_(\d+)\./.exec(name)?.[1]);
}
