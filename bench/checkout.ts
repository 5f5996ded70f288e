import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";

// Which code a benchmark measures. The manual isn't part of it, because publishing a report changes the manual.

export const ROOT = fileURLToPath(new URL("../..", import.meta.url));

const git = (root: string, ...args: string[]) => spawnSync("git", args, { cwd: root, encoding: "utf8" });

/** Whether the tracked files outside the manual are those of this commit. */
export function hasCodeOf(commit: string, root = ROOT): boolean {
  return /^[\da-f]+$/.test(commit) && git(root, "diff", "--quiet", commit, "--", ":!docs", ":!*.md").status === 0;
}

export function commitOfCheckout(root = ROOT): string {
  const commit = git(root, "rev-parse", "--short", "HEAD").stdout?.trim();
  if (!commit) return "unknown";
  return hasCodeOf(commit, root) ? commit : `${commit} with changes`;
}
