import { describe, expect, it } from "vitest";
import { type Cell, type Content, dotKey, type Row, type ShareContent, takenBy } from "../../crdt/index.ts";
import { EMPTY_TOMBSTONE } from "../../crdt/tombstone.ts";
import { parseActorId } from "../../src/kernel/ids.ts";

// What a delete has taken, if a snapshot or a repair changes the row. test/sim/scenarios/taken-stock.test.ts covers entries.

const ID = 7;
const actor = parseActorId("n1@1.aaaaaaaa");
const name = { actor, seq: 1 };
const stamp = { hlc: { ms: 1, counter: 0 }, author: "ann", suspect: false };

const cell = (seq: number, content: Content): Cell => ({ dot: { actor, seq }, path: [], content, stamp });
const rowOf = (cells: Cell[]): Row => ({
  cells: new Map(cells.map((one) => [dotKey(one.dot), one])),
  stubs: new Map(),
});

function share(version: number, value: bigint, more: Partial<ShareContent> = {}): Cell {
  return cell(version, {
    kind: "share",
    id: ID,
    name,
    version,
    counted: version,
    value,
    down: value,
    up: null,
    moves: [],
    ...more,
  });
}

function tombstone(shares = [{ name, version: 2, amount: 10n }]): Cell {
  return cell(100, { ...EMPTY_TOMBSTONE, ids: [[ID, ID]], stock: { value: 10n, shares } });
}

const [deleted, sold] = [tombstone(), share(3, 8n)];
const moves = [{ with: { actor, seq: 50 }, gave: { down: 4n, up: 0n }, got: { down: 0n, up: 0n } }];

describe("what the delete of a counter with bounds has taken", () => {
  it.each<[string, Cell[], Cell[], bigint[]]>([
    ["a sale after the delete", [deleted], [deleted, sold], [-2n]],
    ["the delete after a sale", [sold], [deleted, sold], [-2n]],
    ["both at once", [], [deleted, sold], [-2n]],
    ["the delete, after the sale was collected elsewhere", [sold], [deleted], [-2n]],
    ["counts that cancel each other out", [deleted], [deleted, share(4, 10n)], [0n]],
    ["an amount beyond 2^53", [deleted], [deleted, share(3, 2n ** 60n + 10n)], [2n ** 60n]],
    ["a state that the remover had seen replaced", [deleted], [deleted, share(1, 12n)], []],
    ["a transfer", [deleted], [deleted, share(3, 6n, { counted: 2, moves })], []],
    ["a transfer after a reported sale", [deleted, sold], [deleted, share(4, 4n, { counted: 3, moves })], []],
    ["the collection of a hidden share", [deleted, sold], [deleted], []],
    ["a share of another counter", [deleted], [deleted, share(3, 8n, { id: ID + 1 })], []],
    ["a delete that arrives before its counter", [], [tombstone([])], []],
  ])("%s", (_, before, after, amounts) => {
    expect(takenBy(rowOf(before), rowOf(after), null).map(({ amount }) => amount)).toEqual(amounts);
  });

  it("doesn't attribute a sale to the writer of a later transfer", () => {
    const after = rowOf([deleted, share(4, 4n, { counted: 3, moves })]);
    expect(takenBy(rowOf([deleted]), after, null)).toMatchObject([{ amount: -2n, changes: [{ isByClient: false }] }]);
  });
});
