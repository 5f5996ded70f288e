import { describe, expect, it } from "vitest";
import { IS_FULL_RUN, SEED } from "../seed.ts";
import type { Fault } from "./partition-search.ts";
import { ALL_BUT_TRACELESS, search } from "./partition-search.ts";

// The rules for one partition (docs/internals/data.md, Data), under every fault. ENV_SCHEDULES=20000 for the long run.
const SCHEDULES = Number(process.env.ENV_SCHEDULES ?? (IS_FULL_RUN ? 4000 : 2000));

const COMBINATIONS: readonly (readonly [share: number, ...faults: Fault[]])[] = [
  [0.5, ...ALL_BUT_TRACELESS],
  [0.05],
  [0.1, "loss", "cuts"],
  [0.05, "traceless"],
  [0.1, "traceless", "restart", "retention", "loss", "cuts"],
  [0.1, "traceless", "restore", "damage", "retention"],
  [0.1, "members", "guests", "reads"],
];

describe(`a partition in a world of faults (seed ${SEED})`, { timeout: 3_600_000 }, () => {
  it.each(COMBINATIONS.map(([share, ...faults]) => ({ share, faults, name: faults.join(" ") || "no faults" })))(
    "converges, loses no acknowledged write and resurrects nothing: $name",
    ({ share, faults }) => {
      const found = search({ faults, schedules: Math.ceil(SCHEDULES * share), seed: SEED });
      expect(found?.report ?? "nothing").toBe("nothing");
    },
  );
});
