import type { ActorId } from "../kernel/ids.ts";
import type { Commit, JournalRecord, LogRecord, RowKey, StoredRow, StoreState } from "./store.ts";

export const BUCKETS = ["a", "a.b", "$s"];
export const KEYS = ["a", "a\0", "aa", "é", "\uffff", "\u{10000}", "z", "z\u{10ffff}", "constructor"];

/** Parameters for reads that must give the same results in two stores. */
export interface Query {
  readonly bucket: string;
  readonly prefix: string;
  readonly after?: string | undefined;
  readonly limit: number;
  readonly maxBytes: number;
  readonly slots: readonly [number, number];
  readonly partition: number;
  readonly actor: ActorId;
  readonly seq: number;
}

/** A reference model of the Store interface for property tests, in its simplest form: lists with linear search. */
export class NaiveStore {
  rows: StoredRow[] = [];
  log: LogRecord[] = [];
  journal: JournalRecord[] = [];
  deletions: Commit["deletions"][number][] = [];
  lastPos = 0;
  lastJournalSeq = 0;
  readonly #lists = { vectors: [], floors: [], acks: [], sums: [], damaged: [], settings: [] } as unknown as {
    -readonly [K in "vectors" | "floors" | "acks" | "sums" | "damaged" | "settings"]: Commit[K][number][];
  };
  readonly #changedLeaves: StoreState["changedLeaves"][number][] = [];
  readonly #everyRecord: LogRecord[] = [];

  commit(commit: Commit): void {
    for (const { body, ...row } of commit.rows) {
      this.rows = this.rows.filter((other) => !sameKey(row, other));
      if (body) this.rows.push({ ...row, body });
    }
    this.rows.sort(byKey);
    this.#everyRecord.push(...commit.log);
    const isCut = ({ partition, actor, last }: LogRecord): boolean =>
      commit.cutLog.some((upTo) => upTo.partition === partition && upTo.actor === actor && last <= upTo.seq);
    this.log = [...this.log, ...commit.log].filter((record) => !isCut(record));
    this.lastPos = commit.log.at(-1)?.pos ?? this.lastPos;
    this.journal.push(...commit.journal);
    this.lastJournalSeq = commit.journal.at(-1)?.seq ?? this.lastJournalSeq;
    for (const deletion of commit.deletions)
      this.deletions = [...this.deletions.filter((other) => !sameKey(deletion, other)), deletion];
    const lists = this.#lists;
    lists.vectors.push(...commit.vectors);
    lists.floors.push(...commit.floors);
    lists.acks.push(...commit.acks);
    lists.sums.push(...commit.sums);
    this.#changedLeaves.push(...(commit.changedLeaves ?? []));
    lists.damaged.push(...commit.damaged);
    lists.settings.push(...commit.settings);
    const { deletions = -1, journal = -1 } = commit.forgetBeforeMs ?? {};
    this.deletions = this.deletions.filter(({ atMs, body }) => body !== null && atMs >= deletions);
    this.journal = this.journal.filter(({ atMs }) => atMs >= journal);
  }

  /** The last seq ever logged for an actor, even if that record was cut. */
  lastSeqOf(partition: number, actor: ActorId): number {
    const last = this.#everyRecord.findLast((record) => record.partition === partition && record.actor === actor);
    return last?.last ?? 0;
  }

  results(query: Query) {
    const { bucket, prefix, after, limit, maxBytes, slots, partition, actor, seq } = query;
    const everyKey = BUCKETS.flatMap((each) => KEYS.map((key) => ({ bucket: each, key })));
    const inSlots = this.rows.filter(({ slot }) => slot >= slots[0] && slot < slots[1]).sort((a, b) => a.slot - b.slot);
    const isPast = (row: RowKey) => after === undefined || byKey(row, { bucket, key: after }) > 0;
    const conflicts = this.rows.filter((row) => row.conflict && isPast(row));
    const ofBucket = this.rows.filter((row) => row.bucket === bucket);
    const ofActor = this.log.filter((r) => r.partition === partition && r.actor === actor && r.last >= seq);
    const journal = [...this.journal].reverse();
    const sought = everyKey.map((key) => this.rows.find((row) => sameKey(row, key)));
    const tooMuch = firstBeyond(sought, maxBytes);
    return {
      rows: sought,
      firstRows: sought.slice(0, tooMuch < 0 ? undefined : tooMuch),
      keys: within(
        ofBucket.filter((row) => isPast(row) && row.key.startsWith(prefix)),
        limit,
        maxBytes,
      ),
      reverseKeys: within(
        ofBucket
          .filter(
            (row) => (after === undefined || byKey(row, { bucket, key: after }) < 0) && row.key.startsWith(prefix),
          )
          .reverse(),
        limit,
        maxBytes,
      ),
      slots: inSlots,
      inSnapshot: inSlots,
      buckets: [...BUCKETS]
        .sort()
        .map((each) => ({ bucket: each, rows: this.rows.filter((row) => row.bucket === each).length }))
        .filter(({ rows }) => rows > 0),
      conflicts: within(conflicts, limit, maxBytes),
      conflictsOfBucket: within(
        conflicts.filter((row) => row.bucket === bucket),
        limit,
        maxBytes,
      ),
      countConflicts: this.rows.filter(({ conflict }) => conflict).length,
      log: within(
        this.log.filter(({ pos }) => pos > seq),
        limit,
        maxBytes,
      ),
      logOf: within(ofActor, limit, maxBytes),
      logSize: {
        records: this.log.length,
        bytes: this.log.reduce((sum, { body }) => sum + body.length, 0),
        oldestAtMs: this.log[0]?.atMs ?? null,
      },
      deletions: everyKey.map((key) => this.deletions.find((deletion) => sameKey(deletion, key))?.body ?? undefined),
      journal: within(
        journal.filter((record) => record.seq < seq),
        limit,
        maxBytes,
      ),
      journalOfKey: within(
        journal.filter((record) => sameKey(record, { bucket, key: after ?? "a" })),
        limit,
        maxBytes,
      ),
      state: this.#state(),
    };
  }

  #state() {
    const { vectors, floors, acks, sums, damaged, settings } = this.#lists;
    const isVector = <T extends { readonly vector: Uint8Array | null }>(item: T): item is T & { vector: Uint8Array } =>
      item.vector !== null;
    return sortedState({
      settings: new Map(settings.map(({ name, value }) => [name, value])),
      vectors: lastOf(vectors, ({ partition, actor }) => `${partition} ${actor}`),
      floors: lastOf(floors, ({ partition, actor }) => `${partition} ${actor}`),
      acks: lastOf(acks, ({ partition, peer }) => `${partition} ${peer}`).filter(isVector),
      sums: lastOf(sums, ({ partition }) => `${partition}`),
      lostSums: [],
      changedLeaves: lastOf(this.#changedLeaves, ({ partition }) => `${partition}`),
      damaged: lastOf(damaged, ({ partition, leaf }) => `${partition} ${leaf}`).filter(isVector),
      awaiting: this.log.filter(({ awaits }) => awaits),
      lastPos: this.lastPos,
      lastJournalSeq: this.lastJournalSeq,
    });
  }
}

function lastOf<T>(items: readonly T[], nameOf: (item: T) => string): T[] {
  return items.filter((item, i) => !items.slice(i + 1).some((later) => nameOf(later) === nameOf(item)));
}

function sameKey(a: RowKey, b: RowKey): boolean {
  return a.bucket === b.bucket && a.key === b.key;
}

function byKey(a: RowKey, b: RowKey): number {
  return (
    Buffer.compare(Buffer.from(a.bucket), Buffer.from(b.bucket)) ||
    Buffer.compare(Buffer.from(a.key), Buffer.from(b.key))
  );
}

function within<T extends { readonly body: Uint8Array; readonly key?: string }>(
  items: T[],
  limit: number,
  maxBytes: number,
): T[] {
  let bytes = 0;
  const end = items.findIndex(({ key, body }, i) => {
    bytes += Buffer.byteLength(key ?? "") + body.length;
    return i === limit || (i > 0 && bytes > maxBytes);
  });
  return end < 0 ? items : items.slice(0, end);
}

/** The index of the first body, other than the very first, with which the bodies exceed `maxBytes`; -1 if there is none. */
function firstBeyond(items: readonly ({ readonly body: Uint8Array } | undefined)[], maxBytes: number): number {
  const bytesUpTo = (end: number): number =>
    items.slice(0, end).reduce((sum, item) => sum + (item?.body.length ?? 0), 0);
  return items.findIndex((item, i) => item?.body.length && bytesUpTo(i) > 0 && bytesUpTo(i + 1) > maxBytes);
}

/** Sorts the result of `load`, which guarantees no order. */
export function sortedState(state: StoreState) {
  const sorted = <T>(items: readonly T[]) => [...items].map((item) => JSON.stringify(item)).sort();
  return {
    settings: sorted([...state.settings]),
    vectors: sorted(state.vectors),
    floors: sorted(state.floors),
    acks: sorted(state.acks.map((ack) => ({ ...ack, vector: [...ack.vector] }))),
    sums: sorted(state.sums.map((sums) => ({ ...sums, body: [...sums.body] }))),
    lostSums: state.lostSums,
    changedLeaves: sorted(state.changedLeaves.map((leaves) => ({ ...leaves, body: [...leaves.body] }))),
    damaged: sorted(state.damaged.map((leaf) => ({ ...leaf, vector: [...leaf.vector] }))),
    awaiting: state.awaiting,
    lastPos: state.lastPos,
    lastJournalSeq: state.lastJournalSeq,
  };
}
