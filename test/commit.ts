import { spawnSync } from "node:child_process";

// What the tests take from the current commit. Both results depend only on the commit, so a run can be repeated.

/** How far back a commit counts as part of the same submission. A clone doesn't know where its branch began. */
const RECENT_SECONDS = 4 * 3_600;

function git(root: string, ...args: string[]): string | null {
  const { status, stdout } = spawnSync("git", args, { cwd: root, encoding: "utf8", maxBuffer: 2 ** 26 });
  return status === 0 ? stdout.trim() : null;
}

/** TEST_SEED if it is set, or else a number from the commit hash. Without git, the seed is 1. */
export function seedOfCommit(root: string): number {
  return Number(process.env.TEST_SEED ?? Number.parseInt(git(root, "rev-parse", "HEAD")?.slice(0, 6) ?? "1", 16));
}

/** The files that this commit and the commits of the four hours before it have changed. Without git, there are none. */
export function recentlyChanged(root: string): string[] {
  const committedAt = git(root, "log", "-1", "--format=%ct");
  if (committedAt === null) return [];
  const since = `--since=@${Number(committedAt) - RECENT_SECONDS}`;
  return [...new Set(git(root, "log", since, "--name-only", "--format=")?.split("\n").filter(Boolean))];
}
