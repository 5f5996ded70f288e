import { extname, relative, resolve } from "node:path";
import { Worker } from "node:worker_threads";
import { formatDuration } from "../../runtime/config/units.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { textIfThere } from "../framework/text-file.ts";
import { printNotes } from "../output/output.ts";
import { MODULE_EXTENSIONS } from "./find-file.ts";
import { ConfigurationError, type Mistake, mistakeText, type Path } from "./mistakes.ts";
import type { ModuleResult } from "./module.worker.ts";

// Reads a configuration file of any format, and adds the file and the line to the mistakes in it.

export interface ConfigurationFile {
  readonly name: string;
  /** Not checked yet. */
  readonly configuration: unknown;
  /** Undefined if the file is a program, or doesn't have this path. */
  lineOf(path: Path): number | undefined;
}

export interface ReadOptions {
  /** Gets the absolute paths of the local files that a program has loaded, also if the program fails. */
  readonly onImports?: (files: readonly string[]) => void;
  /** Ends a program that is still running. */
  readonly signal?: AbortSignal;
  readonly timeoutMs?: number;
}

/** A program that hangs must not keep `starling dev` from becoming ready, or from applying the corrected file. */
const TIMEOUT_MS = 60_000;

/** Rejects with a CliError that names the file. */
export async function readFile(name: string, options: ReadOptions = {}): Promise<ConfigurationFile> {
  const text = textIfThere(name);
  if (text === null) throw new CliError(EXIT.usage, `there is no file ${name}`);
  if (!MODULE_EXTENSIONS.includes(extname(name)))
    return { name, ...(await import("./yaml-text.ts")).parseText(name, text) };
  const { files, json, failure } = await runModule(resolve(name), options);
  options.onImports?.(files);
  if (json !== undefined) return { name, configuration: JSON.parse(json), lineOf: () => undefined };
  const { file = name, line, message = "" } = failure ?? {};
  const [first = "", ...others] = message.trim().split(/\s*\n\s*/);
  throw new CliError(EXIT.usage, [
    `${whereText(line === undefined ? name : relative(".", file), line)}: ${first}`,
    ...others,
  ]);
}

/** A thread has modules of its own, so each run sees the current files, and leaves no timer or memory behind. */
async function runModule(file: string, { signal, timeoutMs = TIMEOUT_MS }: ReadOptions): Promise<ModuleResult> {
  const url = new URL(`./module.worker${extname(import.meta.url)}`, import.meta.url);
  const worker = new Worker(url, { workerData: file, stdout: true });
  // The command's own output may be JSON for another program.
  worker.stdout.on("data", (bytes: Buffer) => printNotes(bytes.toString().trimEnd().split("\n")));
  const stop = (): void => void worker.terminate();
  signal?.addEventListener("abort", stop);
  if (signal?.aborted) stop();
  let timer: NodeJS.Timeout | undefined;
  try {
    return await new Promise<ModuleResult>((done) => {
      const fail = (message: string): void => done({ files: [], failure: { message } });
      timer = setTimeout(
        fail,
        timeoutMs,
        `the program has exported no configuration within ${formatDuration(timeoutMs)}`,
      );
      worker.once("message", done);
      worker.on("error", (error) => fail(String(error)));
      worker.once("exit", () => fail("the program has ended before it exported a configuration"));
    });
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", stop);
    stop();
  }
}

function whereText(name: string, line: number | undefined): string {
  return line === undefined ? name : `${name}, line ${line}`;
}

export function textInFile(file: ConfigurationFile, mistake: Mistake): string {
  return `${whereText(file.name, file.lineOf(mistake.path))}: ${mistakeText(mistake)}`;
}

/** Runs `work`, and adds the file and the lines to the mistakes that it finds. */
export async function inFile<T>(file: ConfigurationFile, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof ConfigurationError)) throw error;
    throw new CliError(error.exitCode, [
      ...error.mistakes.map((mistake) => textInFile(file, mistake)),
      "nothing was changed",
    ]);
  }
}
