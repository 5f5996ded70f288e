import { spawnSync } from "node:child_process";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { fileOf } from "../../src/db/sql/sqlite/paths.ts";
import { hasParentEnded, removeFile, stopSignals } from "../../src/platform.ts";
import { realArchives } from "../../src/runtime/env/real/backup-targets/targets.ts";
import { removeStore } from "../../src/runtime/env/real/store-folders.ts";
import { isDiskFull } from "../../src/storage/disk-space.ts";
import { OpenSegment } from "../../src/storage/sqlite/commit-log/segment.ts";
import { Connection } from "../../src/storage/sqlite/connection.ts";
import { sqlEngine } from "../../src/storage/sqlite/engines.ts";

// The rules of other operating systems, imitated. test/e2e/dev.test.ts runs whole nodes under those of Windows.

const REAL = process.platform;
let folder = "";

function imitate(platform: NodeJS.Platform): void {
  Object.defineProperty(process, "platform", { value: platform });
}

/** Lets the next calls of a function fail as they do on Windows while another program has the file open. */
function refuse(name: "rm" | "rename", times: number): void {
  const spy = vi.spyOn(fs.promises, name);
  for (let n = 0; n < times; n++) spy.mockRejectedValueOnce(Object.assign(new Error("EBUSY"), { code: "EBUSY" }));
  syncBuiltinESMExports();
}

beforeEach(async () => {
  await sqlEngine();
  folder = fs.mkdtempSync(join(tmpdir(), "starling-platform-"));
});

afterEach(() => {
  imitate(REAL);
  vi.restoreAllMocks();
  syncBuiltinESMExports();
  fs.rmSync(folder, { recursive: true });
});

describe("durability", () => {
  it.each([
    ["linux", 0],
    ["darwin", 1],
    ["win32", 1],
  ] as const)("a frame of the commit log takes on %s %i syncs besides its write", async (platform, syncs) => {
    const handle = await fs.promises.open(join(folder, "any"), "w");
    await handle.close();
    const datasync = vi.spyOn(Object.getPrototypeOf(handle), "datasync");
    imitate(platform);
    const segment = await OpenSegment.create(folder, 1, 4_096, 0);
    await segment.append([]).finally(() => segment.close());
    expect(datasync).toHaveBeenCalledTimes(syncs);
  });

  it("each SQLite connection on macOS empties the drive's cache", async () => {
    imitate("darwin");
    const connection = await Connection.open(join(folder, "any.db"), "create");
    expect(await connection.one("PRAGMA fullfsync").finally(() => connection.close())).toEqual({ fullfsync: 1 });
  });

  it("a full disk is known by the error that Windows gives", () => {
    expect(isDiskFull(Object.assign(new Error("no space left on device"), { code: "ENOSPC", errno: -4055 }))).toBe(
      true,
    );
  });
});

describe("a file that another program has open", () => {
  it("is renamed and removed on Windows once it is closed", async () => {
    imitate("win32");
    fs.mkdirSync(join(folder, "h.0"));
    refuse("rm", 2);
    refuse("rename", 2);
    await removeStore(join(folder, "h.0"));
    expect(fs.readdirSync(folder)).toEqual([]);
  });

  it.each([
    ["win32", 9],
    ["linux", 1],
  ] as const)("gives an error on %s after %i attempts", async (platform, attempts) => {
    imitate(platform);
    refuse("rm", attempts);
    await expect(removeFile(join(folder, "any"))).rejects.toThrow("EBUSY");
  });
});

describe("names", () => {
  it("no table's file is a device on Windows, and other systems keep their names", () => {
    const names = (): string[] =>
      ["aux", "com1", "auxiliary"].map((table) => basename(fileOf(folder, { table, version: 1 })));
    imitate("linux");
    expect(names()).toEqual(["aux.1.sqlite", "com1.1.sqlite", "auxiliary.1.sqlite"]);
    imitate("win32");
    expect(names()).toEqual(["+aux.1.sqlite", "+com1.1.sqlite", "auxiliary.1.sqlite"]);
  });

  it("a drive of Windows is a place for backups, and no scheme of a URL", () => {
    imitate("linux");
    expect(() => realArchives.open("C:\\backups")).toThrow("write a directory");
    imitate("win32");
    expect(() => realArchives.open("C:\\backups")).not.toThrow();
  });

  it("backups can't get into the data directory on macOS by another case", () => {
    imitate("darwin");
    expect(() => realArchives.open(join(folder, "DATA", "backups"), join(folder, "data"))).toThrow("data directory");
  });
});

it.each([
  ["removes a prebuilt SQLite that crashes on this C library", "process.exit(139)", false],
  [
    "keeps a prebuilt SQLite that only fails to load, which other processes may be using",
    'throw new Error("no")',
    true,
  ],
])("the set-up %s", (_, loading, isKept) => {
  const root = fileURLToPath(new URL("../..", import.meta.url));
  for (const name of ["bin", "prebuilds"]) fs.cpSync(join(root, name), join(folder, name), { recursive: true });
  const binary = join(folder, "node_modules/sqlite3/build/Release/node_sqlite3.node");
  fs.mkdirSync(dirname(binary), { recursive: true });
  const files = {
    "package.json": '{ "engines": { "node": ">=26" }, "devDependencies": {} }',
    "package-lock.json": '{ "packages": { "": { "devDependencies": {} } } }',
    "node_modules/sqlite3/index.js": loading,
  };
  for (const [name, text] of Object.entries(files)) fs.writeFileSync(join(folder, name), text);
  fs.writeFileSync(binary, "");
  spawnSync(process.execPath, [join(folder, "bin/setup.mjs")]);
  expect(fs.existsSync(binary)).toBe(isKept);
});

describe("processes on Windows", () => {
  it("stop at Ctrl-Break, and when their console closes", () => {
    imitate("win32");
    expect(stopSignals()).toEqual(expect.arrayContaining(["SIGBREAK", "SIGHUP"]));
  });

  it("notice the end of a parent that is still named as theirs", () => {
    imitate("win32");
    expect(hasParentEnded(process.ppid)).toBe(false);
    vi.spyOn(process, "kill").mockImplementation(() => {
      throw Object.assign(new Error("ESRCH"), { code: "ESRCH" });
    });
    expect(hasParentEnded(process.ppid)).toBe(true);
  });
});
