import { expect, it } from "vitest";
import { whyNoRoom } from "../../../src/cluster/placement/resharding/preflight.ts";
import { MOVES_MAX, PINS_AT_ONCE, PINS_MAX } from "../../../src/core/metadata/moves.ts";
import { present } from "../../../src/kernel/assert.ts";
import { GIB, specs, Table } from "../../cluster/placement/balancer/table.ts";
import type { Fields } from "./cluster.ts";

const HOLDERS = [["eu1"], ["eu2"]];
const withHome = (): Table => new Table(specs("eu", 2)).home("a", { eu: 1 }, 1);
const begun = (): Table => withHome().do("reshard", { home: "a", shards: 2, holders: HOLDERS });
const checkedBy = ({ state }: Table) => ({ members: ["eu1", "eu2"], tableVersion: state.sharding?.version ?? 0 });
const named = (prefix: string, length: number): string[] => Array.from({ length }, (_, i) => `${prefix}${i}`);

function lead(t: Table, step: Fields<"reshard-report">["step"], buckets: string[] = [], checked = checkedBy(t)): Table {
  return t.do("reshard-report", { since: t.state.sharding?.resharding?.since ?? 0, step, buckets, checked });
}

/** Returns the phases of all moves afterwards. */
function report(t: Table, step: Fields<"move-report">["step"], ...buckets: string[]): string {
  for (const bucket of buckets) {
    const { attempt, phaseSince } = present(t.state.moves.get(bucket), "it moves");
    t.do("move-report", { bucket, member: "eu1", attempt, phaseSince, step, checked: checkedBy(t) });
  }
  return [...t.state.moves.values()].map(({ phase }) => phase).join();
}

it("a group closes, opens and switches as one, and only with the holders that each move has checked", () => {
  const t = lead(begun(), "move", ["a0", "a1"]);
  report(t, "copy", "a0", "a1");
  expect([report(t, "close", "a0"), report(t, "close", "a1")]).toEqual(["copying,copying", "closing,closing"]);
  expect(() => lead(t, "move", ["a2"])).toThrow("closed");
  expect(report(t, "switch", "a0")).toBe("closing,closing");
  t.do("change-holders", { steps: [{ step: "come", shard: 2, node: "eu2", instead: null }] });
  expect(() => report(t, "switch", "a1")).toThrow("holders have changed");
  expect(report(t, "take", "a1")).toBe("copying,copying");
  report(t, "close", "a1", "a0");
  expect([report(t, "switch", "a1"), report(t, "switch", "a0")]).toEqual(["closing,closing", "clearing,clearing"]);
});

it("prefixes switch only by a survey of this closing, and a generation retires only without buckets", () => {
  const t = begun();
  expect(() => lead(t, "retire")).toThrow("still have buckets");
  expect(() => lead(t, "switch")).toThrow("may have been written");
  const earlier = checkedBy(lead(t, "close"));
  lead(lead(t, "reopen"), "close");
  expect(() => lead(t, "switch", [], earlier)).toThrow("have changed");
  lead(lead(t, "pin", ["a0"]), "switch");
  expect(() => lead(t, "retire")).toThrow("still have buckets");
});

it("operators' moves go to the new generation, and have places of their own", () => {
  const t = lead(begun(), "move", named("a", MOVES_MAX));
  for (const bucket of named("b", MOVES_MAX)) t.do("move-bucket", { bucket, to: "a" });
  t.settle();
  expect([t.state.moves.size, t.state.moves.get("b0")?.to]).toEqual([2 * MOVES_MAX, "a_1"]);
});

it("a resharded home is removed by its name", () => {
  const t = lead(lead(lead(begun(), "close"), "switch"), "retire");
  expect(t.do("set-home", { home: "a", settings: null, holders: [] }).state.homes.size).toBe(0);
});

it("a resharding needs room for its pins, and room on the disks", () => {
  const t = begun();
  for (const all = named("a".repeat(60), PINS_MAX); all.length > 0;) lead(t, "pin", all.splice(0, PINS_AT_ONCE));
  expect(() => lead(t, "pin", ["a"])).toThrow(`at most ${PINS_MAX}`);
  const withFree = (gib: number): string | null => {
    const one = withHome();
    one.disks.set("eu2", { totalBytes: 10 * GIB, otherBytes: (10 - gib) * GIB });
    return whyNoRoom(present(one.state.homes.get("a"), "it was made"), HOLDERS, one.facts.reports);
  };
  expect([withFree(2), withFree(1.5)]).toEqual([null, expect.stringContaining("eu2 needs 512 MiB more")]);
});
