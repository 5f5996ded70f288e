import { afterAll, expect, it } from "vitest";
import { seedsFor } from "../../seed.ts";
import { judgeLimiter, type Outage, type Step } from "./limiter-history.ts";
import { type LimiterCounts, runLimiters } from "./limiters.ts";

// Seeds 173545 and 173932 fail. After a partition, a node receives an increment before the TTL that a third node has
// set, counts after that TTL's end, and the key stays (docs/protocols/redis.md). The checker allows only the case in
// which the partition itself falls between the increment and its TTL.
const campaign = process.env.LIMITER_SEEDS;
const results: LimiterCounts[] = [];

it.each(seedsFor("rate limiters", { gate: 5, all: 40, campaign }))(
  "each rate limiter's key expires, and no ended window counts again: seed %i",
  async (seed) => {
    const counts = await runLimiters(seed);
    expect(counts.windows).toBeGreaterThanOrEqual(counts.keys);
    results.push(counts);
  },
);

afterAll(() => {
  if (campaign === undefined) return;
  const sum = (name: keyof LimiterCounts): number => results.reduce((total, counts) => total + counts[name], 0);
  console.log(
    `${results.length} seeds passed, with ${sum("keys")} keys and ${sum("windows")} windows. ` +
      `An outage hid a TTL beyond its end for ${sum("missedTtls")} keys, of which ${sum("stayed")} stayed.`,
  );
});

it("the checker lets a key stay only if an outage fell between an increment and its TTL, and outlasted the window", () => {
  const timing = { windowMs: 1_000, slackMs: 10, delayMs: 100, recoveryMs: 100 };
  const steps: Step[] = [
    { node: "eu", atMs: 1_000, increment: 0, counted: [0] },
    { node: "eu", atMs: 1_010, setsTtl: true, counted: [0] },
    { node: "us", atMs: 3_000, increment: 1, counted: [0, 1] },
    { node: "eu", atMs: 9_000, counted: [1] },
  ].map((step) => ({ ...step, sentMs: step.atMs }));
  const judged = (outage: Outage) => judgeLimiter(steps, [outage], timing);
  const outage = { node: "us", fromMs: 1_050, untilMs: 5_000 };
  expect(judged(outage)).toEqual({ windows: 1, hasMissedTtl: true, violation: null });
  for (const change of [{ node: "ap" }, { fromMs: 900 }, { fromMs: 1_200 }, { untilMs: 1_500 }])
    expect(judged({ ...outage, ...change }).violation).toContain("counts increment 0, whose window has ended");
});
