// The memory campaign of test/e2e/memory-campaign. Each seed starts three real nodes.

import { fork } from "node:child_process";
import { once } from "node:events";
import type { Campaign, Outcome } from "./campaign.ts";

const PROGRAM = "test/e2e/memory-campaign/main.ts";
/** As in `npm run memory`. */
const BUNDLE = "dist/bundle/main.js";
/** A round takes about a minute. */
const ROUNDS = 2;

/** The campaign measures memory through /proc. */
export function memoryCampaigns(root: string): Campaign[] {
  return (process.platform === "linux" ? [256, 512] : []).map((profile) => {
    const argsOf = (seed: number): string => `--profile ${profile} --rounds ${ROUNDS} --seed ${seed}`;
    return {
      name: `memory:${profile}`,
      weight: 6,
      command: (seed) => `npm run -s memory -- ${argsOf(seed)}`,
      run: (seed) => runProgram(root, argsOf(seed).split(" ")),
    };
  });
}

async function runProgram(root: string, args: readonly string[]): Promise<Outcome> {
  // The hunt kills a worker's process group. Outside that group, the program sees its channel close, and removes its cgroups.
  const child = fork(PROGRAM, args, {
    cwd: root,
    env: { ...process.env, E2E_MAIN: BUNDLE },
    execArgv: [],
    detached: true,
    stdio: ["ignore", "ignore", "pipe", "ipc"],
  });
  const [report = [], [code, signal]] = await Promise.all([
    child.stderr?.setEncoding("utf8").toArray(),
    once(child, "close"),
  ]);
  return { failures: code === 0 ? [] : [{ message: report.join("").trim() || `it ended with ${signal ?? code}` }] };
}
