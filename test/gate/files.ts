import { readdirSync } from "node:fs";
import { join, matchesGlob } from "node:path";
import { cpuTimes } from "../cpu-times.ts";
import { QUICK } from "../tiers.ts";
import { AT_ANY_COST, COSTLY_SECONDS, IN_GATE } from "./selection.ts";

/** The test files in test/e2e that `npm test` doesn't run. */
export function e2eFiles(root: string): string[] {
  return readdirSync(join(root, "test/e2e"), { recursive: true, encoding: "utf8" })
    .map((path) => `test/e2e/${path}`)
    .filter((path) => path.endsWith(".test.ts") && !path.includes("/node_modules/") && !QUICK.includes(path));
}

/** The files that only `.ci/run --all` runs. */
export function leftOutFiles(root: string): string[] {
  const isKept = (path: string): boolean => [...QUICK, ...AT_ANY_COST].some((glob) => matchesGlob(path, glob));
  const costly = [...cpuTimes(root)]
    .filter(([path, seconds]) => seconds >= COSTLY_SECONDS && !path.startsWith("test/e2e/") && !isKept(path))
    .map(([path]) => path);
  return [...e2eFiles(root).filter((path) => !IN_GATE.includes(path)), ...costly].sort();
}
