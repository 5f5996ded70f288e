import { execFile } from "node:child_process";
import { existsSync, lstatSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { isDeepStrictEqual, promisify } from "node:util";
import { IS_PACKAGE_BUILD, PACKAGE_ROOT } from "../../package.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { inTemporaryDirectory } from "../framework/temporary.ts";

// Writes the files of template/, and a tarball of this package. The package isn't on npm, and the place from which it was
// installed may be gone tomorrow, so the project keeps its own copy.

const TEMPLATE = join(PACKAGE_ROOT, "template");
/** The template's package.json names this file. */
const TARBALL = join("vendor", "starlingdb.tgz");

/** Returns the paths that it has written, relative to the folder. If a file is in the way, it writes nothing. */
export async function writeProject(folder: string, onProgress: (line: string) => void): Promise<string[]> {
  if (folder === "") throw new CliError(EXIT.usage, "the folder's name is empty: use . for the current folder");
  const files = readTemplate();
  const replaced = hasOnlyInstalledStarling(folder) ? "package.json" : undefined;
  const paths = [...files.keys(), TARBALL].filter((path) => path !== replaced);
  const obstacles = new Set(paths.flatMap((path) => obstacleTo(resolve(folder, path)) ?? []));
  if (obstacles.size > 0)
    throw new CliError(EXIT.failed, [
      "nothing was written, because these files exist. Move them away, or name a new folder:",
      ...[...obstacles].map((path) => `  ${path}`),
    ]);
  if (!IS_PACKAGE_BUILD) onProgress("building the package from this checkout …");
  files.set(TARBALL, await packThisPackage());
  for (const [path, bytes] of files) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), bytes, { flag: path === replaced ? "w" : "wx" });
  }
  return [...files.keys()];
}

function readTemplate(): Map<string, Buffer> {
  const paths = readdirSync(TEMPLATE, { recursive: true, encoding: "utf8" }).sort();
  return new Map(
    paths
      .filter((path) => statSync(join(TEMPLATE, path)).isFile())
      // npm packs no file with the name .gitignore.
      .map((path) => [path === "gitignore" ? ".gitignore" : path, readFileSync(join(TEMPLATE, path))]),
  );
}

/** `npm install starlingdb` in an empty folder writes such a package.json. The template's says the same, and more. */
function hasOnlyInstalledStarling(folder: string): boolean {
  try {
    const manifest = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
    const list = "devDependencies" in manifest ? "devDependencies" : "dependencies";
    return isDeepStrictEqual(manifest, { [list]: { starlingdb: manifest[list].starlingdb } });
  } catch {
    return false; // missing, or somebody's own
  }
}

/** Returns the path itself if it exists, or a file that stands in the place of one of its folders. */
function obstacleTo(path: string, isFolder = false): string | undefined {
  if (dirname(path) === path) return undefined;
  const above = obstacleTo(dirname(path), true);
  if (above || !lstatSync(path, { throwIfNoEntry: false })) return above;
  return isFolder && statSync(path, { throwIfNoEntry: false })?.isDirectory() ? undefined : path;
}

function packThisPackage(): Promise<Buffer> {
  return inTemporaryDirectory("starling-new-", async (directory) => {
    // In a checkout, the script `prepack` builds the package from the sources.
    const args = ["pack", `--ignore-scripts=${IS_PACKAGE_BUILD}`, "--loglevel=error", "--pack-destination", directory];
    await promisify(execFile)(...npmCommand(args), { cwd: PACKAGE_ROOT }).catch((error: Error) => {
      const lines = error.message.trimEnd().split("\n");
      throw new CliError(EXIT.failed, ["nothing was written, because npm could not pack Starling:", ...lines]);
    });
    return readFileSync(join(directory, readdirSync(directory)[0] ?? ""));
  });
}

/** On Windows, `npm` is a script that only a shell can run, so this prefers npm's JavaScript. */
function npmCommand(args: readonly string[]): [string, string[]] {
  const beside = join(dirname(process.execPath), "node_modules/npm/bin/npm-cli.js");
  const script = [process.env.npm_execpath, beside].find((path) => path?.endsWith("npm-cli.js") && existsSync(path));
  return script ? [process.execPath, [script, ...args]] : ["npm", [...args]];
}
