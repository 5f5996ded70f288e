// Campaigns that exist only as test files. Each seed runs a slice of the files in one Vitest process, with that seed as TEST_SEED.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join, relative } from "node:path";
import { cpuTimes } from "../cpu-times.ts";
import { readTree } from "../tidy/tree.ts";
import type { Campaign, Failure } from "./campaign.ts";
import { randomFiles } from "./random-files.ts";

const LEVELS = "test/sim/scenarios/levels.test.ts";
/** The CPU time of a slice: enough to make up for Vitest's start, and little enough for a hunt to end on time. */
const SLICE_SECONDS = 15;
/** The assumed cost of a file that test/cpu-times.tsv doesn't list yet. */
const UNKNOWN_SECONDS = 5;
/** What each file costs beyond its tests. */
const LOADING_SECONDS = 0.3;

export function testFileCampaigns(root: string): Campaign[] {
  const { seeded, laws } = randomFiles(readTree(root));
  const seconds = cpuTimes(root);
  const others = seeded.filter((file) => file !== LEVELS);
  return [
    campaignOf(root, { name: "levels", weight: 4, slices: [[LEVELS]], env: { SIM_LEVELS_SEEDS: "4" } }),
    campaignOf(root, { name: "laws", weight: 7, slices: slicesOf(laws, seconds) }),
    campaignOf(root, { name: "seeded-tests", weight: 28, slices: slicesOf(others, seconds), countsFiles: true }),
  ];
}

function slicesOf(files: readonly string[], cpuSeconds: ReadonlyMap<string, number>): string[][] {
  const slices: { files: string[]; seconds: number }[] = [];
  for (const file of files) {
    const seconds = LOADING_SECONDS + (cpuSeconds.get(file) ?? UNKNOWN_SECONDS);
    const slice = slices.find((one) => one.seconds + seconds <= SLICE_SECONDS);
    if (slice) Object.assign(slice, { files: [...slice.files, file], seconds: slice.seconds + seconds });
    else slices.push({ files: [file], seconds });
  }
  return slices.map((slice) => slice.files);
}

export interface TestFiles {
  readonly name: string;
  readonly weight: number;
  /** Consecutive seeds go through all slices. */
  readonly slices: readonly (readonly string[])[];
  readonly env?: Readonly<Record<string, string>>;
  /** Whether the summary has a row for each file. */
  readonly countsFiles?: boolean;
}

export function campaignOf(root: string, { name, weight, slices, env, countsFiles }: TestFiles): Campaign {
  const filesOf = (seed: number): readonly string[] => slices[seed % slices.length] ?? [];
  const envOf = (seed: number): Record<string, string> => ({ TEST_SEED: String(seed), ...env });
  const commandOf = (seed: number, files: readonly string[]): string =>
    [...Object.entries(envOf(seed)).map((pair) => pair.join("=")), "npx vitest run", ...files].join(" ");
  return {
    name,
    weight,
    command: (seed) => commandOf(seed, filesOf(seed)),
    async run(seed) {
      const files = filesOf(seed);
      const failures = (await runVitest(root, files, envOf(seed))).map((failure) =>
        failure.file === undefined ? failure : { ...failure, command: commandOf(seed, [failure.file]) },
      );
      return { failures, ...(countsFiles && { files }) };
    },
  };
}

/** What Vitest's JSON reporter writes about a file. */
interface FileResult {
  readonly name: string;
  readonly status: string;
  readonly message: string;
  readonly assertionResults: readonly { status: string; fullName: string; failureMessages: string[] | null }[];
}

/** Returns at most one failure for each file. A file that didn't run has failed. */
async function runVitest(root: string, files: readonly string[], env: Record<string, string>): Promise<Failure[]> {
  const report = join(root, `dist/hunt-${process.pid}.json`);
  const options = ["--maxWorkers=1", "--testTimeout=600000", "--no-cache", "--configLoader=runner"];
  const reporters = ["--reporter=dot", "--reporter=json", `--outputFile.json=${report}`];
  rmSync(report, { force: true });
  const child = spawn(process.execPath, ["node_modules/vitest/vitest.mjs", "run", ...files, ...options, ...reporters], {
    cwd: root,
    env: { ...process.env, ...env, TEST_BUILT: "1", NO_COLOR: "1" },
    stdio: ["ignore", "ignore", "pipe"],
  });
  let stderr = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    stderr = (stderr + text).slice(-4_000);
  });
  const [code, signal] = await once(child, "close");
  const ended = { message: `Vitest ended with ${signal ?? code}\n${stderr.trim()}` };
  if (!existsSync(report)) return [ended];
  const results: FileResult[] = JSON.parse(readFileSync(report, "utf8")).testResults;
  rmSync(report);
  const failures = files.flatMap((file) => {
    const own = results.filter(({ name }) => relative(root, name).replaceAll("\\", "/") === file);
    const failed = own.find(({ status }) => status === "failed");
    if (failed) return [{ file, message: messageOf(failed) }];
    return own.length === 0 ? [{ file, message: `the file did not run: ${ended.message}` }] : [];
  });
  // An error outside of all tests shows only in the exit code.
  return failures.length === 0 && code !== 0 ? [ended] : failures;
}

function messageOf({ message, assertionResults }: FileResult): string {
  const test = assertionResults.find(({ status }) => status === "failed");
  return test ? `${test.fullName}: ${test.failureMessages?.[0]}` : message;
}
