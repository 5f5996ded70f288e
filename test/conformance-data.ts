import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import type { TestContext } from "vitest";

// Test data of other projects. It is not part of this repository, so a clone may be without it.

/** Relative to the repository's root, where tests run. This module may be loaded from test/ or from dist/. */
const FOLDER = resolve(process.env.STARLING_CONFORMANCE ?? "../shared/conformance");

/** The path of a folder of that data, whether or not it exists. */
export function conformanceFolder(name: string): string {
  return join(FOLDER, name);
}

/** Skips the test if this folder is missing. CI accepts the skip by the first three words of its note. */
export function skipWithoutData(skip: TestContext["skip"], name: string, what: string): void {
  if (existsSync(conformanceFolder(name))) return;
  skip(`needs external data: ${what}; set STARLING_CONFORMANCE to a folder that contains ${name}/`);
}
