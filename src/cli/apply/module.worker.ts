import { existsSync } from "node:fs";
import { Session } from "node:inspector";
import { isAbsolute, normalize, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { parentPort, workerData } from "node:worker_threads";
import { createJiti } from "jiti/static";
import { plainData } from "./json-values.ts";

// The thread that runs a configuration file in TypeScript or JavaScript, and reports its default export.

export interface ModuleResult {
  /** The application's files that were loaded, without those of packages. */
  readonly files: readonly string[];
  /** The configuration. */
  readonly json?: string;
  readonly failure?: { readonly message: string; readonly file?: string; readonly line?: number };
}

const entry: string = workerData;
// Without `fsCache`, nothing is written into the project, or into a temporary folder that other users can write to.
const jiti = createJiti(entry, {
  fsCache: false,
  moduleCache: true,
  interopDefault: true,
  tsconfigPaths: true,
  jsx: true,
});

/** Returns a function that lists the local files which were loaded since this call. jiti knows only the files that it has compiled, and
 *  leaves plain ES modules to Node.js. The engine reports both kinds, through a session that opens no port. */
function trackFiles(): () => string[] {
  const scripts = new Set<string>();
  const session = new Session();
  session.connect();
  session.on("Debugger.scriptParsed", ({ params }) => scripts.add(params.url));
  session.on("Debugger.scriptFailedToParse", ({ params }) => scripts.add(params.url));
  session.post("Debugger.enable");
  session.post("Debugger.setSkipAllPauses", { skip: true });
  const loaded = (): string[] => [...scripts, ...Object.keys(jiti.cache)].map(pathOf);
  const own = new Set(loaded());
  const isLocal = (file: string): boolean =>
    isAbsolute(file) && !own.has(file) && !file.includes(`${sep}node_modules${sep}`);
  return () => [...new Set(loaded())].filter((file) => isLocal(file) && existsSync(file));
}

function pathOf(script: string): string {
  return script.startsWith("file:") ? fileURLToPath(script) : normalize(script);
}

async function loadConfiguration(): Promise<unknown> {
  const exports = await jiti.import<Record<string, unknown>>(entry);
  if (!Object.keys(exports).includes("default"))
    throw new Error("the file has no default export: write export default defineApp({ … })");
  const { default: exported } = exports;
  const isApp = typeof Object(exported).configuration === "function";
  return plainData(isApp ? Object(exported).configuration() : exported);
}

/** Finds the application's line that has failed. The compiler keeps each statement on its line. */
function failureOf(error: unknown, files: readonly string[]): NonNullable<ModuleResult["failure"]> {
  if (!(error instanceof Error)) return { message: String(error) };
  const message = error.message.replace(/\nRequire stack:.*/s, "");
  // These name their place in the declaration, which says more than the line of `defineApp`.
  if (error.name === "DeclarationError" || error.name === "CliError") return { message };
  for (const [, script = "", line] of (error.stack ?? "").matchAll(
    /^\s*(?:at (?:async )?(?:.*? \()?)?(.+?):(\d+):\d+\)?$/gm,
  ))
    if (files.includes(pathOf(script)))
      return { message: message.replace(/\s*\n.*:\d+:\d+$/, ""), file: pathOf(script), line: Number(line) };
  return { message };
}

const loadedFiles = trackFiles();
const result: ModuleResult = await loadConfiguration().then(
  (configuration) => ({ files: loadedFiles(), json: JSON.stringify(configuration) }),
  (error: unknown) => ({ files: loadedFiles(), failure: failureOf(error, loadedFiles()) }),
);
parentPort?.postMessage(result);
