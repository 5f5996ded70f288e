import { expect, it } from "vitest";
import type { Cell, Dot, Row } from "../../crdt/index.ts";
import { bounded, closeRow, dotKey, EMPTY_ROW, noteChanges, openRow, withoutDuplicates } from "../../crdt/index.ts";
import { parseActorId } from "../../src/kernel/ids.ts";

// A rolled-back node can give a version of its share to a second sale, and the first sale can return from a peer. Nodes learn of the
// two sales in different orders, and must show the same stock.

const dot = (actor: string, seq: number): Dot => ({ actor: parseActorId(actor), seq });
const [EU, US] = [dot("eu@o8uixym2.0c618a36", 1), dot("us@o8uixyo4.d44a101c", 1)];

function state(at: Dot, name: Dot, version: number, value: bigint): Cell {
  const content = { kind: "share", name, version, counted: version, value, down: value, up: null, moves: [] };
  return { dot: at, path: [], content, stamp: { hlc: { ms: 1, counter: 0 }, author: "a" } } as never;
}
const rowOf = (cells: Cell[]): Row => ({ ...EMPTY_ROW, cells: new Map(cells.map((cell) => [dotKey(cell.dot), cell])) });
const stockOf = (row: Row) => bounded.show([...withoutDuplicates(row).cells.values()]).value;

it("two states of a share with one version give one value, in either order", () => {
  const states = [state({ ...US, seq: 3 }, US, 2, 0n), state(dot("us@o8uiyiub.14981d4e", 10), US, 2, 1n)];
  expect([states, states.toReversed()].map(rowOf).map(stockOf)).toEqual([1n, 1n]);
});

it("two duplicates with one version of a share give one value, in either order", () => {
  const sale = (share: Dot, version: number, by: bigint) => [{ share, version, value: -by, down: -by, up: 0n }];
  const requests = [
    [sale(EU, 2, 3n), sale(US, 2, 2n)],
    [sale(EU, 3, 1n), sale(US, 2, 1n)],
  ];
  const stocks = [requests, requests.toReversed()].map((changes) => {
    const row = openRow(rowOf([state({ ...EU, seq: 3 }, EU, 3, 5n), state({ ...US, seq: 3 }, US, 2, 5n)]));
    for (const change of changes) noteChanges(row, change);
    return stockOf(closeRow(row));
  });
  expect(stocks).toEqual([12n, 12n]);
});
