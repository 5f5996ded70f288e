import { describe, expect, it } from "vitest";
import { commitOf, type VectorEntry } from "./store.ts";
import {
  ALL,
  bytesOf,
  EU,
  positionsIn,
  recordOf,
  type StoreSubject,
  US,
  withReopened,
  withStore,
} from "./store-subject.test-kit.ts";

/** Conformance tests for a store's replication log: reads, truncation, positions and damage. */
export function logClaims(subject: StoreSubject): void {
  describe("log", () => {
    readClaims(subject);
    actorClaims(subject);
    cutClaims(subject);
    positionClaims(subject);
    damageClaims(subject);
  });
}

function readClaims(subject: StoreSubject): void {
  it("keeps every field of a record", () =>
    withStore(subject, async (store) => {
      const records = [
        recordOf(1),
        recordOf(2, {
          partition: 16_383,
          actor: US,
          first: 2 ** 40,
          last: 2 ** 50,
          slot: 2 ** 32 - 1,
          recordDelta: -1,
        }),
        recordOf(2 ** 45, {
          recordDelta: 1,
          awaits: true,
          atMs: 1_700_000_000_000.25,
          body: new Uint8Array(0),
          last: 2 ** 45,
        }),
      ];
      await store.commit(commitOf({ log: records }));
      expect(await store.readLog(0, 10, ALL.maxBytes)).toEqual(records);
      expect((await store.load()).awaiting).toEqual(records.slice(2));
    }));

  it("is read by position, after any, within limit and bytes, one at least", () =>
    withStore(subject, async (store) => {
      const records = [3, 4, 8, 9].map((pos) => recordOf(pos, { body: bytesOf("0123456789") }));
      await store.commit(commitOf({ log: records.slice(0, 1) }));
      await store.commit(commitOf({ log: records.slice(1) }));
      expect(await store.readLog(0, 10, ALL.maxBytes)).toEqual(records);
      expect(await store.readLog(4, 10, ALL.maxBytes)).toEqual(records.slice(2));
      expect(await store.readLog(5, 1, ALL.maxBytes)).toEqual(records.slice(2, 3));
      expect(await store.readLog(9, 10, ALL.maxBytes)).toEqual([]);
      expect(await store.readLog(0, 10, 1)).toEqual(records.slice(0, 1));
      expect(await store.readLog(0, 10, 29)).toEqual(records.slice(0, 2));
      expect(await store.readLog(0, 10, 30)).toEqual(records.slice(0, 3));
    }));
}

function actorClaims(subject: StoreSubject): void {
  it("is read by partition and actor, from the record that holds a seq", () =>
    withStore(subject, async (store) => {
      const euRecords = [
        recordOf(1, { first: 1, last: 3 }),
        recordOf(4, { first: 4, last: 4 }),
        recordOf(6, { first: 9, last: 12 }),
      ];
      const others = [recordOf(2, { actor: US, first: 1 }), recordOf(3, { partition: 1, first: 1 })];
      await store.commit(commitOf({ log: [...euRecords, ...others].sort((a, b) => a.pos - b.pos) }));
      const from = (seq: number, limit = 10, maxBytes = ALL.maxBytes) => store.readLogOf(0, EU, seq, limit, maxBytes);
      expect(await from(0)).toEqual(euRecords);
      expect(await from(1)).toEqual(euRecords);
      expect(await from(3)).toEqual(euRecords);
      expect(await from(4)).toEqual(euRecords.slice(1));
      expect(await from(5)).toEqual(euRecords.slice(2));
      expect(await from(9)).toEqual(euRecords.slice(2));
      expect(await from(12)).toEqual(euRecords.slice(2));
      expect(await from(13)).toEqual([]);
      expect(await from(5, 1, 1)).toEqual(euRecords.slice(2));
      expect(await from(2, 2)).toEqual(euRecords.slice(0, 2));
      expect(await from(2, 10, 1)).toEqual(euRecords.slice(0, 1));
      expect(await store.readLogOf(1, EU, 1, 10, ALL.maxBytes)).toEqual(others.slice(1));
      expect(await store.readLogOf(1, US, 1, 10, ALL.maxBytes)).toEqual([]);
    }));

  // The error may be delayed until the first commit that changes more than rows, log and vectors, or for a few thousand records.
  it("holds one record for each (partition, actor, first): a second is an error that ends writing", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ log: [recordOf(1)] }));
      const settings = [{ name: "n", value: "v" }];
      await expect(store.commit(commitOf({ log: [recordOf(2, { first: 1 })], settings }))).rejects.toThrow();
      await expect(store.commit(commitOf({}))).rejects.toThrow("unknown state");
      expect(await positionsIn(store)).toEqual([1]);
    }));
}

function cutClaims(subject: StoreSubject): void {
  it("loses an actor's records in a partition up to the seq that is cut", () =>
    withStore(subject, async (store) => {
      const others = [recordOf(6, { partition: 1, first: 1 }), recordOf(7, { actor: US, first: 1 })];
      const log = [...[1, 2, 3, 4].map((pos) => recordOf(pos)), recordOf(5, { last: 9 }), ...others];
      await store.commit(commitOf({ log }));
      await store.commit(commitOf({ cutLog: [upTo(3)], log: [recordOf(8, { first: 10 })] }));
      expect(await positionsIn(store)).toEqual([4, 5, 6, 7, 8]);
      // A record that extends beyond the seq is kept.
      await store.commit(commitOf({ cutLog: [upTo(8), upTo(8, 2)] }));
      expect(await positionsIn(store)).toEqual([5, 6, 7, 8]);
      expect((await store.readLogOf(0, EU, 1, 10, ALL.maxBytes)).map(({ pos }) => pos)).toEqual([5, 8]);
      await store.commit(commitOf({ cutLog: [upTo(10)] }));
      expect(await positionsIn(store)).toEqual([6, 7]);
    }));

  it("may hold again what was cut from it", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ log: [recordOf(1)] }));
      await store.commit(commitOf({ cutLog: [upTo(1)] }));
      await store.commit(commitOf({ log: [recordOf(2, { first: 1 })] }));
      expect(await positionsIn(store)).toEqual([2]);
    }));

  it("knows its size, also after a cut and in the next life", () => {
    const sizeNow = { records: 2, bytes: 5, oldestAtMs: 1_700_000_000_002 };
    return withReopened(
      subject,
      async (store) => {
        expect(await store.logSize()).toEqual({ records: 0, bytes: 0, oldestAtMs: null });
        await store.commit(
          commitOf({ log: ["12345", "", "12345"].map((body, i) => recordOf(i + 1, { body: bytesOf(body) })) }),
        );
        expect(await store.logSize()).toEqual({ records: 3, bytes: 10, oldestAtMs: 1_700_000_000_001 });
        await store.commit(commitOf({ cutLog: [upTo(1)] }));
        expect(await store.logSize()).toEqual(sizeNow);
      },
      async (store) => expect(await store.logSize()).toEqual(sizeNow),
    );
  });

  it("names the actors that have records, also before a flush and after a cut", () =>
    withStore(subject, async (store) => {
      const [first, other] = [recordOf(1), recordOf(2, { partition: 5 })];
      const named = async () => (await store.logActors()).sort((a, b) => a.partition - b.partition);
      await store.commit(commitOf({ log: [first, other, recordOf(3, { partition: 5 })] }));
      expect(await named()).toEqual([first, other].map(({ partition, actor }) => ({ partition, actor })));
      await store.commit(commitOf({ cutLog: [upTo(1)] }));
      expect(await named()).toEqual([{ partition: 5, actor: other.actor }]);
    }));

  it("hands out at load the records that await, in order, those not yet cut", () => {
    const records = [1, 2, 3, 4].map((pos) => recordOf(pos, { awaits: pos !== 2 }));
    return withReopened(
      subject,
      (store) => store.commit(commitOf({ log: records })),
      async (store) => {
        expect((await store.load()).awaiting).toEqual([records[0], records[2], records[3]]);
        await store.commit(commitOf({ cutLog: [upTo(2)] }));
        expect((await store.load()).awaiting).toEqual([records[2], records[3]]);
      },
    );
  });
}

function positionClaims(subject: StoreSubject): void {
  it("never takes a position twice, also when its record was cut lives ago", () =>
    withReopened(
      subject,
      async (store) => {
        expect((await store.load()).lastPos).toBe(0);
        await store.commit(commitOf({ log: [recordOf(7)] }));
        await store.commit(commitOf({ cutLog: [upTo(7)] }));
      },
      async (store) => {
        expect((await store.load()).lastPos).toBe(7);
        await expect(store.commit(commitOf({ log: [recordOf(7)] }))).rejects.toThrow("comes after 7");
        await expect(store.commit(commitOf({ log: [recordOf(9), recordOf(8)] }))).rejects.toThrow("comes after 9");
        expect(await positionsIn(store)).toEqual([]);
        await store.commit(commitOf({ log: [recordOf(8)] }));
      },
    ));
}

function damageClaims(subject: StoreSubject): void {
  it("with a changed byte is not read: the error names the position, other actors' records are read", () =>
    withReopened(
      subject,
      (store) =>
        store.commit(
          commitOf({ log: [1, 2, 3].map((pos) => recordOf(pos, { partition: pos, first: 1, awaits: pos === 2 })) }),
        ),
      async (store) => {
        const error = /the log from position 2 to 2 is damaged/;
        await expect(store.readLog(0, 10, ALL.maxBytes)).rejects.toThrow(error);
        await expect(store.readLogOf(2, EU, 1, 10, ALL.maxBytes)).rejects.toThrow(error);
        expect((await store.load()).awaiting).toEqual([]);
        expect((await store.readLog(2, 10, ALL.maxBytes)).map(({ pos }) => pos)).toEqual([3]);
        expect((await store.readLogOf(1, EU, 1, 1, ALL.maxBytes)).map(({ pos }) => pos)).toEqual([1]);
        await store.commit(commitOf({ cutLog: [upTo(1, 2)] }));
        expect(await positionsIn(store)).toEqual([1, 3]);
      },
      (dataDir) => subject.damageLog(dataDir, 2),
    ));

  it("finds a damaged record, drops it alone, and tells its size meanwhile", () =>
    withReopened(
      subject,
      (store) => store.commit(commitOf({ log: [1, 2, 3].map((pos) => recordOf(pos, { partition: pos, first: 1 })) })),
      async (store) => {
        expect(await store.logSize()).toMatchObject({ records: 3, oldestAtMs: recordOf(2).atMs });
        const { sound, damaged } = await store.checks.log();
        expect(sound.map(({ partition }) => partition).sort()).toEqual([2, 3]);
        expect(damaged).toHaveLength(1);
        await store.commit(commitOf({ dropLog: [...damaged, 2, 3] }));
        expect(await positionsIn(store)).toEqual([2, 3]);
        expect(await store.logSize()).toMatchObject({ records: 2 });
      },
      (dataDir) => subject.damageLog(dataDir, 1),
    ));
}

function upTo(seq: number, partition = 0): VectorEntry {
  return { partition, actor: EU, seq };
}
