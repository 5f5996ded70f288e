import { describe, expect, it } from "vitest";
import { MARK_KEYS } from "../kernel/device-mark-keys.ts";
import { commitOf } from "./store.ts";
import {
  ALL,
  bytesOf,
  keysIn,
  rowOf,
  rowsInSlots,
  type StoreSubject,
  withReopened,
  withStore,
} from "./store-subject.test-kit.ts";

// Conformance tests for a store's rows: writes, key order, limits, slots, conflict flags and damage.

/** Keys in the order of their UTF-8 bytes; JavaScript's own order differs. */
const ODD_KEYS = [
  "\0",
  "\0\0",
  "\u0001",
  '"',
  "'; DROP TABLE rows; --",
  "A",
  "__proto__",
  "a",
  "a\0",
  "a\0b",
  "a\u0001",
  "aa",
  "constructor",
  "\u007f",
  "\u0080",
  "é",
  "ÿ",
  "\u07ff",
  "\u0800",
  "\ud7ff",
  "\ue000",
  "\ufdd0",
  "\ufffd",
  "\uffff",
  "\u{10000}",
  "😀",
  "\u{10ffff}",
  "\u{10ffff}\u{10ffff}",
];

export function rowClaims(subject: StoreSubject): void {
  describe("rows", () => {
    changeClaims(subject);
    orderClaims(subject);
    boundClaims(subject);
    slotClaims(subject);
    conflictClaims(subject);
    damageClaims(subject);
  });
}

function changeClaims(subject: StoreSubject): void {
  it("are read as they were committed, from the moment the commit resolves", () =>
    withStore(subject, async (store) => {
      const row = rowOf("b", "k", "one", { slot: 0xffff_ffff, conflict: true });
      await store.commit(commitOf({ rows: [row] }));
      expect(await store.readRows([row], Infinity)).toEqual([row]);
      await store.commit(commitOf({ rows: [rowOf("b", "k", "two", { slot: 0xffff_ffff })] }));
      expect(await store.readRows([row], Infinity)).toEqual([rowOf("b", "k", "two", { slot: 0xffff_ffff })]);
    }));

  it("come in the order of the keys asked for, and undefined where there is none", () =>
    withStore(subject, async (store) => {
      const [a, b] = [rowOf("b", "a", "1"), rowOf("c", "a", "2")];
      await store.commit(commitOf({ rows: [a, b] }));
      const absent = { bucket: "b", key: "A" };
      expect(await store.readRows([absent, b, a, absent, b], Infinity)).toEqual([undefined, b, a, undefined, b]);
      expect(await store.readRows([], Infinity)).toEqual([]);
    }));

  it("asked for at once are each answered with their own", () =>
    withStore(subject, async (store) => {
      const rows = Array.from({ length: 500 }, (_, i) => rowOf("b", `k${i}`, `v${i}`));
      await store.commit(commitOf({ rows }));
      const results = await Promise.all(
        rows.map((row, i) => store.readRows(i % 7 === 0 ? [row, row] : [row], Infinity)),
      );
      expect(results).toEqual(rows.map((row, i) => (i % 7 === 0 ? [row, row] : [row])));
    }));

  it("with a null body are gone", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ rows: [rowOf("b", "a", "1", { conflict: true }), rowOf("b", "b", "2")] }));
      await store.commit(commitOf({ rows: [rowOf("b", "a", null), rowOf("b", "never", null)] }));
      expect(await store.readRows([{ bucket: "b", key: "a" }], Infinity)).toEqual([undefined]);
      expect(await keysIn(store, "b")).toEqual(["b"]);
      expect(await rowsInSlots(store, 0, 2 ** 32)).toEqual([rowOf("b", "b", "2")]);
      expect(await store.countConflicts()).toBe(0);
    }));

  it("named twice in one commit are as the last mention says", () =>
    withStore(subject, async (store) => {
      await store.commit(
        commitOf({
          rows: [
            rowOf("b", "stays", "1"),
            rowOf("b", "goes", "1"),
            rowOf("b", "stays", null),
            rowOf("b", "goes", null),
            rowOf("b", "stays", "2"),
          ],
        }),
      );
      expect(await store.scanKeys({ bucket: "b", prefix: "", ...ALL })).toEqual([rowOf("b", "stays", "2")]);
    }));

  it("keep bodies of no bytes and of a MiB", () =>
    withStore(subject, async (store) => {
      const big = Buffer.alloc(1 << 20, "a MiB of this");
      const bigRows = Array.from({ length: 20 }, (_, i) => rowOf("c", `${i}`, big));
      await store.commit(commitOf({ rows: [...bigRows, rowOf("b", "empty", "")] }));
      expect(await store.readRows([{ bucket: "b", key: "empty" }], Infinity)).toEqual([rowOf("b", "empty", "")]);
      for (const row of await store.readRows(bigRows, Infinity)) expect(row?.body && big.equals(row.body)).toBe(true);
      const range = { bucket: "c", prefix: "", limit: 100, maxBytes: (4 << 20) + 10 };
      expect(await store.scanKeys(range)).toHaveLength(4);
    }));

  it("are copied: what the caller does to its bytes later changes nothing", () =>
    withStore(subject, async (store) => {
      const body = bytesOf("before");
      await store.commit(commitOf({ rows: [rowOf("b", "k", body)] }));
      body.fill(0);
      expect(await store.readRows([{ bucket: "b", key: "k" }], Infinity)).toEqual([rowOf("b", "k", "before")]);
    }));

  it("of a 10,000-row commit are all there", () =>
    withStore(subject, async (store) => {
      const rows = Array.from({ length: 10_000 }, (_, i) => rowOf("b", `k${i}`, `v${i}`));
      await store.commit(commitOf({ rows }));
      await store.commit(commitOf({ rows: rows.slice(5000).map(({ key }) => rowOf("b", key, null)) }));
      expect(await store.buckets()).toEqual([{ bucket: "b", rows: 5000 }]);
      expect(await store.readRows(rows, Infinity)).toEqual(rows.map((row, i) => (i < 5000 ? row : undefined)));
    }));

  it("with a key that is not Unicode are refused, and nothing changes", () =>
    withStore(subject, async (store) => {
      const commit = commitOf({ rows: [rowOf("b", "fine", "1"), rowOf("b", "\ud800", "2")] });
      await expect(store.commit(commit)).rejects.toThrow("Unicode");
      expect(await store.buckets()).toEqual([]);
      await store.commit(commitOf({ rows: [rowOf("b", "fine", "1")] }));
    }));
}

function orderClaims(subject: StoreSubject): void {
  it("of a bucket come in the order of their keys' UTF-8 bytes, whatever the keys", () =>
    withStore(subject, async (store) => {
      const rows = [...ODD_KEYS].reverse().map((key) => rowOf("b", key, `of ${key}`));
      await store.commit(commitOf({ rows: [...rows, rowOf("a", "other", ""), rowOf("b.c", "other", "")] }));
      expect(await keysIn(store, "b")).toEqual(ODD_KEYS);
      expect(await store.readRows(rows, Infinity)).toEqual(rows);
    }));

  it("are found by any prefix and after any key, its own or not", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ rows: ODD_KEYS.map((key) => rowOf("b", key, "")) }));
      for (const prefix of ["", "a", "a\0", "\u{10ffff}", "\u{10ffff}\u{10ffff}", "é", "zz", "\uffff", "😀"]) {
        const expected = ODD_KEYS.filter((key) => key.startsWith(prefix));
        expect(await keysIn(store, "b", prefix)).toEqual(expected);
        for (const after of ["", "a", "a\0b", "b", "\ud7ff", "\uffff", "\u{10ffff}\u{10ffff}"]) {
          const results = await store.scanKeys({ bucket: "b", prefix, after, ...ALL });
          const isPast = (key: string) => Buffer.compare(Buffer.from(key), Buffer.from(after)) > 0;
          expect(results.map(({ key }) => key)).toEqual(expected.filter(isPast));
        }
      }
    }));

  it("are found in reverse by any prefix, after any key, and within any limit", () =>
    withStore(subject, async (store) => {
      const others = [rowOf("a", "a", ""), rowOf("b.c", "a", "")];
      await store.commit(commitOf({ rows: [...ODD_KEYS.map((key) => rowOf("b", key, "")), ...others] }));
      for (const prefix of ["", "a", "a\0", "\u{10ffff}", "é", "zz", "\uffff", "😀"])
        for (const after of [undefined, "", "a", "a\0b", "b", "\uffff", "😀", "\u{10ffff}\u{10ffff}"]) {
          const isPast = (key: string) =>
            after === undefined || Buffer.compare(Buffer.from(key), Buffer.from(after)) < 0;
          const expected = ODD_KEYS.filter((key) => key.startsWith(prefix) && isPast(key)).reverse();
          const range = { bucket: "b", prefix, isReverse: true, ...ALL, ...(after !== undefined && { after }) };
          const keys = async (bounds: object) => (await store.scanKeys({ ...range, ...bounds })).map(({ key }) => key);
          expect(await keys({})).toEqual(expected);
          expect(await keys({ limit: 2 })).toEqual(expected.slice(0, 2));
          expect(await keys({ maxBytes: 0 })).toEqual(expected.slice(0, 1));
        }
    }));

  it("are counted by bucket, in order, without the empty ones", () =>
    withStore(subject, async (store) => {
      const rows = ["b", "a", "$system", "b", "b.c"].map((bucket, i) => rowOf(bucket, `k${i}`, ""));
      await store.commit(commitOf({ rows: [...rows, rowOf("z", "k", "")] }));
      await store.commit(commitOf({ rows: [rowOf("z", "k", null)] }));
      expect(await store.buckets()).toEqual([
        { bucket: "$system", rows: 1 },
        { bucket: "a", rows: 1 },
        { bucket: "b", rows: 2 },
        { bucket: "b.c", rows: 1 },
      ]);
      const near = [`${MARK_KEYS}d/0`, MARK_KEYS.slice(0, -1), "\u{10ffff}z"].map((key) => rowOf("a", key, ""));
      await store.commit(commitOf({ rows: near }));
      expect(await store.buckets()).toContainEqual({ bucket: "a", rows: 4, marks: 1 });
    }));

  it("are counted and listed as of the last commit before the call", () =>
    withStore(subject, async (store) => {
      const keys = Array.from({ length: 1_001 }, (_, i) => `k${1_000 + i}`);
      await store.commit(commitOf({ rows: [rowOf("a", "k", ""), ...keys.map((key) => rowOf("$b", key, ""))] }));
      const listed: string[] = [];
      const counting = store.buckets({ bucket: "$b", onRows: (rows) => listed.push(...rows.map(({ key }) => key)) });
      await store.commit(commitOf({ rows: [rowOf("a", "k", null), rowOf("$b", "later", "")] }));
      await store.placeRows();
      expect(await counting).toEqual([
        { bucket: "$b", rows: keys.length },
        { bucket: "a", rows: 1 },
      ]);
      expect(listed).toEqual(keys);
    }));
}

function boundClaims(subject: StoreSubject): void {
  const rows = ["a", "b", "c", "d"].map((key) => rowOf("b", key, "123456789"));

  it("come at most as many as the limit, and then go on after the last", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ rows }));
      const range = { bucket: "b", prefix: "", limit: 3, maxBytes: ALL.maxBytes };
      expect(await store.scanKeys(range)).toEqual(rows.slice(0, 3));
      expect(await store.scanKeys({ ...range, after: "c" })).toEqual(rows.slice(3));
      expect(await store.scanKeys({ ...range, after: "d" })).toEqual([]);
    }));

  it("come as far as keys and bodies fit in maxBytes, but one at least", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ rows }));
      const counts = [1, 10, 19, 20, 29, 30, 1000].map(async (maxBytes) => {
        return (await store.scanKeys({ bucket: "b", prefix: "", limit: 4, maxBytes })).length;
      });
      expect(await Promise.all(counts)).toEqual([1, 1, 1, 2, 2, 3, 4]);
    }));

  it("are read by key as far as their bodies fit in maxBytes, but one at least, wherever the store keeps them", () =>
    withStore(subject, async (store) => {
      const large = (key: string) => rowOf("b", key, key.repeat(1_000));
      const [a, b, c, small] = [large("a"), large("b"), large("c"), rowOf("b", "small", "1")];
      const keys = [{ bucket: "b", key: "absent" }, a, small, b, { bucket: "b", key: "absent too" }, c];
      const all = [undefined, a, small, b, undefined, c];
      const limits = [1, 1_000, 1_001, 2_000, 2_001, 3_000, 3_001];
      const expectPrefixes = async (): Promise<void> => {
        const results = await Promise.all(limits.map((maxBytes) => store.readRows(keys, maxBytes)));
        expect(results).toEqual([2, 2, 3, 3, 5, 5, 6].map((count) => all.slice(0, count)));
      };
      await store.commit(commitOf({ rows: [a, small, b, c] }));
      await expectPrefixes();
      await store.placeRows();
      await expectPrefixes();
      await store.commit(commitOf({ rows: [a] }));
      await expectPrefixes();
    }));
}

function slotClaims(subject: StoreSubject): void {
  it("of a range of slots are all there, without the upper end", () =>
    withStore(subject, async (store) => {
      const rows = [
        rowOf("b", "z", "", { slot: 0 }),
        rowOf("a", "x", "", { slot: 7 }),
        rowOf("a", "\uffff", "", { slot: 7 }),
        rowOf("a", "\u{10000}", "", { slot: 7 }),
        rowOf("b", "a", "", { slot: 7 }),
        rowOf("a", "a", "", { slot: 2 ** 31 }),
        rowOf("a", "b", "", { slot: 2 ** 32 - 1 }),
      ];
      await store.commit(commitOf({ rows: [...rows].reverse() }));
      expect(await rowsInSlots(store, 0, 2 ** 32)).toEqual(rows);
      expect(await rowsInSlots(store, 7, 8)).toEqual(rows.slice(1, 5));
      expect(await rowsInSlots(store, 1, 2 ** 31)).toEqual(rows.slice(1, 5));
      expect(await rowsInSlots(store, 8, 2 ** 32 - 1)).toEqual(rows.slice(5, 6));
      expect(await rowsInSlots(store, 9, 9)).toEqual([]);
    }));

  it("that come with another slot are found there only", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ rows: [rowOf("b", "k", "1", { slot: 1 }), rowOf("b", "l", "1", { slot: 1 })] }));
      const moved = rowOf("b", "k", "2", { slot: 9 });
      await store.commit(commitOf({ rows: [moved, rowOf("b", "l", "2", { slot: 1 })] }));
      expect(await rowsInSlots(store, 0, 5)).toEqual([rowOf("b", "l", "2", { slot: 1 })]);
      expect(await rowsInSlots(store, 5, 10)).toEqual([moved]);
      expect(await store.readRows([moved], Infinity)).toEqual([moved]);
    }));
}

function conflictClaims(subject: StoreSubject): void {
  const rows = [
    rowOf("a", "\uffff", "1", { conflict: true }),
    rowOf("a", "\u{10000}", "2", { conflict: true }),
    rowOf("b", "a", "3", { conflict: true }),
    rowOf("c", "a", "4", { conflict: true }),
  ];

  it("in conflict are listed in order, of all buckets or of one, after any place", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ rows: [...rows, rowOf("a", "calm", ""), rowOf("b", "calm", "")] }));
      expect(await store.countConflicts()).toBe(4);
      expect(await store.scanConflicts({ maxBytes: ALL.maxBytes, limit: 9 })).toEqual(rows);
      expect(await store.scanConflicts({ maxBytes: ALL.maxBytes, limit: 2 })).toEqual(rows.slice(0, 2));
      expect(
        await store.scanConflicts({ maxBytes: ALL.maxBytes, limit: 2, after: { bucket: "a", key: "\uffff" } }),
      ).toEqual(rows.slice(1, 3));
      expect(
        await store.scanConflicts({ maxBytes: ALL.maxBytes, limit: 9, after: { bucket: "a", key: "\u{10001}" } }),
      ).toEqual(rows.slice(2));
      expect(await store.scanConflicts({ maxBytes: ALL.maxBytes, limit: 9, bucket: "a" })).toEqual(rows.slice(0, 2));
      const after = { bucket: "a", key: "\uffff" };
      expect(await store.scanConflicts({ maxBytes: ALL.maxBytes, limit: 9, bucket: "a", after })).toEqual(
        rows.slice(1, 2),
      );
      expect(await store.scanConflicts({ maxBytes: ALL.maxBytes, limit: 9, bucket: "b", after })).toEqual(
        rows.slice(2, 3),
      );
      expect(
        await store.scanConflicts({ maxBytes: ALL.maxBytes, limit: 9, bucket: "a", after: { bucket: "b", key: "" } }),
      ).toEqual([]);
    }));

  it("leave the list of conflicts when their flag does, or with the row", () =>
    withStore(subject, async (store) => {
      await store.commit(commitOf({ rows }));
      await store.commit(commitOf({ rows: [rowOf("a", "\uffff", "1"), rowOf("b", "a", null)] }));
      expect(await store.countConflicts()).toBe(2);
      expect((await store.scanConflicts({ maxBytes: ALL.maxBytes, limit: 9 })).map(({ key }) => key)).toEqual([
        "\u{10000}",
        "a",
      ]);
    }));
}

function damageClaims(subject: StoreSubject): void {
  const rows = ["a", "b", "c"].map((key, slot) => rowOf("b", key, `of ${key}`, { slot, conflict: true }));
  const damaged = rows.map((row) => (row.key === "b" ? { ...row, body: null } : row));
  const write = async (store: Parameters<Parameters<typeof withStore>[1]>[0]) => store.commit(commitOf({ rows }));

  it("with a changed byte are read without a body, in every way to read", () =>
    withReopened(
      subject,
      write,
      async (store) => {
        expect(await store.readRows(rows, Infinity)).toEqual(damaged);
        expect(await store.scanKeys({ bucket: "b", prefix: "", ...ALL })).toEqual(damaged);
        expect(await rowsInSlots(store, 0, 3)).toEqual(damaged);
        expect(await store.scanConflicts({ maxBytes: ALL.maxBytes, limit: 9 })).toEqual(damaged);
      },
      (dataDir) => subject.damageRow(dataDir, "b", "b", "flip"),
    ));

  it("with a changed byte are sound again when written anew", () =>
    withReopened(
      subject,
      write,
      async (store) => {
        await store.commit(commitOf({ rows }));
        expect(await rowsInSlots(store, 0, 3)).toEqual(rows);
      },
      (dataDir) => subject.damageRow(dataDir, "b", "b", "flip"),
    ));

  it("with a changed byte are in no snapshot: it is refused, and one of other slots is not", () =>
    withReopened(
      subject,
      write,
      async (store) => {
        await expect(store.openSnapshot([{ from: 0, to: 3 }])).rejects.toThrow(/row b\/b is damaged/);
        const snapshot = await store.openSnapshot([{ from: 2, to: 3 }]);
        expect(await snapshot.read(0, 1000)).toEqual(rows.slice(2));
        await snapshot.close();
      },
      (dataDir) => subject.damageRow(dataDir, "b", "b", "flip"),
    ));

  it("that vanished from the disk are just not there", () =>
    withReopened(
      subject,
      write,
      async (store) => {
        expect(await store.readRows(rows, Infinity)).toEqual([rows[0], undefined, rows[2]]);
        expect(await rowsInSlots(store, 0, 3)).toEqual([rows[0], rows[2]]);
      },
      (dataDir) => subject.damageRow(dataDir, "b", "b", "remove"),
    ));
}
