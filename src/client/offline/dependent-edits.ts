// Decides which waiting edits are refused because of what became of an earlier batch: they were made for a record that had it.

import { areAlong, placeOf, removes, setsValue, undoes } from "../places.ts";
import { joined } from "./batch.ts";
import type { Copy } from "./copy.ts";
import type { Edit, Part, Refusal } from "./device.ts";

type Queue = Pick<Copy, "unsent" | "sending">;

const UNANSWERED = { slug: "seen-lost", detail: "another node may have taken an earlier edit of this record" };

/** Returns the edits that are refused together with this one. */
export function behindRefused(queue: Queue, edit: Edit, { slug, detail }: Refusal): Edit[] {
  const { parts, saw } = edit;
  // Somebody else's record may have the key, and later edits were not meant for that one, nor for one that this edit deletes.
  // A stock that has run out, or a record that is gone, is no fault of the other records of the edit.
  // An edit with a delete may publish a draft, and a later approval was not meant for the old text.
  const unmade = parts.filter(
    ({ key }, at) =>
      hasDelete(parts) ||
      (!/bounds|precondition/.test(slug) && saw?.[at]?.revision === null && !queue.sending.wrote?.has(key)),
  );
  const others = parts.filter((part) => !unmade.includes(part));
  const inherited = { slug, detail: `an earlier edit was refused: ${detail}` };
  return [
    // An approval was meant for the record with this correction. An edit of the same place may be the next try.
    ...laterOn(queue, [edit], others, (part) => approves(part, parts), inherited),
    // To give back what was never taken would raise the stock.
    ...laterOn(queue, [edit], others.filter(hasOp(/take|dec/)), hasOp(/give/), inherited),
    ...laterOn(queue, [edit], unmade, () => true, inherited),
  ];
}

/** For a batch without an answer: the edits that may be meant for its values, which their author saw. A TTL removes them later. */
export function behindUnanswered(queue: Queue, batch: readonly Edit[]): Edit[] {
  return laterOn(queue, batch, joined(batch), ({ ops, ttl }) => ttl || ops.some(removes), UNANSWERED);
}

/** For a batch that another node may have taken, too. That one has added the counts to its own sum, and a delete that misses this sum
 *  would bring all of it back. */
export function behindDuplicated(queue: Queue, batch: readonly Edit[]): Edit[] {
  return laterOn(queue, batch, joined(batch).filter(hasOp(/crement/)), hasOp(/delete|Field/), UNANSWERED);
}

/** Refuses the edits after the batch that have such a part on one of these records, or on another record of an edit that is
 *  refused by this. Behind a refused delete, each edit of its records is refused: it was meant for a new record. */
function laterOn(
  { unsent }: Queue,
  batch: readonly Edit[],
  records: readonly Part[],
  isMeant: (part: Part) => unknown,
  refusal: Refusal,
): Edit[] {
  const last = batch.at(-1)?.n ?? 0;
  const keys = new Set(records.map(({ key }) => key));
  const undeleted = new Set<string>();
  return unsent.flatMap((edit) => {
    const { n, parts } = edit;
    const isBehind = parts.some(({ key }) => undeleted.has(key));
    const isMet = isBehind || parts.some((part) => keys.has(part.key) && isMeant(part));
    if (n <= last || n === Infinity || !isMet) return [];
    for (const { key } of parts) (isBehind || hasDelete(parts) ? undeleted : keys).add(key);
    return { ...edit, refusal };
  });
}

function hasOp(name: RegExp): (part: Part) => boolean {
  return ({ ops }) => ops.some((op) => name.test(placeOf(op)[0].op));
}

/** True if the part sets a value under a condition, at a place that these refused parts lack, and doesn't replace all that they wrote. */
function approves(part: Part, refused: readonly Part[]): unknown {
  const tried = refused.flatMap(({ key, ops }) => (key === part.key ? ops : []));
  return (
    part.onlyIf &&
    part.ops.some((op) => setsValue(op) && !tried.some((one) => areAlong(op, one))) &&
    !(tried.length > 0 && tried.every((one) => part.ops.some((op) => undoes(op, one))))
  );
}

function hasDelete(parts: readonly Part[]): boolean {
  return parts.some(({ ops }) => ops[0]?.op === "delete");
}
