import { removes } from "../../places.ts";
import { UNKNOWN } from "../decisions.ts";
import { dependentsOf } from "../dependent-edits.ts";
import type { Edit, FeedRecord, News, Sending } from "../device.ts";
import { type Pending, partsOf } from "../edit-index.ts";
import { exists, LocalStore } from "../local-store.ts";
import { sightOf } from "../sight.ts";
import { isOfUpgrade, upgraded } from "../upgrade.ts";

// Below feature level 5, a local store had records without names, and its edits have no id. Nodes don't accept such
// edits. So the first snapshot with names converts them, in the order of the queue and in the same transaction:
//
//   the edit was sent, and no mark has it          listed as `outcome-unknown`
//   it only adds, or its record is unchanged       it gets the names of the record's values
//   any other                                      listed as `seen-lost`
//
// An unchanged record has exactly the values that the author saw. So no converted edit removes an unseen value.

const CHANGED = {
  slug: "seen-lost",
  detail: "the record may have changed since this edit was made: look at the record, and decide again",
};

export function needsConversion({ queue, sending }: LocalStore): boolean {
  return queue.some(({ id, refusal }) => !id && !refusal) || lastBatchOf(sending) !== undefined;
}

/** The last batch that was sent, if it had no names. */
function lastBatchOf({ sent, taken }: Sending): Sending["sent"] {
  const batch = sent ?? taken?.sent;
  return batch?.isNamed ? undefined : batch;
}

/** Adds the conversion to a change of the local store. The feed must have reported the device's marks.
 *  @param stored the queue as the disk has it, where `upgrade` has not yet rewritten it */
export function withConversion(store: LocalStore, stored: readonly Edit[], news: News = {}): News {
  const { sending } = store;
  const { counted } = news.place ?? store.place;
  const batch = lastBatchOf(sending);
  // After a full disk, the conversion of an edit may be in memory only. It is written with the next change.
  const inMemory = new Map([...store.queue, ...(news.edits ?? [])].map((edit) => [edit.name, edit]));
  const waiting = stored.filter(({ n, name, id, refusal }) => {
    const now = inMemory.get(name);
    return n > counted && !refusal && now && now.id === id && (!now.refusal || isOfUpgrade(now.refusal));
  });
  const sent = waiting.filter(({ n, id }) => n <= store.sentTo && (batch || !id));
  const refusal = { ...UNKNOWN, batch: sent.at(-1)?.name };
  const inDoubt = sent.map((edit) => ({ ...edit, refusal, isAsked: true }));
  const unsent = without(waiting, inDoubt);

  // One draft has the edits in the form in which they were made, and the other in that of this version.
  const [asMade, asUpgraded] = [draftOf(store, news), draftOf(store, news)];
  const changed = withChangedRecords(store, asMade, unsent, inDoubt);
  const listed = [...inDoubt, ...changed, ...dependentsOf([...inDoubt, ...changed], unsent, CHANGED)];
  const converted: Edit[] = [];
  for (const old of without(unsent, listed)) {
    const isOlder = (old.version ?? 0) < (store.options.version ?? 0);
    const edit = old.id ? old : withNames(isOlder ? asMade : asUpgraded, old);
    if (edit !== old) converted.push(edit);
    asMade.take({ edits: [edit] });
    asUpgraded.take({ edits: [upgraded(edit, store.options)] });
  }
  for (const draft of [asMade, asUpgraded]) draft.take({ isClosed: true });

  const ended = batch && { sent: undefined, taken: undefined, answered: Math.max(sending.answered, batch.to) };
  return { ...news, edits: [...(news.edits ?? []), ...listed, ...converted], sending: { ...sending, ...ended } };
}

function without(edits: readonly Edit[], others: readonly Edit[]): Edit[] {
  const names = new Set(others.map(({ name }) => name));
  return edits.filter(({ name }) => !names.has(name));
}

/** Returns the local store as it is after this change, with an empty queue. */
function draftOf(store: LocalStore, { records = [], place = store.place }: News): LocalStore {
  const draft = new LocalStore(store.device, { person: store.options.person });
  const all = new Map([...store.records, ...records.map((record) => [record.key, record] as const)]);
  draft.take({ records: [...all.values()].filter(exists), place, sending: store.sending });
  draft.journal = store.journal;
  return draft;
}

/** Returns the edits whose effect depends on a record that may have changed, with their refusal. */
function withChangedRecords(
  before: LocalStore,
  after: LocalStore,
  unsent: readonly Edit[],
  inDoubt: readonly Edit[],
): Edit[] {
  // A listed edit may have hidden values from the authors of later edits.
  const hidden = new Set(inDoubt.flatMap(({ parts }) => parts.map(({ key }) => key)));
  const isAtRisk = (part: Pending): boolean =>
    !onlyAdds(part) && (hidden.has(part.key) || !isUnchanged(before, after, part));
  return unsent.flatMap((edit) => {
    const part = edit.id ? undefined : partsOf(edit).find(isAtRisk);
    if (!part) return [];
    for (const { key } of edit.parts) hidden.add(key);
    return { ...edit, refusal: { ...CHANGED, key: part.key } };
  });
}

function onlyAdds({ ops, ttl, onlyIf }: Pending): boolean {
  return !ttl && !onlyIf && !ops.some(removes);
}

function isUnchanged(before: LocalStore, after: LocalStore, { key, edit, saw }: Pending): boolean {
  // Work that is repeated after a restore, or that `upgrade` has moved, was not made for the record that showed.
  if (edit.repeats || saw?.changed.includes(null)) return false;
  // An earlier edit has been applied since. A node that is missing it has the revision that the author had received.
  if (before.work(key).some(({ edit: { n } }) => edit.counted < n && n <= after.place.counted)) return false;
  const record = after.synced(key);
  if (saw?.revision || saw?.revision === null) return saw.revision === (record?.type ? record.revision : null);
  // The first release stored no revisions.
  return edit.seen === before.place.token && valuesOf(before.synced(key)) === valuesOf(record);
}

function valuesOf({ type, value, expires, siblings = [] }: Partial<FeedRecord> = {}): string {
  return JSON.stringify([type, value, expires, siblings.map((sibling) => [sibling.path, sibling.value])]);
}

function withNames(draft: LocalStore, { n, name, parts, atMs, clock, counted, version, files, saw }: Edit): Edit {
  const sight = sightOf(draft, parts);
  // A revision doesn't cover the expiry time, so the node compares the one that the author saw.
  const sawNow = sight.saw?.map((part, at) => ({ ...part, expires: saw?.[at]?.expires }));
  return { ...sight, n, name, parts, atMs, clock, counted, version, files, saw: sawNow };
}
