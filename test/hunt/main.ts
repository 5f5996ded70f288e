// npm run hunt -- --minutes N

import { rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { isolateFromAws } from "../without-aws.ts";
import { campaignsIn } from "./campaigns.ts";
import { type Finding, hunt } from "./hunt.ts";
import { addFailure, commitOf, openList } from "./open-failures.ts";
import { type Options, parseOptions, USAGE } from "./options.ts";
import { snapshotOf } from "./snapshot.ts";
import { summaryOf } from "./summary.ts";

/** The slowest seeds, those of the memory campaign, take a few minutes on an idle machine. */
const SEED_TIMEOUT_MS = 900_000;

/** The environment of the workers: without the variables that would make a seed differ from its printed command. */
function workerEnv(): NodeJS.ProcessEnv {
  const isKept = ([name]: [string, unknown]): boolean =>
    !/^(?:TEST_|SIM_|CI_LEFT_OUT$|HTTP_SHARDS$)|_SEEDS$/.test(name);
  const env = Object.fromEntries(Object.entries(process.env).filter(isKept));
  isolateFromAws(env);
  return { ...env, STARLING_CONFORMANCE: resolve(env.STARLING_CONFORMANCE ?? "../shared/conformance") };
}

async function run({ list, ...options }: Options): Promise<number> {
  const interrupted = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => interrupted.abort());
  const commit = commitOf(".");
  const copy = snapshotOf(process.cwd());
  const onFinding = (finding: Finding): void => {
    const message = finding.message.replaceAll(`${pathToFileURL(copy).href}/`, "").replaceAll(`${copy}/`, "");
    if (list !== null) addFailure(list, commit, { ...finding, message });
    const lines = message.split("\n").slice(0, list === null ? undefined : 12);
    console.log([`FAILED ${finding.campaign}: ${finding.command}`, ...lines].join("\n    "));
  };
  console.log(`hunt: commit ${commit}, seeds from ${options.firstSeed}, workers: ${options.workers}`);
  const worker = {
    program: join(copy, "dist/test/hunt/worker.child.js"),
    campaigns: pathToFileURL(join(copy, "dist/test/hunt/campaigns.js")).href,
    cwd: copy,
    env: workerEnv(),
    timeoutMs: SEED_TIMEOUT_MS,
  };
  try {
    const progress = await hunt({ ...options, worker, signal: interrupted.signal, onFinding });
    const hasFailed = progress.some(({ counts }) => counts.failed > 0);
    if (interrupted.signal.aborted) console.log("hunt: interrupted");
    if (hasFailed && list !== null) console.log(`hunt: the failures are in ${list}`);
    console.log(summaryOf(progress).join("\n"));
    return hasFailed ? 1 : 0;
  } finally {
    rmSync(copy, { recursive: true, force: true, maxRetries: 3 });
  }
}

async function main(args: readonly string[]): Promise<number> {
  if (args.includes("--help")) {
    console.log(USAGE);
    return 0;
  }
  const campaigns = campaignsIn(process.cwd());
  let options: Options;
  try {
    options = parseOptions(args, campaigns);
    if (options.list !== null) openList(options.list);
  } catch (error) {
    console.error(`hunt: ${(error as Error).message}\n${USAGE}`);
    return 2;
  }
  return run(options);
}

process.exitCode = await main(process.argv.slice(2));
