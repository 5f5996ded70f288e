import { execFile, execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { bundleProgram, PROGRAM } from "./bundle-program.ts";

// Builds earlier releases from the git history, with today's bundler and packages.

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
/** Below the root, so that a release finds `node_modules` there. */
const CACHE = join(ROOT, "dist/earlier");
const SOURCES = ["package.json", "src", "crdt", "gossip", "assets"];

/** By name: stand-ins for packages that are no longer installed. Releases need these only for tables on a terminal, and to answer `/metrics`. */
const STAND_INS: Readonly<Record<string, string>> = {
  "cli-table3": "export default class Table {}\n",
  "prom-client": `export class Gauge { set() {} inc() {} reset() {} remove() {} }
export class Counter extends Gauge {}
export class Registry { contentType = "text/plain"; async metrics() { return ""; } }
`,
};

const run = promisify(execFile);

/** Why this release can't be built here; null if it can. */
export function whyNotBuildable(commit: string): string | null {
  if (existsSync(join(CACHE, commit, PROGRAM))) return null;
  const { status } = spawnSync("git", ["cat-file", "-e", `${commit}^{commit}`], { cwd: ROOT });
  return status === 0 ? null : `this checkout has no git history with the commit ${commit}`;
}

/** Builds the release, unless an earlier test has. @returns the path of its program */
export async function earlierRelease(commit: string): Promise<string> {
  const folder = join(CACHE, commit);
  const program = join(folder, PROGRAM);
  if (existsSync(program)) return program;
  mkdirSync(CACHE, { recursive: true });
  // Another test may build the same release meanwhile, and a build that was interrupted must not count.
  const draft = mkdtempSync(`${folder}-`);
  try {
    await build(commit, draft);
    if (!existsSync(program)) renameSync(draft, folder);
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
  return program;
}

/** The path of a source file of that release's client. Vitest reads it without a build. */
export function earlierClient(commit: string, file: string): string {
  const folder = join(CACHE, `${commit}-client`);
  mkdirSync(folder, { recursive: true });
  const input = execFileSync("git", ["archive", commit, "src/client", ":!src/client/tsconfig.json"], { cwd: ROOT });
  execFileSync("tar", ["x"], { cwd: folder, input });
  return join(folder, "src/client", file);
}

async function build(commit: string, folder: string): Promise<void> {
  const archive = join(folder, "sources.tar");
  const { stdout } = await run("git", ["ls-tree", "--name-only", commit, ...SOURCES], { cwd: ROOT });
  await run("git", ["archive", "--output", archive, commit, ...stdout.trim().split("\n")], { cwd: ROOT });
  await run("tar", ["xf", archive], { cwd: folder });
  rmSync(archive);
  for (const [name, text] of Object.entries(STAND_INS)) {
    const home = join(folder, "node_modules", name);
    mkdirSync(home, { recursive: true });
    writeFileSync(join(home, "package.json"), JSON.stringify({ name, type: "module", main: "index.js" }));
    writeFileSync(join(home, "index.js"), text);
  }
  await bundleProgram(folder, folder);
}
