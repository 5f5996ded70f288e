import { opsWithDigits } from "../large-integers.ts";
import { placeOf } from "../places.ts";
import { assignedBy, sentMsOf } from "./ages.ts";
import type { Attempt } from "./batch.ts";
import { type Pending, partsOf } from "./edit-index.ts";
import { isInMark } from "./journal.ts";
import type { LocalStore } from "./local-store.ts";
import { idIn, sawEdit } from "./names.ts";
import { digitsOfSaw } from "./seen-digits.ts";
import { meets, ownCounts, withPart } from "./values.ts";

// The format of a batch (docs/reference/sync-protocol.md, Offline edits). Each part of an edit is one item.

/** @param isLate the queue has waited long enough for writes that nodes are missing */
export function bodyOf(store: LocalStore, bucket: string, { edits, retryAgeMs }: Attempt, isLate: boolean): object {
  const { device, inDoubt } = store.sending;
  return {
    seen: edits[0]?.seen,
    edits: { device, marks: store.place.marks ?? {}, inDoubt, retryAgeMs },
    items: edits.flatMap(partsOf).map((part) => ({ ...itemOf(bucket, part), ...editMembersOf(store, part) })),
    late: isLate || undefined,
  };
}

function itemOf(bucket: string, { key, ops: given, ttl, onlyIf, saw }: Pending): object {
  const ops = opsWithDigits(given, digitsOfSaw(saw));
  const action = ops[0]?.op === "delete" ? { action: "delete" } : { action: "ops", ops, ttl };
  return { ...action, bucket, key, ifMatch: onlyIf && "*" };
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
