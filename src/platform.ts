import { closeSync, constants, fsyncSync, openSync, renameSync } from "node:fs";
import { open, rename, rm } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";

// Everything that differs between operating systems (docs/operate/deployment.md, Operating systems). Each function reads the
// platform when it is called, so that tests can imitate another one.

const isWindows = (): boolean => process.platform === "win32";
const isMacos = (): boolean => process.platform === "darwin";

// ---- durability

/** Makes the creation, removal or renaming of a directory's entries durable. Windows flushes only handles that may write, so it refuses
 *  this for a directory; NTFS journals such changes. */
export async function syncDirectory(path: string): Promise<void> {
  if (isWindows()) return;
  const directory = await open(path, "r");
  try {
    await directory.sync();
  } finally {
    await directory.close();
  }
}

export function syncDirectorySync(path: string): void {
  if (isWindows()) return;
  const directory = openSync(path, "r");
  try {
    fsyncSync(directory);
  } finally {
    closeSync(directory);
  }
}

/** The flag of `open` that makes each write durable. Null if each write needs a `datasync()` instead: Node has no O_DSYNC on Windows, and
 *  on macOS that flag leaves the data in the drive's cache, while `datasync()` uses F_FULLFSYNC. */
export function durableWriteFlag(): number | null {
  return process.platform === "linux" ? constants.O_DSYNC : null;
}

/** What a SQLite connection must run so that its syncs empty the drive's cache; null if they do so anyway. */
export function sqliteSyncPragma(): string | null {
  return isMacos() ? "PRAGMA fullfsync = ON" : null;
}

/** The VFS with which SQLite keeps a WAL's index in memory; null if there is none. */
export function sqliteVfsWithoutIndexFile(): string | null {
  return isWindows() ? null : "unix-excl";
}

// ---- renames and deletes

/** Windows refuses to rename or delete a file that another handle has open, and virus scanners briefly open each new file. */
const IN_USE_CODES: ReadonlySet<unknown> = new Set(["EPERM", "EACCES", "EBUSY", "ENOTEMPTY"]);
/** The pauses between attempts: 2.5 s in all. */
const IN_USE_PAUSES_MS: readonly number[] = [10, 20, 40, 80, 160, 320, 640, 1_280];

/** May a rename or a delete have failed only because the file is open somewhere? */
export function isFileInUse(error: unknown): boolean {
  return isWindows() && error instanceof Error && "code" in error && IN_USE_CODES.has(error.code);
}

async function retryWhileInUse(change: () => Promise<void>): Promise<void> {
  for (const pauseMs of IN_USE_PAUSES_MS) {
    try {
      return await change();
    } catch (error) {
      if (!isFileInUse(error)) throw error;
    }
    await sleep(pauseMs);
  }
  return change();
}

/** Renames a file or a directory, and replaces a file of the new name. */
export function renamePath(from: string, to: string): Promise<void> {
  return retryWhileInUse(() => rename(from, to));
}

export function renamePathSync(from: string, to: string): void {
  for (const pauseMs of IN_USE_PAUSES_MS) {
    try {
      renameSync(from, to);
      return;
    } catch (error) {
      if (!isFileInUse(error)) throw error;
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, pauseMs);
  }
  renameSync(from, to);
}

/** Deletes a file, if it exists. */
export function removeFile(path: string): Promise<void> {
  return retryWhileInUse(() => rm(path, { force: true }));
}

/** Deletes a file, or a directory with its content, if it exists. */
export function removePath(path: string): Promise<void> {
  return retryWhileInUse(() => rm(path, { recursive: true, force: true }));
}

export function canRemoveOpenFiles(): boolean {
  return !isWindows();
}

// ---- names

/** Windows takes these names for devices, whatever their extension is. */
const DEVICE_NAME = /^(?:con|prn|aux|nul|com\d|lpt\d)(?:\.|$)/i;

/** Turns a name that a user has chosen from letters, digits, `_`, `-` and `.` into a file name that this system allows. */
export function allowedFileName(name: string): string {
  return isWindows() && DEVICE_NAME.test(name) ? `+${name}` : name;
}

/** A path in a form for comparisons. The usual file systems of Windows and macOS ignore case. */
export function comparablePath(path: string): string {
  return isWindows() || isMacos() ? path.toLowerCase() : path;
}

/** Does this text begin with a drive, such as `C:`? On other systems, that would be the scheme of a URL. */
export function startsWithDrive(text: string): boolean {
  return isWindows() && /^[a-z]:/i.test(text);
}

// ---- processes

/** The signals that ask a process to stop. Windows sends SIGBREAK for Ctrl-Break, and SIGHUP only when it closes the console, shortly
 *  before it ends the process. Processes can't signal each other on Windows: `kill` terminates the target at once. */
export function stopSignals(): NodeJS.Signals[] {
  return isWindows() ? ["SIGINT", "SIGTERM", "SIGBREAK", "SIGHUP"] : ["SIGINT", "SIGTERM"];
}

/** Options for a child process that no user sees. Windows would open a console window for it if its parent has none. */
export const HIDDEN_CHILD: { readonly windowsHide: true } = { windowsHide: true };

export function isProcessAlive(pid: number): boolean {
  if (!(pid > 0)) return false;
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return error instanceof Error && "code" in error && error.code === "EPERM";
  }
}

/** Whether this process's original parent has exited. Windows doesn't give an orphan a new parent. */
export function hasParentEnded(parent: number): boolean {
  return isWindows() ? !isProcessAlive(parent) : process.ppid !== parent;
}

/** The file in which the system reports this process's memory by kind. Null if there is none. */
export function processStatusFile(): string | null {
  return process.platform === "linux" ? "/proc/self/status" : null;
}

/** Whether the system spreads new connections over the listening sockets that share a port. */
export function spreadsConnections(): boolean {
  return process.platform === "linux";
}
