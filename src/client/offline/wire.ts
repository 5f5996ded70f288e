import { COUNT_OPS, onlyRemoves } from "../op.ts";
import { placeOf } from "../places.ts";
import { assignedBy, sentMsOf } from "./ages.ts";
import { ITEMS_MAX, itemOf, type Wire } from "./batch.ts";
import type { Edit } from "./device.ts";
import { type Pending, partsOf } from "./edit-index.ts";
import { isInMark } from "./journal.ts";
import type { LocalStore } from "./local-store.ts";
import { idIn, sawEdit } from "./names.ts";
import { meets, ownCounts, withPart } from "./values.ts";

// Batches of edits that name their values. Each part of an edit is one item. An edit is applied once by its id, so edits may be grouped
// differently when they are sent again.

export function namedWire(store: LocalStore, bucket: string): Wire {
  return {
    isNamed: true,
    needsResponse: false,
    carriesAge: true,
    mayRewrite: true,
    nextBatch: (waiting, { editsMax, charsMax }) => firstBatch(waiting.slice(0, editsMax), charsMax),
    withoutNote: (edits) => edits,
    split({ edits, before }, item) {
      // The edits before the refused one go first, and then that edit goes alone.
      const editOfItem = edits.flatMap(({ parts }, at) => parts.map(() => at));
      return { editsMax: Math.max(1, editOfItem[item ?? -1] ?? edits.length >> 1), sent: before };
    },
    requestOf(edits, isLate, retryAgeMs) {
      const { device, inDoubt } = store.sending;
      const items = edits.flatMap(partsOf).map((part) => ({ ...itemOf(bucket, part), ...editMembersOf(store, part) }));
      const body = {
        seen: edits[0]?.seen,
        edits: { device, marks: store.place.marks ?? {}, inDoubt, retryAgeMs },
        items,
      };
      return { body: { ...body, late: isLate || undefined } };
    },
  };
}

function firstBatch(edits: readonly Edit[], charsMax: number): readonly Edit[] {
  const counted = new Set<string>();
  let [items, chars] = [0, 0];
  const end = edits.findIndex(({ id, parts, saw, seen, files }, at) => {
    // A removal of earlier counts needs their ranges, which the node gives when it takes them.
    const needsRanges = parts.some(({ key, ops, ttl }) => counted.has(key) && (ttl || ops.some(onlyRemoves)));
    for (const { key, ops } of parts) if (ops.some((op) => COUNT_OPS.has(placeOf(op)[0].op))) counted.add(key);
    items += parts.length;
    chars += JSON.stringify([parts, saw]).length;
    // An edit with files goes alone: earlier edits don't wait for its upload, and a refused upload concerns no other edit.
    const stops = !id || needsRanges || files || edits[0]?.files || seen !== edits[0]?.seen;
    return at > 0 && (stops || items > ITEMS_MAX || chars > charsMax);
  });
  return end < 0 ? edits : edits.slice(0, end);
}

/** Returns the members `offline` and `edit` of an item. */
function editMembersOf(store: LocalStore, part: Pending): object {
  const { edit, key, ops, onlyIf, saw, counts } = part;
  const { place, sending, device } = store;
  const listed = store.refused.flatMap((other) => (other.isAsked ? partsOf(other) : []));
  const work = [...store.work(key), ...listed.filter((other) => other.key === key)];
  // The node must hide the values of these edits if they arrive later.
  const missing = work.filter(
    ({ edit: other }) =>
      other.isAsked && (!other.isConfirmed || isInMark(store, other) === false) && sawEdit(saw, other.id),
  );
  const missingAt = ops.map((op) =>
    missing
      .filter((other) => withPart([], { ...other, onlyIf: undefined }, []).some(meets(op)))
      .map((other) => `${other.edit.id}`),
  );
  const countsOf = (name: string): string[] =>
    work.flatMap((other) => (other.edit.id === idIn(name) ? other.counts.map(([, range]) => range) : []));
  const unseen = ops.flatMap((op, at) => {
    const elements = saw?.unseen?.[at];
    return elements ? { path: placeOf(op)[1], elements: elements === true ? undefined : elements } : [];
  });
  return {
    offline: {
      revision: saw?.names ? undefined : saw?.revision,
      expires: saw?.expires,
      sentMs: sentMsOf(sending.clock, device),
      assigned: assignedBy(edit, part, saw, sending.clock, device.nowMs()),
    },
    edit: {
      id: edit.id,
      n: edit.n,
      names:
        saw?.names &&
        ops.map((op, at) => [...(saw.names?.[at] ?? []), ...(missingAt[at] ?? []), ...ownCounts(part, op, work)]),
      own: saw?.own,
      namesMissing: missingAt.flat().length > 0 || undefined,
      shown: saw?.shown?.flatMap((name) => (name.endsWith("#") ? countsOf(name) : name)),
      incarnations: onlyIf && saw?.incarnations,
      unseen,
      beforeLoss: (edit.losses ?? 0) < (place.losses ?? 0) || undefined,
      counts,
    },
  };
}
