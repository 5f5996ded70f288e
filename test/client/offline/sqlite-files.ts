import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import sqlite3 from "sqlite3";
import { onTestFinished } from "vitest";
import { driverOf, type SqliteDriver } from "../../../src/client/offline/sqlite/drivers.ts";

/** A path in a folder that goes with the test. */
export function newFile(): string {
  const folder = mkdtempSync(join(tmpdir(), "starling-copies-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return join(folder, "copies.db");
}

export function connectionTo(file: string): SqliteDriver {
  return driverOf(new sqlite3.Database(file));
}
