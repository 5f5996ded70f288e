// The campaigns of `npm run hunt`, and their shares of its CPU time. The mixes get one half, and all others the other half.

import { liveWithRedis } from "../api/redis/life.ts";
import { liveInHomes } from "../api/s3/home-life.ts";
import { liveWithObjects } from "../api/s3/life.ts";
import { RandomLife } from "../cluster/control-plane/random-life.ts";
import { simulate as simulateRaft } from "../core/raft/cluster.ts";
import { liveWithUniqueKeys } from "../db/unique/life.ts";
import { fuzz } from "../fuzz/run.ts";
import type { Target } from "../fuzz/target.ts";
import { captured, TARGETS } from "../fuzz/targets.ts";
import { runSchedule as runDevices, UNFOCUSED_MAX } from "../sim/five-rules/random-schedule.ts";
import { runSchedule as runFolds } from "../sim/folds/schedule.ts";
import { MIX_NAMES } from "../sim/mixes.ts";
import type { PlanOptions } from "../sim/plan.ts";
import { simulate } from "../sim/simulate.ts";
import type { Campaign, Failure, Outcome } from "./campaign.ts";
import { memoryCampaigns } from "./memory.ts";
import { testFileCampaigns } from "./test-files.ts";

/** For a target that doesn't name its own number. */
const FUZZER_INPUTS = 2_500;

export function campaignsIn(root: string): Campaign[] {
  const others = [
    simulator("sim:small", 22, "--small ", { small: true }),
    simulator("sim:long", 6, "", {}),
    { name: "sim:raft", weight: 2, command: (seed) => `npm run -s sim:raft -- --seeds ${seed}`, run: runRaft },
    devices("sim:devices", (seed) => seed % UNFOCUSED_MAX),
    devices("sim:devices:focused", (seed) => UNFOCUSED_MAX + seed),
    ...[[], ["homes"], ["files"], ["homes", "files"]].map(objects),
    throwing("sim:folds", 2, (seed) => `npm run -s sim:folds -- ${seed} 1`, runFolds),
    throwing("sim:redis", 3, (seed) => `npm run -s sim:redis -- ${seed}`, liveWithRedis),
    throwing("sim:unique", 3, (seed) => `npm run -s sim:unique -- ${seed}`, liveWithUniqueKeys),
    {
      name: "control-plane",
      weight: 7,
      command: (seed) => `npm run -s hunt -- --only control-plane --seed ${seed}`,
      run: runControlPlane,
    },
    { name: "fuzz", weight: 5, command: fuzzerCommand, run: runFuzzer },
    ...memoryCampaigns(root),
    ...testFileCampaigns(root),
  ] satisfies Campaign[];
  const weightOfMix = others.reduce((sum, { weight }) => sum + weight, 0) / MIX_NAMES.length;
  const mixes = MIX_NAMES.map((mix) =>
    simulator(`mix:${mix}`, weightOfMix, `--small --mix ${mix} `, { small: true, mix }),
  );
  return [...mixes, ...others];
}

function simulator(name: string, weight: number, flags: string, options: Omit<PlanOptions, "seed">): Campaign {
  return {
    name,
    weight,
    command: (seed) => `npm run -s sim -- ${flags}--seed ${seed}`,
    async run(seed) {
      const { ok, violations, excuses } = await simulate({ ...options, seed });
      const message = violations.map(({ invariant, text }) => `${invariant}: ${text}`).join("\n");
      return { failures: ok ? [] : [{ message }], excuses };
    },
  };
}

/** A campaign whose seeds fail by throwing. */
function throwing(
  name: string,
  weight: number,
  command: Campaign["command"],
  check: (seed: number) => Promise<unknown>,
): Campaign {
  return { name, weight, command, run: (seed) => check(seed).then(() => ({ failures: [] })) };
}

function devices(name: string, scheduleOf: (seed: number) => number): Campaign {
  const command = (seed: number): string => `npm run -s sim:devices -- ${scheduleOf(seed)} 1`;
  return throwing(name, 4, command, (seed) => runDevices(scheduleOf(seed)));
}

function objects(flags: readonly string[]): Campaign {
  const live = flags.includes("homes") ? liveInHomes : liveWithObjects;
  const command = (seed: number): string => [`npm run -s sim:objects -- ${seed}`, ...flags].join(" --");
  return throwing(["sim:objects", ...flags].join(":"), 1.5, command, (seed) => live(seed, flags.includes("files")));
}

async function runRaft(seed: number): Promise<Outcome> {
  const { ok, violation } = simulateRaft(seed);
  return { failures: ok ? [] : [{ message: `${violation?.invariant}: ${violation?.text}` }] };
}

/** With as many partitions as the tests have, so that a failing seed can join the test's regression seeds. */
async function runControlPlane(seed: number): Promise<Outcome> {
  process.env.SIM_PARTITION_BITS = "3";
  try {
    const life = new RandomLife(seed);
    const errors = await life.run().then(
      () => [],
      (error: unknown) => [String(error)],
    );
    const problems = [...life.broken, ...errors];
    return { failures: problems.length === 0 ? [] : [{ message: [...problems, ...life.story].join("\n") }] };
  } finally {
    delete process.env.SIM_PARTITION_BITS;
  }
}

/** Consecutive seeds go through all targets. */
function fuzzerRunOf(seed: number): { target: Target; inputs: number } {
  const target = TARGETS[seed % TARGETS.length] as Target;
  return { target, inputs: target.inputsInTest ?? FUZZER_INPUTS };
}

function fuzzerCommand(seed: number): string {
  const { target, inputs } = fuzzerRunOf(seed);
  return `npm run -s fuzz -- --target ${target.name} --inputs ${inputs} --seed ${seed}`;
}

async function runFuzzer(seed: number): Promise<Outcome> {
  const { target, inputs } = fuzzerRunOf(seed);
  const failures: Failure[] = [];
  // The fuzzer limits the CPU time of each input, which must not include collecting the garbage of other campaigns.
  globalThis.gc?.();
  await fuzz(target, {
    inputs,
    seed,
    seeds: captured(target),
    onFailure: ({ kind, message }) => failures.push({ message: `${target.name}: ${kind}: ${message}` }),
  });
  target.reset?.();
  return { failures: failures.slice(0, 1) };
}
