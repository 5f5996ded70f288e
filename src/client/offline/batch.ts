import { COUNT_OPS, type Op, onlyRemoves } from "../op.ts";
import { placeOf } from "../places.ts";
import type { Edit, Part, Place, Sending } from "./device.ts";

// Groups edits into batches. An edit is applied once by its id, so edits may be grouped differently when they are sent
// again.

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

/** Returns the first edits that can travel together. */
export function firstBatch(waiting: readonly Edit[], { editsMax, charsMax }: Limits): readonly Edit[] {
  const edits = waiting.slice(0, editsMax);
  const counted = new Set<string>();
  let [items, chars] = [0, 0];
  const end = edits.findIndex(({ parts, saw, seen, files }, at) => {
    // A removal of earlier counts needs their ranges, which the node gives when it takes them.
    const needsRanges = parts.some(({ key, ops, ttl }) => counted.has(key) && (ttl || ops.some(onlyRemoves)));
    for (const { key, ops } of parts) if (ops.some((op) => COUNT_OPS.has(placeOf(op)[0].op))) counted.add(key);
    items += parts.length;
    chars += JSON.stringify([parts, saw]).length;
    // An edit with files goes alone: earlier edits don't wait for its upload, and a refused upload concerns no other edit.
    const stops = needsRanges || files || edits[0]?.files || seen !== edits[0]?.seen;
    return at > 0 && (stops || items > ITEMS_MAX || chars > charsMax);
  });
  return end < 0 ? edits : edits.slice(0, end);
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
