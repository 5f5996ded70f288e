import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { PUBLISHED } from "./catalog.ts";
import { commitOfCheckout, hasCodeOf, ROOT } from "./checkout.ts";
import { machineLine, type Report, TOO_FEW_SAMPLES } from "./machine.ts";
import { nth, progress, UsageError } from "./plan.ts";
import { publishReports, readReport } from "./publish.ts";

// `figures [NAME…]` runs the benchmarks that have a table in the manual, one after another. It saves and publishes each
// report when its benchmark ends, so an interrupted run keeps what it has measured.

const MAIN = fileURLToPath(new URL("main.js", import.meta.url));
const REPORTS = "dist/figures";
/** Several times what the longest benchmark needs. */
const TIMEOUT_MINUTES = 15;

interface Options {
  readonly names: readonly string[];
  readonly resume: boolean;
  readonly quick: boolean;
  /** The folder with the manual and the reports. Left out: this checkout. */
  readonly root: string | undefined;
}

/** Returns whether all benchmarks succeeded. `measure` runs one benchmark, and rejects if it fails. */
export async function measureFigures(args: string[], measure: typeof runApart = runApart): Promise<boolean> {
  const { names, resume, quick, root } = parse(args);
  const dir = join(root ?? ROOT, REPORTS);
  const fileOf = (name: string): string => join(dir, `${name}.json`);
  mkdirSync(dir, { recursive: true });
  const saved = (resume ? PUBLISHED : [])
    .map(fileOf)
    .filter((file) => existsSync(file))
    .map(readReport);
  const kept = saved.filter((report) => isCurrent(report) && (quick || !report.warning));
  // A commit that changes only the manual doesn't make this another measurement.
  const commit = kept[0]?.commit ?? commitOfCheckout();
  const failed: string[] = [];
  for (const [i, name] of names.entries()) {
    const startedMs = performance.now();
    try {
      let report = kept.find(({ bench }) => bench === name);
      const verb = report ? "kept" : "measured";
      if (!report) {
        progress(`${nth("benchmark", i, names.length)}: ${name}`);
        report = { ...(await measure(name, quick)), ...(hasCodeOf(commit) && { commit }) };
        writeFileSync(fileOf(name), JSON.stringify(report));
      }
      publishReports([report], root);
      console.log(
        `${name}: ${verb}, commit ${report.commit}, ${Math.round((performance.now() - startedMs) / 1_000)} s`,
      );
    } catch (error) {
      failed.push(name);
      console.log(`${name}: FAILED: ${(error as Error).message}`);
    }
  }
  console.log(`${names.length - failed.length} of ${names.length} are published. The reports are in ${dir}.`);
  if (failed.length > 0) console.log(`Failed: ${failed.join(", ")}. Add --resume to run only these again.`);
  return failed.length === 0;
}

function isCurrent({ commit = "", machine }: Report): boolean {
  return machine === machineLine() && (commit === commitOfCheckout() || hasCodeOf(commit));
}

/** Runs a benchmark in a process group of its own, so that a crash leaves no server that would slow down the next one. */
async function runApart(name: string, quick: boolean): Promise<Report> {
  const args = [...process.execArgv, MAIN, name, "--json", ...(quick ? ["--quick"] : [])];
  const child = spawn(process.execPath, args, { detached: true, stdio: ["ignore", "pipe", "inherit"] });
  const killGroup = (): void => {
    try {
      if (child.pid) process.kill(-child.pid, "SIGKILL");
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
  };
  // The group doesn't get the terminal's signals.
  const signals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
  const interrupt = (signal: NodeJS.Signals): void => {
    killGroup();
    process.kill(process.pid, signal);
  };
  for (const signal of signals) process.once(signal, interrupt);
  const output = text(child.stdout);
  const timeout = AbortSignal.timeout(60_000 * TIMEOUT_MINUTES);
  try {
    const [code, signal] = await once(child, "exit", { signal: timeout });
    if (code !== 0) throw new Error(`it ended with ${signal ?? `exit code ${code}`}`);
  } catch (error) {
    throw timeout.aborted ? new Error(`it didn't end within ${TIMEOUT_MINUTES} minutes`) : error;
  } finally {
    killGroup();
    for (const signal of signals) process.off(signal, interrupt);
  }
  return JSON.parse(await output);
}

function parse(args: string[]): Options {
  const options = { resume: { type: "boolean" }, quick: { type: "boolean" }, root: { type: "string" } } as const;
  try {
    const { values, positionals } = parseArgs({ args, options, allowPositionals: true });
    const { resume = false, quick = false, root } = values;
    const unknown = positionals.find((name) => !PUBLISHED.some((known) => known === name));
    if (unknown !== undefined) throw new Error(`'${unknown}' has no table in the manual`);
    if (quick && root === undefined) throw new Error(`This manual needs full runs (${TOO_FEW_SAMPLES})`);
    return { names: positionals.length > 0 ? positionals : PUBLISHED, resume, quick, root };
  } catch (error) {
    const [cause] = (error as Error).message.split(/\.\s/);
    throw new UsageError(
      `${cause}: figures takes --resume, --root DIRECTORY, --quick with --root, and any of ${PUBLISHED.join(", ")}`,
    );
  }
}
