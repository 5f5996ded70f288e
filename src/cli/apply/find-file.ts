import { existsSync } from "node:fs";
import { extname, join } from "node:path";
import { CliError, EXIT } from "../framework/exit.ts";

// Finds the configuration file. It is apart from the readers, so that `starling dev` loads them only if there is a file.

export const MODULE_EXTENSIONS: readonly string[] = [".ts", ".mts", ".js", ".mjs"];
const EXTENSIONS = [...MODULE_EXTENSIONS, ".yaml", ".yml", ".json"];
export const USUAL_NAMES = `starling.config.{${EXTENSIONS.map((extension) => extension.slice(1)).join(",")}}`;

/** Returns the file that the user has named, or else the one in the folder; null if the folder has none. */
export function findFile(named: string | undefined, folder = "."): string | null {
  if (named !== undefined) {
    if (!EXTENSIONS.includes(extname(named)))
      throw new CliError(
        EXIT.usage,
        `the name of a configuration file ends in ${EXTENSIONS.join(", ")}, but ${named} doesn't`,
      );
    if (!existsSync(named)) throw new CliError(EXIT.usage, `there is no file ${named}`);
    return named;
  }
  const found = EXTENSIONS.map((extension) => join(folder, `starling.config${extension}`)).filter((file) =>
    existsSync(file),
  );
  if (found.length > 1)
    throw new CliError(
      EXIT.usage,
      `there are several configuration files: ${found.join(", ")}. Remove all but one, or name one`,
    );
  return found[0] ?? null;
}
