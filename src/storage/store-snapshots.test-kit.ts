import { describe, expect, it } from "vitest";
import { commitOf, type SlotPage, type SlotPlace } from "./store.ts";
import { ALL, rowOf, rowsInSlots, type StoreSubject, withStore } from "./store-subject.test-kit.ts";

/** Conformance tests for a store's snapshots (`openSnapshot`) and for paging by slot. */
export function snapshotClaims(subject: StoreSubject): void {
  describe("rows", () => inSnapshots(subject));
}

function inSnapshots(subject: StoreSubject): void {
  const rows = Array.from({ length: 50 }, (_, i) => rowOf("b", `k${i}`, `value ${i}`, { slot: i * 10 }));

  it("are in a snapshot as of the commits called before it, not as of later ones", () =>
    withStore(subject, async (store) => {
      const before = store.commit(commitOf({ rows }));
      const opening = store.openSnapshot([{ from: 100, to: 300 }]);
      await before;
      const later = { rows: [rowOf("b", "k10", "changed", { slot: 100 }), rowOf("b", "k11", null, { slot: 110 })] };
      await store.commit(commitOf(later));
      const snapshot = await opening;
      await store.commit(commitOf({ rows: [rowOf("b", "new", "", { slot: 150 })] }));
      expect(snapshot.rows).toBe(20);
      expect(await snapshot.read(0, ALL.maxBytes)).toEqual(rows.slice(10, 30));
      await snapshot.close();
      expect(await rowsInSlots(store, 100, 120)).toEqual([rowOf("b", "k10", "changed", { slot: 100 })]);
    }));

  it("are in a snapshot of several ranges as far as its bytes go, the first range at least", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ rows }));
      const ranges = [rangeOf(100, 120), rangeOf(0, 20), rangeOf(300, 310)];
      const complete = await store.openSnapshot(ranges);
      expect([complete.ranges, await complete.read(0, ALL.maxBytes)]).toEqual([
        3,
        [10, 11, 0, 1, 30].map((i) => rows[i]),
      ]);
      const bytes = sizeOf(rows.slice(10, 12)) + sizeOf(rows.slice(0, 2));
      for (const [maxBytes, fit] of [
        [bytes, 2],
        [bytes - 1, 1],
        [0, 1],
      ] as const) {
        const part = await store.openSnapshot(ranges, maxBytes);
        expect([part.ranges, part.rows]).toEqual([fit, 2 * fit]);
      }
    }));

  it("are read in pages, which may end within a slot, and go on behind rows that are gone by then", () =>
    withStore(subject, async (store) => {
      const twins = [0, 1, 2, 3, 4].map((i) => rowOf("b", `twin ${i}`, "value", { slot: 7 }));
      await store.commit(commitOf({ rows: [...rows, ...twins] }));
      const read = [];
      for (let after: SlotPlace | null = null; ;) {
        const page: SlotPage = await store.pageSlots(rangeOf(0, 490), after, sizeOf(twins.slice(0, 2)));
        if (!page.last) break;
        expect(page.rows.length).toBeGreaterThan(0);
        expect(page.rows.length).toBeLessThan(4);
        read.push(...page.rows);
        after = page.last;
        await store.commit(commitOf({ rows: page.rows.slice(-1).map((row) => ({ ...row, body: null })) }));
      }
      expect(read).toEqual([rows[0], ...twins, ...rows.slice(1, 49)]);
      expect(await store.pageSlots(rangeOf(485, 490), null, 1)).toEqual({ rows: [], last: null });
      expect((await store.pageSlots(rangeOf(490, 491), null, 1)).rows).toEqual([rows[49]]);
    }));

  it("are read from a snapshot in pieces, at any place, one at least", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ rows }));
      const snapshot = await store.openSnapshot([{ from: 0, to: 500 }]);
      const pieces = [];
      while (pieces.length < snapshot.rows) {
        const piece = await snapshot.read(pieces.length, 60);
        expect(piece.length).toBeGreaterThan(0);
        expect(piece.length).toBeLessThan(10);
        pieces.push(...piece);
      }
      expect(pieces).toEqual(rows);
      expect(await snapshot.read(7, 1)).toEqual(rows.slice(7, 8));
      expect(await snapshot.read(50, 1000)).toEqual([]);
      await snapshot.close();
      await snapshot.close();
    }));

  it("are in snapshots that live side by side, and an empty range gives an empty snapshot", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ rows }));
      const snapshots = await Promise.all([
        store.openSnapshot([{ from: 0, to: 100 }]),
        store.openSnapshot([{ from: 0, to: 50 }]),
        store.openSnapshot([{ from: 1, to: 2 }]),
      ]);
      expect(snapshots.map((snapshot) => snapshot.rows)).toEqual([10, 5, 0]);
      expect(await snapshots[2].read(0, 100)).toEqual([]);
      await snapshots[0].close();
      expect(await snapshots[1].read(4, 100)).toEqual(rows.slice(4, 5));
      // The others are closed with the store.
    }));
}

const rangeOf = (from: number, to: number) => ({ from, to });

/** The size of the rows as `maxBytes` counts it. */
function sizeOf(rows: readonly ReturnType<typeof rowOf>[]): number {
  return rows.reduce((sum, { key, body }) => sum + key.length + (body?.length ?? 0), 0);
}
