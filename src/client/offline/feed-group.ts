import { type Copy, exists } from "./copy.ts";
import type { Edit, News, Place, Told } from "./device.ts";
import { confirmed, dropping, isInMark, type MarkEvent, type Marks, marksAfter, withNews } from "./journal.ts";

// Turns the events of the change feed between two tokens into one change of the copy.

export interface FeedGroup {
  readonly records: Map<string, Told>;
  readonly marks: MarkEvent[];
  /** The names of the last batches without names. */
  readonly batches: string[];
  /** True if the records are a snapshot. */
  readonly isWhole?: boolean;
  readonly shards?: readonly number[] | undefined;
  /** True if the cluster has lost writes that the device had seen. */
  isLost?: boolean | undefined;
  /** Set if the stream names values. */
  readonly home?: string | undefined;
  readonly rights?: string | undefined;
  /** True if the device has just taken a new name, to which the marks don't belong. */
  readonly isRenamed?: boolean;
  /** True if the person may read nothing, so that no mark will confirm an edit. */
  readonly isForbidden?: boolean;
}

/** Why a snapshot may be missing confirmed edits: the cluster was restored, a node is lost, or the bucket has moved. */
export type Loss = "restore" | "node" | "move";

export function lossOf({ place, records, journal }: Copy, { isWhole, isLost, home }: FeedGroup): Loss | undefined {
  if (!isWhole) return undefined;
  if (!place.token && records.size + journal.chars > 0) return "restore";
  if (isLost) return "node";
  return place.home && home && place.home !== home ? "move" : undefined;
}

/** @param findLost returns the edits that `loss` has cost */
export function newsOf(
  copy: Copy,
  group: FeedGroup,
  position: Pick<Place, "token" | "needsAnswer" | "valueBytesMax">,
  loss?: Loss,
  findLost?: (copy: Copy, group: FeedGroup, loss: Loss, marks: Marks) => Edit[],
): News {
  const { place, sending } = copy;
  const { records: told, batches, isWhole = false, isRenamed, isForbidden, home, rights } = group;
  const events = isRenamed ? [] : group.marks;
  const marks = isRenamed ? {} : marksAfter(place.marks, events, isWhole);
  const numbers = events.flatMap((mark) => mark.batches.flatMap(({ edits }) => edits.map(({ n }) => n)));
  const counted = Math.max(
    place.counted,
    isRenamed || isForbidden ? sending.answered : copy.lastMarked(batches),
    ...numbers,
  );
  const settled = copy.refused.filter(({ refusal }) => batches.includes(refusal?.batch as string)).map(confirmed);

  const isLoss = loss === "restore" || loss === "node";
  const lost = (loss && findLost?.(copy, group, loss, marks)) ?? [];

  // Other rights come with a snapshot. No value of a record that the person may no longer read stays on the disk.
  const mayLackRights = (edit: Edit): unknown =>
    (isForbidden || isInMark(copy, edit, marks) !== false) &&
    edit.parts.some(({ key, ops }) => !told.get(key)?.type && ops[0]?.op !== "delete");
  const { gone, dropped } =
    lost.length > 0
      ? { gone: [], dropped: undefined }
      : dropping(copy, isWhole && !isLoss && !(rights && rights === place.rights) ? mayLackRights : undefined);

  if (isWhole)
    for (const { key } of [...copy.records.values(), ...copy.journal.all().flatMap(({ parts }) => parts)])
      if (!told.has(key)) told.set(key, { key });
  const isMissing = (edit: Edit): unknown => !isLoss && !isForbidden && isInMark(copy, edit, marks) === false;
  const records = [...told.values()]
    .map((record) => {
      const without = copy.journal.on(record.key).flatMap(({ edit }) => (isMissing(edit) ? (edit.id as number) : []));
      return without.length > 0 ? { ...record, without } : record;
    })
    .filter((record) => {
      const old = copy.records.get(record.key);
      return old ? JSON.stringify(record) !== JSON.stringify(old) : exists(record);
    });
  return {
    records,
    isWhole,
    edits: [...settled, ...withNews(copy, events, marks), ...lost],
    gone,
    place: {
      ...position,
      counted,
      serial: place.serial + 1,
      home: isWhole ? home : home && place.home,
      rights: isWhole ? rights : place.rights,
      marks,
      losses: (place.losses ?? 0) + Number(isLoss || lost.length > 0),
      // Once an entry says that dropped edits are lost, no later loss has to.
      dropped: dropped ?? (lost.some(({ repeats }) => repeats) ? undefined : place.dropped),
    },
  };
}
