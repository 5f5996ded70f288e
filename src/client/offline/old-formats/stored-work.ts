import type { Op } from "../../op.ts";
import type { Edit, FeedRecord, News, Part, Place } from "../device.ts";
import type { LocalStore } from "../local-store.ts";
import { BATCH_MARK } from "./batch-marks.ts";

// Earlier releases kept no journal. They stored a digest of the device's confirmed operations in each record.

interface OwnOp extends Pick<Part, "ttl" | "onlyIf">, Pick<Edit, "n" | "atMs" | "version"> {
  readonly op: Op;
}

interface OldRecord extends FeedRecord {
  readonly own?: readonly OwnOp[];
  /** The number of the last edit for which the digest had no room. */
  readonly forgotten?: number;
}

type OldPlace = Place & { readonly departed?: readonly OldRecord[]; readonly forgotten?: number };

/** Moves the stored operations into the journal, as the edits that they came from. */
export function adoptedWork(copy: LocalStore): News {
  const { departed = [], forgotten = 0, ...place } = copy.place as OldPlace;
  const records = [...(copy.records.values() as Iterable<OldRecord>)].filter(({ own }) => own);
  const queued = new Set(copy.queue.map(({ n }) => n));
  const edits = new Map<number, Edit>();
  let dropped = forgotten;
  for (const { key, own = [], forgotten: cut = 0 } of [...records, ...departed]) {
    dropped = Math.max(dropped, cut);
    // An operation without a number was lost before, and has no effect in the restored cluster.
    for (const { n, op, ttl, onlyIf, atMs, version } of own.filter(({ n }) => n < Infinity && !queued.has(n))) {
      const parts = edits.get(n)?.parts ?? [];
      const ops = [...(parts.find((part) => part.key === key)?.ops ?? []), op];
      const others = parts.filter((part) => part.key !== key);
      const edit = { n, name: `stored-${n}`, atMs, version, seen: "", counted: 0, isConfirmed: true };
      edits.set(n, { ...edit, parts: [...others, { key, ops, ttl, onlyIf }] });
    }
  }
  return {
    edits: [...edits.values()].sort((a, b) => a.n - b.n),
    records: records.map(({ own: _, forgotten: __, ...record }) => record),
    place: {
      ...place,
      serial: place.serial + 1,
      losses: 0,
      ...(dropped > 0 && { dropped: { [BATCH_MARK]: dropped } }),
    },
  };
}
