// Which edits travel together, and in which form.

import type { Op } from "../op.ts";
import type { Edit, Part } from "./device.ts";

// A node takes 256 items by default.
const KEYS_MAX = 200;
// Many proxies take 1 MiB, and a batch has more than its operations.
export const CHARS_MAX = 900_000;

/** Returns the first edits that saw the same, as many as fit into a batch.
 *  @param lastInherited a batch ends with this edit. If the disk was copied, both copies then send one batch, which counts once */
export function firstBatch(edits: readonly Edit[], charsMax: number, lastInherited?: number): readonly Edit[] {
  // The edits of a record share one item, and so one TTL. True stands for an edit that shares its item with no other.
  const ttls = new Map<string, string | true | undefined>();
  const unconditional = new Set<string>();
  let chars = 0;
  const end = edits.findIndex(({ parts, seen, empties, files }, at) => {
    const text = JSON.stringify(parts);
    // These operations do something else if they share a request with other edits of their record.
    const wantsAlone = empties || /"op":"(?:delete|reset|bound)"/.test(text);
    const meets = parts.some(({ key, ttl }) => ttls.has(key) && (wantsAlone || ttls.get(key) !== ttl));
    // A node checks a condition before the whole batch, but an earlier edit of the batch may create the record.
    const mayCreate = parts.some(({ key, onlyIf }) => onlyIf && unconditional.has(key));
    for (const { key, onlyIf, ttl } of parts) {
      if (!onlyIf && !ttls.has(key)) unconditional.add(key);
      ttls.set(key, wantsAlone || ttl);
    }
    // An edit with files goes alone: earlier edits don't wait for its upload, and a refused upload concerns no other edit.
    const stops = meets || mayCreate || files || edits[0]?.files || edits[at - 1]?.n === lastInherited;
    chars += text.length;
    return at > 0 && (stops || seen !== edits[0]?.seen || ttls.size > KEYS_MAX || chars > charsMax);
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

/** The name of a batch, which is also its mark. It ends with the name of its last edit, so a mark tells what counted even if the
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
