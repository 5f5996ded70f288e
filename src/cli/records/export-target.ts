import { randomBytes } from "node:crypto";
import { open, realpath, stat } from "node:fs/promises";
import { removeFile, renamePath } from "../../platform.ts";
import { CliError, EXIT, type ExitCode } from "../framework/exit.ts";
import type { Output } from "../output/output.ts";

// Where an export is written. A file gets its name only when the export is complete, so an earlier export stays until then.

/** The errors of a target are CliErrors, so that they don't look like errors of the node. */
export interface Target {
  write(bytes: Uint8Array): Promise<void>;
  /** Ends a complete export. */
  finish(): Promise<void>;
  /** Ends an incomplete export. Resolves with the temporary file that has its records; null if there is none. */
  keepPartial(): Promise<string | null>;
  /** Ends a failed export, and removes its temporary file. */
  discard(): Promise<void>;
}

/** @param path undefined for standard output */
export async function openTarget(out: Output, path: string | undefined): Promise<Target> {
  if (path !== undefined) return openFile(path);
  const nothing = async (): Promise<void> => {};
  return { write: (bytes) => out.stream(bytes), finish: nothing, keepPartial: async () => null, discard: nothing };
}

async function openFile(path: string): Promise<Target> {
  const failing = (exitCode: ExitCode, advice: string) => (error: NodeJS.ErrnoException) => {
    throw new CliError(exitCode, `cannot write ${path} (${error.code ?? error.message}): ${advice}`);
  };
  const unwritable = failing(EXIT.usage, "use --out with a file that you may write, in a folder that exists");
  const unfinished = failing(EXIT.failed, "the export is not saved");
  const existing = await stat(path).catch(() => null);
  // A rename would replace a file that the user may not write.
  if (existing?.isFile()) await (await open(path, "a").catch(unwritable)).close();
  const destination = existing?.isFile() ? await realpath(path) : path;
  // A device or a pipe can't be replaced.
  const temporary = existing && !existing.isFile() ? null : `${destination}.${randomBytes(4).toString("hex")}.partial`;
  const file = await open(temporary ?? path, temporary ? "wx" : "w", existing?.mode).catch(unwritable);
  return {
    write: (bytes) => file.writeFile(bytes).catch(unfinished), // appends at the current position
    async finish() {
      if (temporary) await file.sync().catch(unfinished);
      await file.close().catch(unfinished);
      if (temporary) await renamePath(temporary, destination).catch(unfinished);
    },
    async keepPartial() {
      await file.close().catch(unfinished);
      return temporary;
    },
    async discard() {
      await file.close().catch(() => {});
      if (temporary) await removeFile(temporary).catch(() => {});
    },
  };
}
