import { describe, expect, it } from "vitest";
import { LEVEL_KNOWN } from "../../src/kernel/features.ts";
import { AIMED_FAULTS, isAimed } from "./aimed-faults.ts";
import { campaign } from "./campaign.ts";
import { MIX_NAMES, MIXES, type MixName } from "./mixes.ts";
import { drawPlan, type PlanOptions } from "./plan.ts";
import { commandOf, pin } from "./shrink.ts";
import { simulate } from "./simulate.ts";
import type { TraceEvent } from "./trace.ts";

// A mix whose faults never happen finds nothing. These tests show that they happen.

const TIMEOUT_MS = 300_000;
const SEEDS = Array.from({ length: 290 }, (_, i) => i + 1);

/** The faults, requests and changes of the network in a run, which must pass. */
async function eventsOf(options: PlanOptions): Promise<TraceEvent[]> {
  const events: TraceEvent[] = [];
  const result = await simulate({ ...options, small: true }, (event) => {
    if (["fault", "request", "network"].includes(event.kind)) events.push(event);
  });
  if (!result.ok) throw new Error(result.report());
  return events;
}

describe("the plan of a mix", () => {
  it("is the plan of its options, and explicit options override them", () => {
    const plan = drawPlan({ seed: 5, small: true, mix: "lost-disks", nodes: 4 });
    expect(plan).toEqual({
      ...drawPlan({ ...MIXES["lost-disks"], seed: 5, small: true, nodes: 4 }),
      mix: "lost-disks",
    });
    expect(plan.nodes).toHaveLength(4);
  });

  it.each(MIX_NAMES)("%s stays the same when shrinking names what the seed drew", (mix) => {
    for (const seed of SEEDS.slice(0, 30)) {
      const options = { seed, small: true, mix };
      const plan = drawPlan(options);
      expect(drawPlan(pin(options, plan))).toEqual(plan);
    }
  });

  it("is named in the command that replays a run", () => {
    const command = commandOf({ seed: 5, small: true, mix: "upgrades" });
    expect(command).toBe("npm run -s sim -- --seed 5 --mix upgrades --small");
  });

  it("is refused if there is no such mix", async () => {
    const lines: string[] = [];
    expect(await campaign(["--seed", "1", "--mix", "salad"], (line) => lines.push(line))).toBe(2);
    expect(lines[0]).toContain("--mix salad: no such mix; there are lost-disks,");
  });

  it("is drawn by some ordinary seeds, unless an option shapes their plan", () => {
    const plans = SEEDS.map((seed) => drawPlan({ seed, small: true }));
    expect([
      plans.filter(({ promises }) => promises.includes("followers")).length,
      plans.filter(({ faults }) => faults.has("absent-holder")).length,
      plans.filter(({ faults }) => faults.has("upgrade")).length,
    ]).toEqual([10, 10, 10]);
    expect(SEEDS.filter((seed) => drawPlan({ seed, small: true, homes: false }).mix)).toEqual([]);
  });
});

describe("aimed faults", () => {
  const aimsOf = (mix: MixName): string[] => (MIXES[mix].faults ?? []).filter(isAimed);

  it("are each in a mix", () => {
    expect(MIX_NAMES.flatMap(aimsOf).sort()).toEqual([...AIMED_FAULTS].sort());
  });

  // Odd seeds install a snapshot in several steps.
  it.each(MIX_NAMES.filter((mix) => aimsOf(mix).length > 0))(
    "of %s each hit three times in the first odd seeds",
    { timeout: TIMEOUT_MS },
    async (mix) => {
      const hits: string[] = [];
      const tooRare = (): string[] => aimsOf(mix).filter((aim) => hits.filter((hit) => hit === aim).length < 3);
      for (let seed = 1; seed < 16 && tooRare().length > 0; seed += 2)
        for (const { kind, detail } of await eventsOf({ seed, mix }))
          if (kind === "fault") hits.push(detail.split(" ")[0] ?? "");
      expect(tooRare()).toEqual([]);
    },
  );
});

it("an upgrade restarts each node of a cluster at the previous level, and is finalized under load", async () => {
  const calm = { faults: ["upgrade"], promises: [], nodes: 3, homes: false } as const;
  const events = await eventsOf({ seed: 1, mix: "upgrades", ...calm });
  const steps = events.filter(({ kind }) => kind === "fault");
  const restart = `upgrade from level ${LEVEL_KNOWN - 1}`;
  expect(steps.map(({ detail }) => detail)).toEqual([restart, restart, restart, "upgrade finalized"]);
  expect(new Set(steps.slice(0, 3).map(({ node }) => node)).size).toBe(3);
  const finalizedMs = steps.at(-1)?.ms ?? 0;
  const writes = events.filter(
    ({ kind, detail }) => kind === "request" && /^(PUT|POST) \S*\/v1\/(kv|ops)\//.test(detail),
  );
  expect(writes.filter(({ ms }) => ms < finalizedMs).length).toBeGreaterThan(5);
  expect(writes.filter(({ ms }) => ms > finalizedMs).length).toBeGreaterThan(5);
});

it("the mix of absent holders replaces a holder while another one is unreachable", async () => {
  const events = await eventsOf({ seed: 1, mix: "absent-holders", faults: ["absent-holder"], promises: [] });
  const first = events.findIndex(({ kind }) => kind === "fault");
  const replacement = events.findIndex(({ detail }) => /"step":"come".*"instead":"/.test(detail));
  expect(replacement).toBeGreaterThan(first);
  expect(events.slice(first, replacement).filter(({ detail }) => detail.startsWith("cut "))).toHaveLength(3);
});
