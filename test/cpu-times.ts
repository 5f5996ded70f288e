import { readFileSync } from "node:fs";
import { join } from "node:path";

/** The CPU seconds of each test file in test/cpu-times.tsv, by its path below the repository's root. */
export function cpuTimes(root: string): ReadonlyMap<string, number> {
  const [, ...rows] = readFileSync(join(root, "test/cpu-times.tsv"), "utf8").trim().split("\n");
  return new Map(rows.map((row) => row.split("\t")).map(([path = "", seconds]) => [path, Number(seconds)]));
}
