import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

/** The CPU seconds of each test file in test/cpu-times.tsv, by its path below the repository's root. */
export function cpuTimes(root: string): ReadonlyMap<string, number> {
  const [, ...rows] = readFileSync(join(root, "test/cpu-times.tsv"), "utf8").trim().split("\n");
  return new Map(rows.map((row) => row.split("\t")).map(([path = "", seconds]) => [path, Number(seconds)]));
}

/** The CPU time of this process and of its children that have ended. Only Linux reports that of children. */
export function cpuMsWithChildren(): number {
  const { user, system } = process.cpuUsage();
  const stat = existsSync("/proc/self/stat") ? readFileSync("/proc/self/stat", "utf8") : "";
  // After the program's name, fields 14 and 15 are cutime and cstime, in ticks of 10 ms.
  const [childUser = 0, childSystem = 0] = (stat.split(") ").at(-1) ?? "").split(" ").slice(13, 15).map(Number);
  return (user + system) / 1000 + 10 * (childUser + childSystem);
}
