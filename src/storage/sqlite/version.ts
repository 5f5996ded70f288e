import { sqlEngine } from "./engines.ts";

// Checks the version of SQLite against known bugs that endanger stored data.

/** The version of SQLite that this process runs, and its known bug, if any. */
export async function sqliteVersionInfo(): Promise<{ readonly version: string; readonly fault: string | null }> {
  const file = await (await sqlEngine()).open(":memory:", "create");
  try {
    const [row] = await file.all<{ version: string }>("SELECT sqlite_version() AS version", []);
    const version = row?.version ?? "";
    return { version, fault: faultOf(version) };
  } finally {
    await file.close();
  }
}

/** For each minor version that got a fix, the first patch release that has the fix. */
const FIRST_FIXED_PATCH: Readonly<Record<number, number>> = { 44: 6, 50: 7, 51: 3 };

/** Describes the known bug of a SQLite 3 version that endangers stored data; null if there is none. */
export function faultOf(version: string): string | null {
  const [, minor = 0, patch = 0] = version.split(".").map(Number);
  // sqlite.org/wal.html#walresetbug
  if (minor < 7 || minor > 51 || patch >= (FIRST_FIXED_PATCH[minor] ?? Number.POSITIVE_INFINITY)) return null;
  return `SQLite ${version} can lose data, though very rarely, when it writes and checkpoints at the same moment: run Starling with a build of Node.js that has SQLite 3.51.3 or later`;
}
