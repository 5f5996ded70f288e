import { expect, it } from "vitest";
import type { Op } from "./oracle.ts";
import { KEYS, NODES, runSteps, SKIPPED, type Step, THREE_NODES, UNJUDGED } from "./schedule.ts";

// Short schedules for mistakes that random ones seldom meet. Most have the name of the planted bug that they find
// (test/mutants/of-the-removals.ts). The oracle supplies all expected results.
//
// A step is a fault, a node's write, or a device's edit or action. A device connects to eu1 unless the step names us1, and `if` gives an
// edit a condition. `again first` sends only the first listed edit again. After the last step the partition heals, and first Ada and then Bob sync, send their listed edits again, and sync.
// A schedule that names ap1 has three nodes. `us1 isolate` cuts us1 off, and `us1 overtake` gives ap1 only the log entries of us1.

const SCHEDULES: Record<string, string> = {
  "queue-without-ids": "ada set r; eu1 set r",
  "mark-is-last-number": "cut; ada add s p; ada sync; ada add s q; ada sync us1",
  "own-counts-not-named": "ada count c; ada silence; ada reset c; ada follow",
  "names-only-what-shows": "cut; eu1 set r; us1 add s p; ada sync; ada set r if; ada set r",
  "no-tombstone-for-counts": "eu1 count c; cut; us1 delete; eu1 count c",
  "no-tombstone-for-stock": "eu1 restock k; cut; us1 delete; eu1 take k",
  "no-tombstone-for-absent-id": "cut; eu1 add s p; ada sync; ada remove s p; ada sync us1",
  "own-edits-count-as-here": "cut; ada add s p; ada silence; ada remove s p; ada follow; ada sync us1",
  "collected-before-stable": "eu1 count c; cut; us1 delete; wait; eu1 count c",
  "collected-in-one-round":
    "eu1 restock k; cut; us1 delete; eu1 take k; eu1 isolate; eu1 delete; ap1 isolate; us1 overtake",
  "no-lasting-tombstone":
    "backup; bob add s p; bob sync; ada sync; ada remove s p; ada sync; restore; ada sync; ada again; ada sync; wait",
  "repeated-value-gets-new-id":
    "backup; bob set r; bob sync; ada sync; ada set r; ada sync; restore; ada sync; ada again; bob sync; bob again",
  "repeated-count-gets-new-id": "backup; bob count c; bob sync; ada sync; ada reset c; ada sync; restore",
  "reset-goes-with-later-counts": "eu1 count c; eu1 reset c; bob count c; bob delete; bob sync; wait",
  "reset-goes-with-concurrent-counts":
    "eu1 count c; cut; us1 reset c; bob count c; bob delete; bob sync; heal; wait; ada sync; ada delete",
  "removal-may-miss-after-loss": "eu1 add s p; eu1 add s q; backup; eu1 remove s p; ada sync; ada drop s; restore",
  "move-gives-new-ids": "eu1 add s p; ada sync; ada remove s p; move",
  "move-drops-tombstones": "cut; bob add s p; bob sync us1; ada sync us1; ada remove s p; lose; ada sync; move",
  "move-forgets-copies": "cut; ada count c; ada silence; ada sync us1; bob sync us1; bob reset c; move",
  "no-incarnation": "eu1 set r; ada sync; ada add s p if; eu1 delete; eu1 set r",
  "incarnation-guessed": "eu1 set r; ada sync; ada add s p if; eu1 set r",
  "inherits-one-incarnation":
    "cut; eu1 set r; us1 set r; ada sync; bob sync us1; ada add s p if; bob add s q if; heal; eu1 set r",
  "stock-not-compared": "eu1 restock k; ada sync; ada delete; eu1 take k",
  "condition-ignores-refused-edit": "eu1 set r; ada sync; ada remove s p; ada set r if; eu1 add s p",
  "sent-edit-ignores-lost-one":
    "eu1 set r; backup; ada sync; ada count c; ada reset c if; ada silence; ada follow; ada silence; restore",
  "removal-ignores-count-in-doubt":
    "eu1 count c; ada sync; cut; ada count c if; ada silence; ada reset c; us1 delete; ada sync us1",
  "again-keeps-old-token":
    "eu1 add s p; ada sync; ada remove s q; cut; eu1 add s q; ada silence; ada sync; ada again; ada sync us1",
  "again-takes-new-token":
    "backup; bob add s p; bob sync; ada sync; ada drop s; ada sync; restore; eu1 add s q; ada sync; ada again; ada sync",
  "own-creation-sent-again":
    "bob add s p; bob sync; bob add s p; backup; bob sync; bob delete; restore; bob add s q; bob drop s if",
  "own-count-sent-again":
    "backup; ada count c; ada count c if; ada sync; ada delete; restore; ada sync; ada count c; ada again first; ada again first; ada sync; ada again",
};

const DEVICES = ["ada", "bob"];
const FAULTS = ["cut", "heal", "move", "backup", "restore", "lose", "wait"] as const;
const ACTIONS = ["sync", "follow", "silence", "again"] as const;
const NODE_FAULTS = ["isolate", "overtake"] as const;
const OPS = ["set", "add", "count", "remove", "drop", "reset", "delete", "take", "restock"] as const;

function stepOf(text: string, at: number): Step {
  const words = text.split(" ");
  const [who = "", verb, field = "", element] = words.filter((word) => word !== "if");
  const node = THREE_NODES.find((name) => words.includes(name));
  const place = { device: who === "bob" ? 1 : 0, node: node ?? "eu1" } as const;
  const isDevice = DEVICES.includes(who);
  const kind =
    FAULTS.find((fault) => fault === text) ?? (isDevice ? ACTIONS : NODE_FAULTS).find((name) => name === verb);
  if (kind) return { kind, ...place, isFirstOnly: field === "first" };
  const op = OPS.find((name) => name === verb);
  if (!op || !(isDevice || who === node)) throw new Error(`not a step: ${text}`);
  const write: Op = { op, field, element, value: op === "restock" ? 20 : at + 1 };
  return {
    kind: isDevice ? "edit" : "online",
    ...place,
    write: [KEYS[0], write],
    hasCondition: () => words.includes("if"),
  };
}

for (const [name, steps] of Object.entries(SCHEDULES))
  it(`nodes and devices keep the five rules in the schedule for ${name}`, async () => {
    const counts = await runSteps(1, () => steps.split("; ").map(stepOf), steps.includes("ap1") ? THREE_NODES : NODES);
    // These schedules avoid the exception for a count that two nodes took, so the oracle must not need it.
    expect([SKIPPED, UNJUDGED].filter((what) => counts.has(what))).toEqual([]);
  });

it("a delete with a condition may take a counter that another client has reset, if its author had reset the same counts", async () => {
  const steps =
    "backup; ada count c; ada sync; ada reset c; ada delete if; restore; ada sync; eu1 count c; ada again; ada sync; ada again; eu1 reset c";
  const counts = await runSteps(1, () => steps.split("; ").map(stepOf));
  expect([counts.get("edits taken"), counts.get("refused: changed")]).toEqual([4, undefined]);
});

it("a lost reset that is sent again may leave a 0, although a device had reset its counter later", async () => {
  const lost =
    "ada count c; bob count c; bob reset c; backup; bob count c; ada sync; ada delete; eu1 count c; ada sync; bob sync; ada sync; ada reset c; ada sync";
  const after =
    "ada sync; bob sync; bob count c; bob reset c if; bob sync; ada sync; ada again; bob again; ada sync; ada again; ada sync; bob sync";
  const counts = await runSteps(1, () => `${lost}; restore; ${after}`.split("; ").map(stepOf));
  expect(counts.get(UNJUDGED)).toBe(1);
});
