import type { Store } from "../../storage/store.ts";

export type LogReads = Pick<Store, "readLog" | "readLogOf">;

/** The same store, whose log is read in another way. */
export function withLog(store: Store, { readLog, readLogOf }: LogReads): Store {
  return {
    readLog,
    readLogOf,
    staging: store.staging,
    checks: store.checks,
    failed: store.failed,
    load: () => store.load(),
    commit: (commit) => store.commit(commit),
    readRows: (keys) => store.readRows(keys),
    scanKeys: (range) => store.scanKeys(range),
    pageSlots: (...range) => store.pageSlots(...range),
    buckets: () => store.buckets(),
    scanConflicts: (range) => store.scanConflicts(range),
    countConflicts: () => store.countConflicts(),
    scanOpenings: (range) => store.scanOpenings(range),
    countOpenings: () => store.countOpenings(),
    logSize: () => store.logSize(),
    readDeletion: (key) => store.readDeletion(key),
    readJournal: (filter) => store.readJournal(filter),
    journalSize: (afterSeq) => store.journalSize(afterSeq),
    openCopy: (...of) => store.openCopy(...of),
    usage: () => store.usage(),
    placeRows: () => store.placeRows(),
    close: () => store.close(),
  };
}
