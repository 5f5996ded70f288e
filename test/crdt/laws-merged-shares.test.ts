// Laws of counters with bounds whose nodes merge their shares (crdt/escrow/escrow-merge.ts).

import { describe, expect, it } from "vitest";
import { amountIn } from "../../crdt/exact-removal.ts";
import { bounded, boundedIn, type Cell, countersToMerge, dotKey, type Row, takenBy } from "../../crdt/index.ts";
import { EMPTY_TOMBSTONE } from "../../crdt/tombstone.ts";
import { NEVER } from "../../crdt/ttl/phases.ts";
import { present } from "../../src/kernel/assert.ts";
import { parseNodeId } from "../../src/kernel/ids.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { planBeside } from "../../src/replica/migration/plan.ts";
import { forEachSeed, nameSeeds, seedsFor } from "../seed.ts";
import { Disk, MergingShop, Run } from "./share-merge-model.ts";

/** These merge enough shares. After a change, check the planted bugs of test/mutants/of-the-shares.ts. */
const REGRESSION_SEEDS = Array.from({ length: 15 }, (_, i) => i + 1);
/** More: MERGE_SEEDS=5000 npx vitest run test/crdt/laws-merged-shares.test.ts */
const SEEDS = seedsFor("merged shares", {
  regression: [
    ...REGRESSION_SEEDS,
    693_902, // a rolled-back node accepted the retry of a delivery that was sold, and sold it again
  ],
  gate: 10,
  all: 25,
  campaign: process.env.MERGE_SEEDS,
});
const STEPS = 250;

describe("a counter with bounds whose nodes merge their shares", () => {
  it.each([
    ["restart", false],
    ["restart and are rolled back", true],
  ])(
    `is never oversold, loses nothing and shrinks, while nodes %s (${nameSeeds(SEEDS)})`,
    { timeout: 900_000 },
    async (_, mayRollBack) => {
      let [merged, rollbacks, shortened] = [0, 0, 0];
      await forEachSeed(SEEDS, (seed) => {
        const shop = new MergingShop(seededRng(seed));
        for (let step = 0; step < STEPS; step++) shop.step(mayRollBack);
        shop.finish();
        if (!REGRESSION_SEEDS.includes(seed)) return;
        merged += shop.merged;
        rollbacks += shop.rollbacks.all;
        shortened += shop.rollbacks.shortened;
      });
      expect(merged).toBeGreaterThan(2 * REGRESSION_SEEDS.length);
      expect(shortened, "the model leaves out few rollbacks").toBeLessThanOrEqual(rollbacks / 20);
    },
  );
});

/** A node whose first run has created a counter of 10, and whose second run has added 5. Returns its row before and after the merge. */
function mergedOnce(): { readonly before: Row; readonly after: Row; readonly second: Cell } {
  const [node, disk] = [parseNodeId("a"), new Disk()];
  new Run(node, 0, disk).write({ op: "bound", value: 10n, min: 0n, max: null, id: 7 });
  const run = new Run(node, 1, disk);
  run.write({ op: "increment", by: 5n });
  const [before, second] = [disk.row, present(run.cells.at(-1), "the second run has a share")];
  run.isCaughtUp = true;
  for (let step = 0; step < 3; step++) run.write({ op: "merge", stable: run.cells });
  expect([run.cells.length, countersToMerge(disk.row, node)]).toEqual([1, []]);
  return { before, after: disk.row, second };
}

const withCell = (row: Row, cell: Cell): Row => ({ ...row, cells: new Map([...row.cells, [dotKey(cell.dot), cell]]) });

describe("a merge of shares", () => {
  it("adds nothing to what a concurrent delete has taken", () => {
    const { before, after, second } = mergedOnce();
    const stock = { value: 15n, shares: [...before.cells.values()].flatMap((cell) => amountIn(cell, [cell])) };
    const content = { ...EMPTY_TOMBSTONE, ids: [[7, 7] as const], stock };
    const tombstone = { ...second, dot: { ...second.dot, seq: 99 }, content };
    const deleted = withCell({ cells: new Map(), stubs: new Map() }, tombstone);
    expect(takenBy(deleted, withCell(after, tombstone), null)).toEqual([]);
  });

  it("counts a request once that a disk which was rolled back accepts again", () => {
    const [a, b, disk] = [parseNodeId("a"), parseNodeId("b"), new Disk()];
    const [old, first] = [new Run(a, 0, new Disk()), new Run(b, 1, disk)];
    first.write({ op: "bound", value: 10n, min: 0n, max: null, id: 7 });
    old.hear(first);
    const run = new Run(b, 2, disk);
    run.write({ op: "increment", by: 5n }, "delivery");
    run.isCaughtUp = true;
    for (let step = 0; step < 3; step++) run.write({ op: "merge", stable: run.cells });
    old.write({ op: "increment", by: 5n }, "delivery");
    run.hear(old);
    expect([run.cells.length, bounded.show(run.cells).value]).toEqual([2, 15n]);
  });

  it("pays for a sold delivery that a disk which was rolled back accepts again, without a client's write", () => {
    const [old, seller] = [new Run(parseNodeId("a"), 0, new Disk()), new Run(parseNodeId("b"), 1, new Disk())];
    const runs = [old, seller, new Run(parseNodeId("c"), 2, new Disk())];
    const meet = (): void => {
      for (const a of [...runs, ...runs]) for (const b of runs) if (a !== b) a.hear(b);
    };
    seller.write({ op: "bound", value: 0n, min: 0n, max: null, id: 7 });
    const rolledBack = new Run(old.node, 3, new Disk());
    rolledBack.hear(seller);
    seller.write({ op: "increment", by: 5n }, "delivery");
    meet();
    seller.write({ op: "increment", by: -4n });
    runs[0] = rolledBack;
    rolledBack.write({ op: "increment", by: 5n }, "delivery");
    for (let round = 0; round < 2; round++) {
      meet();
      rolledBack.merge();
    }
    expect(Object.fromEntries(rolledBack.held.map(({ node, down }) => [node, down]))).toEqual({ a: 1n, b: 0n });
  });

  it("is not undone by a stray record", () => {
    const { after, second } = mergedOnce();
    const value = { ...second, content: { ...second.content, name: second.dot }, untilMs: NEVER };
    expect(planBeside({ row: after, parts: new Map(), next: { ...second.dot, seq: 99 } }, [value])).toEqual([]);
  });

  it("leaves nothing to sell in a merged share that repair restores", () => {
    const { after, second } = mergedOnce();
    expect(boundedIn(withCell(after, second))[0]?.held.map(({ down }) => down)).toEqual([15n]);
  });
});
