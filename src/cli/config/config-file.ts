import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import type { ConfigFile, Effective } from "../../runtime/config/resolve.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { textIfThere } from "../framework/text-file.ts";
import { isInUse } from "../node/cluster-file.ts";

// Reads a node's configuration file. Its relative paths are relative to its folder, so the file means the same in any working directory.

/** Standard input and the pipe of `--config <(…)` lie in no folder. */
const STREAM = /^\/(?:dev\/(?:stdin$|fd\/)|proc\/)/;

export function readConfigFile(path: string): ConfigFile {
  const text = textIfThere(path);
  if (text === null) throw new CliError(EXIT.usage, `there is no configuration file ${path}`);
  const file = { path, text };
  return STREAM.test(path) ? file : { ...file, locate: (relative) => resolve(dirname(path), relative) };
}

/** Releases up to 0.2.0 read the file's paths from the working directory. Returns a problem for each path that has data only there. */
export function strandedPaths({ settings }: Effective): string[] {
  return settings.flatMap(({ name, value, asWritten }) => {
    if (asWritten === undefined) return [];
    const [before, now] = [resolve(asWritten), String(value)];
    const hasData = name === "node.data_dir" ? isInUse : existsSync;
    if (!hasData(before) || hasData(now)) return [];
    return [
      `${name} is ${now}, because a path is relative to the configuration file. Nothing is there, but ${before} has data, and ` +
        `earlier releases used that path. Set ${name} to the absolute path that you mean, or move the data`,
    ];
  });
}
