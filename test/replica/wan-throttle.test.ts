import { expect, it } from "vitest";
import { type Urgency, WanThrottle } from "../../src/replica/sync/wan-throttle.ts";
import { SimKernel } from "../sim/env.ts";

/** Lets messages through a gate; in which order they left, and after how many seconds. */
async function passed(
  limit: () => number | null,
  messages: readonly { name: string; bytes: number; urgency: Urgency; atS?: number }[],
): Promise<[string, number][]> {
  const kernel = new SimKernel({ seed: 1 });
  const { env } = kernel.makeEnv({ name: "eu", region: "eu", host: "10.1.0.1" });
  const left: [string, number][] = [];
  await kernel.run(async () => {
    const beganMs = kernel.nowMs;
    const gate = new WanThrottle(env, limit);
    const all = messages.map(async ({ name, bytes, urgency, atS = 0 }) => {
      if (atS > 0) await kernel.sleep(1_000 * atS);
      await gate.pass(bytes, urgency);
      left.push([name, Math.round((kernel.nowMs - beganMs) / 1_000)]);
    });
    await Promise.all(all);
  });
  return left;
}

it("lets no more bytes through than the limit allows, pushes before copies, and a copy after 5 s at the latest", async () => {
  const pushes = Array.from({ length: 8 }, (_, i) => ({
    name: `push ${i + 1}`,
    bytes: 1_000,
    urgency: "push" as const,
  }));
  const copy = { name: "copy", bytes: 1_000, urgency: "copy" as const };
  expect(await passed(() => 1_000, [copy, copy, ...pushes])).toEqual([
    ["copy", 0], // nobody else was there yet
    ["push 1", 0], // what is left of the first second need not be enough for it
    ["push 2", 1],
    ["push 3", 2],
    ["push 4", 3],
    ["push 5", 4],
    ["copy", 5],
    ["push 6", 6],
    ["push 7", 7],
    ["push 8", 8],
  ]);
});

it("one very large answer delays the others by 5 s at most; without a limit nobody waits", async () => {
  const messages = [
    { name: "large", bytes: 1e9, urgency: "copy" },
    { name: "push", bytes: 10, urgency: "push" },
  ] as const;
  expect(await passed(() => 1_000, messages)).toEqual([
    ["large", 0],
    ["push", 5],
  ]);
  expect(await passed(() => null, messages)).toEqual([
    ["large", 0],
    ["push", 0],
  ]);
});
