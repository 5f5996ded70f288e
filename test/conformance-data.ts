import { existsSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { TestContext } from "vitest";

// Test data of other projects. It is not part of this repository, so a clone may be without it.

const FOLDER = process.env.STARLING_CONFORMANCE ?? fileURLToPath(new URL("../../shared/conformance", import.meta.url));

/** The path of a folder of that data, whether or not it exists. */
export function conformanceFolder(name: string): string {
  return join(FOLDER, name);
}

/** Skips the test if this folder is missing. CI accepts the skip by the first three words of its note. */
export function skipWithoutData(skip: TestContext["skip"], name: string, what: string): void {
  if (existsSync(conformanceFolder(name))) return;
  skip(`needs external data: ${what}; set STARLING_CONFORMANCE to a folder that contains ${name}/`);
}
