import { expect, it } from "vitest";
import type { Dot } from "../../../crdt/index.ts";
import { dotKey } from "../../../crdt/index.ts";
import { parseActorId } from "../../../src/kernel/ids.ts";
import type { Written } from "./disk-state.ts";
import { carriedByShares, forkOfShare, lostWithShares } from "./lost-shares.ts";
import { STAMP } from "./written-kit.ts";

const [eu, us] = ["eu@o8uixynj.8fba100a", "us@o8uixyqq.8cd1864e"].map(
  (actor): Dot => ({ actor: parseActorId(actor), seq: 1 }),
) as [Dot, Dot];

/** A node began a share of 5, and moved this much between it and another's. */
function share(
  dot: Dot,
  other: Dot,
  [gave, got]: readonly [number, number],
  lost: boolean,
): Pick<Written, "cells" | "lost"> {
  const rights = (down: number) => ({ down: BigInt(down), up: 0n });
  const moves = [{ with: other, gave: rights(gave), got: rights(got) }];
  const amounts = { value: BigInt(5 - gave + got), down: BigInt(5 - gave + got), up: null };
  const content = { kind: "share", name: null, version: 1, counted: 1, ...amounts, moves } as const;
  return { cells: new Map([[dotKey(dot), { dot, path: [], content, stamp: STAMP }]]), lost };
}

it("a counter with bounds lacks what was given to a share that no disk has any more, and keeps what came from it", () => {
  const [gave, got] = [share(eu, us, [2, 0], false), share(eu, us, [0, 3], false)];
  expect(lostWithShares([gave, share(us, eu, [0, 2], true)], [gave])).toBe(-2);
  expect(lostWithShares([got, share(us, eu, [3, 0], true)], [got])).toBe(3);
});

it("… and nothing is excused where the share is on a disk, or was never lost", () => {
  const [gave, other] = [share(eu, us, [2, 0], false), share(us, eu, [0, 0], false)];
  expect(lostWithShares([gave, other, share(us, eu, [0, 2], true)], [gave, other])).toBe(0);
  expect(lostWithShares([gave, other], [gave])).toBe(0);
});

it("a share has forked only if a lost state is back, and a later write has the same version", () => {
  const [lost, again] = [share(eu, us, [2, 0], true), share(eu, us, [1, 0], false)];
  expect(forkOfShare([lost, again])).toBe(lost);
  expect(forkOfShare([lost, share(us, eu, [0, 2], false)])).toBeUndefined();
  expect(forkOfShare([share(eu, us, [2, 0], false), again])).toBeUndefined();
});

/** A state of the share `name` under the dot with this seq, which replaces the dots with those seqs. */
function state(name: Dot, seq: number, replaces: readonly number[]): Pick<Written, "cells" | "removes"> {
  const dot = { actor: eu.actor, seq };
  const content = {
    kind: "share",
    name,
    version: seq,
    counted: seq,
    value: 0n,
    down: 0n,
    up: null,
    moves: [],
  } as const;
  return {
    cells: new Map([[dotKey(dot), { dot, path: [], content, stamp: STAMP }]]),
    removes: new Set(replaces.map((other) => dotKey({ ...dot, seq: other }))),
  };
}

it("a lost write still counts if a disk has a later state of its share", () => {
  const [first, second, third, fourth] = [state(eu, 1, []), state(eu, 2, [1]), state(eu, 3, [2]), state(eu, 4, [3])];
  const written = [first, second, third, fourth, state(eu, 5, [4])];
  expect(carriedByShares(written, [first, fourth])).toEqual([third, second]);
});

it("… but not if the later state doesn't continue it, or is of another share", () => {
  const [first, lost] = [state(eu, 1, []), state(eu, 2, [1])];
  for (const later of [state(eu, 3, [1]), state(us, 3, [2])])
    expect(carriedByShares([first, lost, later], [first, later])).toEqual([]);
});
