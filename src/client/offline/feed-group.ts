import type { Edit, FeedRecord, News, Place } from "./device.ts";
import {
  confirmed,
  dropping,
  isInMark,
  lostEdits,
  MAYBE_LOST,
  type MarkEvent,
  marksAfter,
  NODE_LOST,
  RESTORED,
  withNews,
} from "./journal.ts";
import { exists, type LocalStore } from "./local-store.ts";
import { appliedAfterAll, lastMarked } from "./old-formats/batch-marks.ts";

// Turns the events of the change feed between two tokens into one change of the local store.

export interface FeedGroup {
  readonly records: Map<string, FeedRecord>;
  readonly marks: MarkEvent[];
  /** From the events `mark` (old-formats/batch-marks.ts). */
  readonly batches: string[];
  /** True if the records are a snapshot. */
  readonly isWhole?: boolean;
  readonly shards?: readonly number[] | undefined;
  /** True if the cluster has lost writes that the device had seen. */
  isLost?: boolean | undefined;
  /** Absent if the group comes from no stream. */
  readonly home?: string | undefined;
  readonly rights?: string | undefined;
  /** True if the device has just taken a new name, to which the marks don't belong. */
  readonly isRenamed?: boolean;
  /** True if the user may read nothing, so that no mark will confirm an edit. */
  readonly isForbidden?: boolean;
}

export function newsOf(
  store: LocalStore,
  group: FeedGroup,
  position: Pick<Place, "token" | "needsAnswer" | "valueBytesMax">,
): News {
  const { place, sending } = store;
  const { records: synced, batches, isWhole = false, isRenamed, isForbidden, home, rights } = group;
  const events = isRenamed ? [] : group.marks;
  const marks = isRenamed ? {} : marksAfter(place.marks, events, isWhole);
  const numbers = events.flatMap((mark) => mark.batches.flatMap(({ edits }) => edits.map(({ n }) => n)));
  const counted = Math.max(
    place.counted,
    isRenamed || isForbidden ? sending.answered : lastMarked(store.queue, batches),
    ...numbers,
  );
  const settled = appliedAfterAll(store.refused, batches).map(confirmed);

  const isMove = Boolean(place.home && home && place.home !== home);
  const isRestored = !place.token && store.records.size + store.journal.chars > 0;
  const why = isRestored ? (isForbidden ? MAYBE_LOST : RESTORED) : NODE_LOST;
  const isLoss = isWhole && (isRestored || group.isLost);
  const sharded = (group.shards?.length ?? 0) > 1 ? synced : undefined;
  // After a loss or a move, the edits that are missing from the marks are listed. Otherwise they are still on their way to this node.
  const mayList = isWhole && (isLoss || isMove);
  const lost = mayList ? lostEdits(store, { why, isMove: !isLoss, marks, batches, counted, sharded }) : [];

  // Other rights come with a snapshot. No value of a record that the user may no longer read stays on the disk.
  const mayBeUnreadable = (edit: Edit): unknown =>
    (isForbidden || isInMark(store, edit, marks) !== false) &&
    edit.parts.some(({ key, ops }) => !synced.get(key)?.type && ops[0]?.op !== "delete");
  const { gone, dropped } =
    lost.length > 0
      ? { gone: [], dropped: undefined }
      : dropping(store, isWhole && !isLoss && !(rights && rights === place.rights) ? mayBeUnreadable : undefined);

  if (isWhole)
    for (const { key } of [...store.records.values(), ...store.journal.all().flatMap(({ parts }) => parts)])
      if (!synced.has(key)) synced.set(key, { key });
  const records = [...synced.values()]
    .map((record) => {
      const without = store.journal
        .on(record.key)
        .flatMap(({ edit }) =>
          !mayList && !isForbidden && isInMark(store, edit, marks) === false ? (edit.id as number) : [],
        );
      return without.length > 0 ? { ...record, without } : record;
    })
    .filter((record) => {
      const old = store.records.get(record.key);
      return old ? JSON.stringify(record) !== JSON.stringify(old) : exists(record);
    });
  return {
    records,
    isWhole,
    edits: [...settled, ...withNews(store, events, marks), ...lost],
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
