import { expect, it } from "vitest";
import { ReservationTable } from "../../../src/replica/reservations/reservation-table.ts";

const [OLD, YOUNG] = [
  { id: "b", sinceMs: 1 },
  { id: "a", sinceMs: 2 },
];

it("a key has one holder until that holder releases it, or its lease ends", () => {
  const table = new ReservationTable(100, 10);
  expect(table.take("k", OLD, 0)).toBe("granted");
  table.release("k", YOUNG.id);
  expect(table.take("k", YOUNG, 99)).toBe("outranked");
  expect(table.take("k", YOUNG, 100)).toBe("granted");
  expect(table.take("k", OLD, 101)).toBe("busy");
  table.release("k", YOUNG.id);
  expect(table.take("k", OLD, 102)).toBe("granted");
});

it("a full table grants nothing, and forgets no lease", () => {
  const table = new ReservationTable(100, 2);
  expect(["a", "b", "c"].map((key, at) => table.take(key, OLD, at))).toEqual(["granted", "granted", "busy"]);
  expect(["c", "b"].map((key) => table.take(key, YOUNG, 100))).toEqual(["granted", "outranked"]);
});
