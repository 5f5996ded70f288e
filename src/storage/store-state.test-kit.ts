import { describe, expect, it } from "vitest";
import type { NodeId } from "../kernel/ids.ts";
import { commitOf, type Store } from "./store.ts";
import {
  bytesOf,
  EU,
  recordOf,
  rowOf,
  type StoreSubject,
  US,
  withReopened,
  withStore,
} from "./store-subject.test-kit.ts";

// Conformance tests for the rest of a store: the state that `load` returns, deletions, the journal, staging and closing.

const PEER = "ap" as NodeId;

export function stateClaims(subject: StoreSubject): void {
  describe("state", () => {
    loadClaims(subject);
    packingClaims(subject);
    deletionClaims(subject);
    journalClaims(subject);
    stagingClaims(subject);
    lifecycleClaims(subject);
  });
}

/** The result of `load`, sorted, because the interface guarantees no order. */
async function loaded(store: Store) {
  const { settings, vectors, floors, acks, sums, damaged, ...rest } = await store.load();
  const sorted = <T>(items: readonly T[]) =>
    [...items].sort((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1));
  return {
    settings: Object.fromEntries(settings),
    vectors: sorted(vectors),
    floors: sorted(floors),
    acks: sorted(acks),
    sums: sorted(sums),
    damaged: sorted(damaged),
    ...rest,
  };
}

const EMPTY_STATE = {
  settings: {},
  vectors: [],
  floors: [],
  acks: [],
  sums: [],
  lostSums: [],
  changedLeaves: [],
  damaged: [],
  awaiting: [],
  lastPos: 0,
  lastJournalSeq: 0,
};

function loadClaims(subject: StoreSubject): void {
  it("is empty at first", () =>
    withStore(subject, async (store) => {
      expect(await loaded(store)).toEqual(EMPTY_STATE);
    }));

  it("is as committed last, in this life and the next", () => {
    const state = {
      ...EMPTY_STATE,
      settings: { cluster: "c1", name: "Zürich\0", "": "" },
      vectors: [
        { partition: 0, actor: EU, seq: 2 ** 48 },
        { partition: 0, actor: US, seq: 1 },
        { partition: 1, actor: EU, seq: 3 },
      ],
      floors: [{ partition: 1, actor: EU, seq: 2 }],
      acks: [{ peer: PEER, partition: 1, vector: bytesOf("v2") }],
      sums: [
        { partition: 0, pos: 2 ** 33, body: bytesOf("") },
        { partition: 5, pos: 9, body: bytesOf("sums") },
      ],
      changedLeaves: [{ partition: 5, pos: 11, body: bytesOf("leaves") }],
      damaged: [{ partition: 3, leaf: 1000, vector: bytesOf("at the damage") }],
    };
    return withReopened(
      subject,
      async (store) => {
        await store.commit(
          commitOf({
            settings: [
              { name: "cluster", value: "c0" },
              { name: "name", value: "Zürich\0" },
              { name: "", value: "" },
              { name: "cluster", value: "c1" },
            ],
            vectors: [
              { partition: 0, actor: EU, seq: 1 },
              { partition: 0, actor: EU, seq: 2 ** 48 },
              { partition: 0, actor: US, seq: 1 },
            ],
            acks: [
              { peer: PEER, partition: 0, vector: bytesOf("v1") },
              { peer: PEER, partition: 1, vector: bytesOf("v1") },
            ],
            sums: [{ partition: 5, pos: 8, body: bytesOf("older sums") }],
            changedLeaves: [{ partition: 5, pos: 10, body: bytesOf("older leaves") }],
            damaged: [
              { partition: 3, leaf: 0, vector: bytesOf("") },
              { partition: 3, leaf: 1000, vector: bytesOf("") },
            ],
          }),
        );
        await store.commit(
          commitOf({
            vectors: [{ partition: 1, actor: EU, seq: 3 }],
            floors: state.floors,
            acks: [{ peer: PEER, partition: 0, vector: null }, ...state.acks],
            sums: state.sums,
            changedLeaves: state.changedLeaves,
            damaged: [
              { partition: 3, leaf: 0, vector: null },
              { partition: 9, leaf: 9, vector: null },
              ...state.damaged,
            ],
          }),
        );
        expect(await loaded(store)).toEqual(state);
      },
      async (store) => expect(await loaded(store)).toEqual(state),
    );
  });

  it("names a partition whose saved sums are damaged, until they are saved again", () => {
    const sums = [5, 6].map((partition) => ({ partition, pos: 1, body: bytesOf(`sums of ${partition}`) }));
    return withReopened(
      subject,
      (store) => store.commit(commitOf({ log: [recordOf(1)], sums })),
      async (store) => {
        expect(await loaded(store)).toEqual({ ...EMPTY_STATE, lastPos: 1, sums: sums.slice(1), lostSums: [5] });
        await store.commit(commitOf({ sums: sums.slice(0, 1) }));
        expect(await loaded(store)).toEqual({ ...EMPTY_STATE, lastPos: 1, sums });
      },
      (dataDir) => subject.damageSums(dataDir, 5),
    );
  });

  it("commits together: rows, log and vector of one change", () => {
    const parts = {
      rows: [rowOf("b", "k", "v")],
      log: [recordOf(1)],
      vectors: [{ partition: 0, actor: EU, seq: 1 }],
      sums: [{ partition: 0, pos: 1, body: bytesOf("s") }],
    };
    return withReopened(
      subject,
      (store) => store.commit(commitOf(parts)),
      async (store) => {
        expect(await store.readRows(parts.rows, Infinity)).toEqual(parts.rows);
        expect(await store.readLog(0, 9, 999)).toEqual(parts.log);
        expect(await loaded(store)).toEqual({ ...EMPTY_STATE, vectors: parts.vectors, sums: parts.sums, lastPos: 1 });
      },
    );
  });
}

function packingClaims(subject: StoreSubject): void {
  const entry = (partition: number, seq: number, actor = EU) => ({ partition, actor, seq });
  const packing = (actors: string | null, partition: number, body: string) => ({
    actors: actors === null ? null : bytesOf(actors),
    partitions: [{ partition, body: bytesOf(body) }],
  });

  it("replaces the entries of a partition by its packed vectors, and keeps later entries beside them", () =>
    withReopened(
      subject,
      async (store) => {
        const entries = [entry(0, 1), entry(1, 1), entry(2, 1)];
        await store.commit(commitOf({ vectors: entries, floors: entries }));
        await store.commit(commitOf({ vectors: [entry(1, 1, US)], packed: packing("names", 1, "old") }));
        await store.commit(commitOf({ packed: packing("more names", 1, "new") }));
        await store.commit(commitOf({ packed: packing(null, 2, "other") }));
        await store.commit(commitOf({ vectors: [entry(2, 2)] }));
      },
      async (store) => {
        const { packed, vectors, floors } = await loaded(store);
        expect({ vectors, floors }).toEqual({ vectors: [entry(0, 1), entry(2, 2)], floors: [entry(0, 1)] });
        const text = (bytes: Uint8Array | null | undefined): string => String.fromCharCode(...(bytes ?? []));
        expect(text(packed?.actors)).toBe("more names");
        expect(packed?.partitions.map(({ partition, body }) => `${partition} ${text(body)}`)).toEqual([
          "1 new",
          "2 other",
        ]);
      },
    ));
}

function deletionClaims(subject: StoreSubject): void {
  const key = { bucket: "b", key: "k\0ü" };

  it("remembers who deleted a key until told otherwise", () =>
    withReopened(
      subject,
      async (store) => {
        expect(await store.readDeletion(key)).toBeUndefined();
        await store.commit(commitOf({ deletions: [{ ...key, atMs: 5, body: bytesOf("by anna") }] }));
        expect(await store.readDeletion(key)).toEqual(bytesOf("by anna"));
        await store.commit(commitOf({ deletions: [{ ...key, atMs: 6, body: bytesOf("by bert") }] }));
      },
      async (store) => {
        expect(await store.readDeletion(key)).toEqual(bytesOf("by bert"));
        expect(await store.readDeletion({ bucket: "b", key: "k" })).toBeUndefined();
        await store.commit(commitOf({ deletions: [{ ...key, atMs: 7, body: null }] }));
        expect(await store.readDeletion(key)).toBeUndefined();
      },
    ));

  it("forgets deletions older than told, and keeps those of that time", () =>
    withStore(subject, async (store) => {
      const deletions = [4, 5, 6].map((atMs) => ({ bucket: "b", key: `at ${atMs}`, atMs, body: bytesOf("x") }));
      await store.commit(commitOf({ deletions }));
      await store.commit(commitOf({ forgetBeforeMs: { deletions: 5, journal: 0 } }));
      const left = await Promise.all(deletions.map((deletion) => store.readDeletion(deletion)));
      expect(left).toEqual([undefined, bytesOf("x"), bytesOf("x")]);
    }));
}

function journalClaims(subject: StoreSubject): void {
  const records = [1, 2, 5, 6, 7].map((seq) => ({
    seq,
    bucket: "b",
    key: seq % 2 === 0 ? "even" : "odd\0",
    atMs: seq * 10,
    body: bytesOf(`record ${seq}`),
  }));
  const newestFirst = [...records].reverse();

  it("is a journal read newest first, of all or of one key, before any seq", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ journal: records.slice(0, 2) }));
      await store.commit(commitOf({ journal: records.slice(2) }));
      expect(await store.readJournal({ limit: 10 }, Infinity)).toEqual(newestFirst);
      expect(await store.readJournal({ limit: 2 }, Infinity)).toEqual(newestFirst.slice(0, 2));
      expect(await store.readJournal({ limit: 10, beforeSeq: 5 }, Infinity)).toEqual(newestFirst.slice(3));
      const bytes = "even".length + "record 1".length;
      expect(await store.readJournal({ limit: 10 }, 3 * bytes - 1)).toEqual(newestFirst.slice(0, 2));
      expect(await store.readJournal({ limit: 10 }, 1)).toEqual(newestFirst.slice(0, 1));
      const odd = newestFirst.filter(({ seq }) => seq % 2 === 1);
      expect(await store.readJournal({ key: { bucket: "b", key: "odd\0" }, limit: 10 }, Infinity)).toEqual(odd);
      expect(await store.readJournal({ key: { bucket: "b", key: "odd\0" }, limit: 1, beforeSeq: 7 }, Infinity)).toEqual(
        odd.slice(1, 2),
      );
      expect(await store.readJournal({ key: { bucket: "b", key: "odd" }, limit: 10 }, Infinity)).toEqual([]);
      for (const after of [0, 5, 7]) {
        const rest = records.filter(({ seq }) => seq > after);
        expect(await store.journalSize(after)).toEqual({
          bytes: rest.reduce((sum, { body }) => sum + body.length, 0),
          lastSeq: rest.at(-1)?.seq ?? 0,
          oldestAtMs: rest[0]?.atMs ?? null,
        });
      }
    }));

  it("forgets the journal older than told, and never takes a seq twice", () =>
    withReopened(
      subject,
      async (store) => {
        await store.commit(commitOf({ journal: records }));
        await store.commit(commitOf({ forgetBeforeMs: { deletions: 0, journal: 60 } }));
        expect(await store.readJournal({ limit: 10 }, Infinity)).toEqual(newestFirst.slice(0, 2));
        await store.commit(commitOf({ forgetBeforeMs: { deletions: 0, journal: 1000 } }));
      },
      async (store) => {
        expect((await store.load()).lastJournalSeq).toBe(7);
        await expect(store.commit(commitOf({ journal: records }))).rejects.toThrow("comes after 7");
      },
    ));
}

function stagingClaims(subject: StoreSubject): void {
  const staged = (leaf: number, text: string) => {
    const body = bytesOf(text);
    return { leaf, sum: new Uint8Array(16).fill(body.length), body };
  };

  it("of what came from peers stays over a restart, is replaced leaf by leaf, and shows in nothing else", () =>
    withReopened(
      subject,
      async ({ staging }) => {
        await staging.put(1, [staged(0, "first"), staged(5, "stays")]);
        await staging.put(1, [staged(0, "replaced")]);
        for (const partition of [2, 3]) await staging.put(partition, [staged(0, "other")]);
      },
      async (store) => {
        const { staging } = store;
        const sums = [staged(0, "replaced"), staged(5, "stays")].map(({ leaf, sum }) => [leaf, sum] as const);
        expect(await staging.sums(1)).toEqual(new Map(sums));
        expect(await staging.read(1, 0)).toEqual(bytesOf("replaced"));
        expect(await staging.read(1, 1)).toBeUndefined();
        await staging.drop(1);
        expect([(await staging.sums(1)).size, await staging.read(1, 5)]).toEqual([0, undefined]);
        expect(await staging.read(2, 0)).toEqual(bytesOf("other"));
        await staging.clear();
        expect([await staging.read(2, 0), await staging.read(3, 0)]).toEqual([undefined, undefined]);
        expect([await store.buckets(), await loaded(store)]).toEqual([[], EMPTY_STATE]);
      },
    ));
}

function lifecycleClaims(subject: StoreSubject): void {
  it("closes after the pending commit, any number of times, and then refuses", async () => {
    const dataDir = await subject.newDir();
    const store = await subject.open(dataDir);
    const commit = store.commit(commitOf({ rows: [rowOf("b", "k", "v")] }));
    await Promise.all([commit, store.close(), store.close()]);
    await expect(store.readRows([{ bucket: "b", key: "k" }], Infinity)).rejects.toThrow("closed");
    await expect(store.commit(commitOf({}))).rejects.toThrow("closed");
    await expect(store.openSnapshot([{ from: 0, to: 1 }])).rejects.toThrow("closed");
    const again = await subject.open(dataDir);
    expect(await again.readRows([{ bucket: "b", key: "k" }], Infinity)).toEqual([rowOf("b", "k", "v")]);
    await again.close();
  });

  it("refuses a commit while another is pending", () =>
    withStore(subject, async (store) => {
      const first = store.commit(commitOf({ rows: [rowOf("b", "k", "v")] }));
      await expect(store.commit(commitOf({ rows: [rowOf("b", "l", "v")] }))).rejects.toThrow("one commit at a time");
      await first;
      expect(await store.buckets()).toEqual([{ bucket: "b", rows: 1 }]);
    }));

  it("says how much room it takes and has", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ rows: [rowOf("b", "k", "some bytes")] }));
      const { dataBytes, freeBytes, totalBytes } = await store.usage();
      expect(dataBytes).toBeGreaterThanOrEqual(10);
      expect(freeBytes).toBeGreaterThan(0);
      expect(totalBytes).toBeGreaterThanOrEqual(freeBytes);
    }));
}
