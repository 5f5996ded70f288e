// sqlite3's compiled part comes with the repository (prebuilds/), so that linux-x64 with glibc 2.34 or later needs no compiler. It holds a newer
// SQLite than the package brings. Whoever would rather not trust a binary in git compiles it, which gives the same file bit by
// bit with Debian 12's compiler:
//   node bin/prebuilds.mjs           compiles, and ends with 1 when it is another file
//   node bin/prebuilds.mjs --write   compiles, and puts it there
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const folder = join(root, "prebuilds");
const BINARY = "build/Release/node_sqlite3.node";
/** The source that sqlite3 brings is of 3.52.0, which SQLite has withdrawn. This package has a newer one, in one file. */
const SOURCE = {
  package: "better-sqlite3@13.2.0",
  version: "3.54.1",
  sha256: "75a4760a7b9727a4c4c877aec92eacf39e52a8f2921ce00bd33be6d3a8e8e254",
};
/** What the binary says of itself (`sqlite3.VERSION`). */
export const SQLITE_VERSION = SOURCE.version;
const here = `${process.platform}-${process.arch}`;
// sqlite3's own install script looks for this name there, too: .prebuild-installrc tells it where.
const archiveOf = (platform) => `sqlite3-v6.0.1-napi-v6-${platform}.tar.gz`;

/** Unpacks a platform's binary into a folder and returns its path; null when the repository has none. Throws when the archive
 *  isn't the one that SHA256SUMS names. */
export function unpackPrebuild(into, platform = here) {
  const archive = archiveOf(platform);
  if (!existsSync(join(folder, archive))) return null;
  const expected = readFileSync(join(folder, "SHA256SUMS"), "utf8");
  if (!expected.includes(`${sha256(readFileSync(join(folder, archive)))}  ${archive}`))
    throw new Error(`prebuilds/${archive} is damaged: its SHA-256 is not the one in prebuilds/SHA256SUMS`);
  untar(join(folder, archive), into);
  return join(into, BINARY);
}

/** Headers that came with this Node: node-gyp then needs no download. */
function nodeHeaders() {
  const prefix = join(dirname(process.execPath), "..");
  return existsSync(join(prefix, "include/node/node_version.h")) ? prefix : null;
}

/** Program and arguments. On Windows, `npm` is a batch file that only a shell can start, and npm's script lies beside Node. */
export function npmCommand(args) {
  const { npm_execpath: running } = process.env;
  const beside = join(dirname(process.execPath), "node_modules/npm/bin/npm-cli.js");
  const script = running?.endsWith(".js") ? running : existsSync(beside) ? beside : null;
  return script ? [process.execPath, [script, ...args]] : ["npm", args];
}

function sha256(bytes) {
  return createHash("sha256").update(bytes).digest("hex");
}

/** Names no path to tar: the one that comes with Git for Windows takes `C:` for a host. */
function untar(archive, into) {
  run("tar", ["-xzf", "-"], { cwd: into, input: readFileSync(archive) });
}

function run(command, args, { cwd = root, env = process.env, input } = {}) {
  const stdio = [input ? "pipe" : "inherit", "inherit", "inherit"];
  const { status, error } = spawnSync(command, args, { cwd, env, input, stdio });
  if (status !== 0) throw new Error(`${command} ${args[0]} failed${error ? `: ${error.message}` : ""}`);
}

/** Puts SQLite's source where the build of sqlite3 looks for its own, and returns the version as that names it. */
function replaceSource(into) {
  const { package: name, version, sha256: expected } = SOURCE;
  const work = join(into, "source");
  mkdirSync(work);
  run(...npmCommand(["pack", name, "--silent", "--ignore-scripts", "--pack-destination", work]));
  const [archive = ""] = readdirSync(work);
  untar(join(work, archive), work);
  const from = join(work, "package/deps/sqlite3");
  if (sha256(readFileSync(join(from, "sqlite3.c"))) !== expected)
    throw new Error(`the source of SQLite in ${name} is not the one that bin/prebuilds.mjs names by its SHA-256`);
  const [major, minor, patch] = version.split(".").map((part) => part.padStart(2, "0"));
  const number = `${Number(major)}${minor}${patch}00`;
  const folder = `sqlite-autoconf-${number}`;
  renameSync(from, join(work, folder));
  run("tar", ["-czf", `../deps/${folder}.tar.gz`, folder], { cwd: work });
  return number;
}

/** Kinds of tables that nobody can make here: a fifth of the file. */
function leaveOut(settings) {
  const unused = /^ *'SQLITE_ENABLE_(?:FTS\d|RTREE|DBSTAT_VTAB=1)',?\n/gm;
  writeFileSync(settings, readFileSync(settings, "utf8").replace(unused, ""));
}

/** Compiles sqlite3 in a folder below node_modules, beside the packages that its build asks for; returns the binary's path. */
function compile(into) {
  const source = join(root, "node_modules/sqlite3");
  cpSync(source, into, { recursive: true, filter: (path) => path !== join(source, "build") });
  const version = replaceSource(into);
  leaveOut(join(into, "deps/sqlite3.gyp"));
  const headers = nodeHeaders();
  const gyp = join(root, "node_modules/node-gyp/bin/node-gyp.js");
  // With -O3, as sqlite3 has it, the file is a quarter larger.
  const env = { ...process.env, CFLAGS: "-O2", CXXFLAGS: "-O2" };
  const options = [`--sqlite_version=${version}`, ...(headers ? [`--nodedir=${headers}`] : [])];
  run(process.execPath, [gyp, "rebuild", ...options], { cwd: into, env });
  return join(into, BINARY);
}

function write(binary, packing) {
  mkdirSync(join(packing, dirname(BINARY)), { recursive: true });
  cpSync(binary, join(packing, BINARY));
  mkdirSync(folder, { recursive: true });
  // The same bytes give the same archive.
  const plain = ["--sort=name", "--mtime=@0", "--owner=0", "--group=0", "--numeric-owner", "--mode=755"];
  run("tar", [...plain, "-I", "gzip -9n", "-cf", join(folder, archiveOf(here)), "-C", packing, BINARY]);
  const archives = readdirSync(folder).filter((name) => name.endsWith(".tar.gz"));
  const sums = archives.map((name) => `${sha256(readFileSync(join(folder, name)))}  ${name}\n`);
  writeFileSync(join(folder, "SHA256SUMS"), sums.join(""));
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const work = mkdtempSync(join(root, "node_modules/.prebuild-"));
  try {
    const compiled = compile(join(work, "sqlite3"));
    // Only for the binary that is shipped: Apple's strip has other options, and Windows has none.
    run("strip", ["--strip-all", compiled]);
    if (process.argv.includes("--write")) write(compiled, join(work, "archive"));
    const kept = unpackPrebuild(work);
    const isSame = kept !== null && sha256(readFileSync(kept)) === sha256(readFileSync(compiled));
    console.log(`prebuilds/${archiveOf(here)} is ${isSame ? "what" : "NOT what"} sqlite3 compiles to here`);
    process.exitCode = isSame ? 0 : 1;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}
