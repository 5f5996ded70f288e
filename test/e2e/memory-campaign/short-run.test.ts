// A short run of the memory campaign. Its datasets and crowds are smaller than those of `npm run memory`, but its values are not.

import { describe, expect, it } from "vitest";
import { IS_FULL_RUN } from "../../seed.ts";
import { type CampaignOptions, runCampaign } from "./campaign.ts";
import { loadsOf } from "./plan.ts";
import { MIB } from "./values.ts";

const SHORT = { durationMs: Number.POSITIVE_INFINITY, firstRound: 1, roundMs: 2_000, mayUseCgroups: true };
const ONLY_AT_512 = loadsOf(512).filter((name) => !loadsOf(256).includes(name));

const IN_GATE = ["records", "feeds", "files", "pubsub", "kills", "expiry"];

/** These seeds draw each of the loads within their rounds, with many clients and large values. The gate has only the first run. */
const RUNS = [
  { profile: 256, seed: 143_544, rounds: 1, loads: IN_GATE, clientsMax: 200, datasetBytes: 8 * MIB },
  { profile: 256, seed: 5106, rounds: 3, loads: loadsOf(256), clientsMax: 200, datasetBytes: 8 * MIB },
  { profile: 512, seed: 967, rounds: 1, loads: ONLY_AT_512, clientsMax: 100, datasetBytes: 8 * MIB },
] satisfies Partial<CampaignOptions>[];

describe.runIf(process.platform === "linux")("the memory campaign (skipped unless on Linux)", () => {
  it.for(IS_FULL_RUN ? RUNS : RUNS.slice(0, 1))(
    "three nodes with $profile MiB survive seed $seed",
    { timeout: 600_000 },
    async (run, context) => {
      const progress: string[] = [];
      const print = (line: string): void => void progress.push(line);
      const running = runCampaign({ ...SHORT, ...run, print, interrupted: context.signal });
      // After a timeout, the campaign must still remove its nodes and cgroups.
      context.onTestFinished(async () => void (await running));
      const { failures, report, successes } = await running;

      const story = [...progress, report].join("\n");
      expect(failures, story).toEqual([]);
      const neverServed = run.loads.filter((name) => !successes.get(name));
      expect(neverServed, story).toEqual([]);
      console.log(report);
    },
  );
});
