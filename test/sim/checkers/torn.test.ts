import { expect, it } from "vitest";
import { makeActorId, parseNodeId } from "../../../src/kernel/ids.ts";
import { tornAt } from "./torn.ts";

const [eu, us] = ["eu", "us"].map((name) => makeActorId(parseNodeId(name), 1_000, 7)) as [never, never];
/** @param ever nodes that had it once */
const write = (key: string, actor: typeof eu, lost: boolean, ever = ["eu"]) => {
  const everAt = new Map(ever.map((node) => [node, 0]));
  return { key: { bucket: "b", key }, entry: { actor }, lost, everAt, isInPeerLog: ever.length > 1 };
};
const MOVE = [
  { name: "move", key: "from", by: -5 },
  { name: "move", key: "to", by: 5 },
];

/** What is left of one batch at a node that has those writes which are `here`. */
function left(writes: readonly (ReturnType<typeof write> & { readonly here: boolean })[]): number {
  const applied = new Set(writes.filter(({ here }) => here));
  return tornAt([MOVE], "ap", { byTag: new Map([["move", writes]]), disk: () => ({ applied }) }).sum;
}

it("a batch may lack a part only where no disk has that any more", () => {
  const to = { ...write("to", eu, false), here: true };
  expect(left([{ ...write("from", eu, false), here: true }, to])).toBe(0);
  expect(left([{ ...write("from", eu, false), here: false }, to])).toBe(0);
  expect(left([{ ...write("from", eu, true), here: false }, to])).toBe(5);
});

it("a batch that was lost whole must not come back by half", () => {
  expect(
    left([
      { ...write("from", eu, true), here: false },
      { ...write("to", eu, true), here: true },
    ]),
  ).toBe(0);
});

it("a lost batch may come back by half from the snapshot of one partition, but not from a log", () => {
  const from = { ...write("from", eu, true), here: false };
  const to = { ...write("to", eu, true, ["eu", "ap"]), here: true };
  expect(left([from, { ...to, isInPeerLog: false }])).toBe(5);
  expect(left([from, to])).toBe(0);
});

it("what is lost of one copy of a batch excuses nothing of the other", () => {
  const lost = [
    { ...write("from", eu, true), here: false },
    { ...write("to", eu, true), here: false },
  ];
  const half = [
    { ...write("from", us, false), here: false },
    { ...write("to", us, false), here: true },
  ];
  expect(left([...lost, ...half])).toBe(0);
});
