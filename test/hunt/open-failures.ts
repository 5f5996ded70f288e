// The list of open failures has one line of JSON for each failure that a hunt has found. An entry is removed by hand, when its cause
// is known and a written scenario covers it. .ci/open-failures.mjs blocks a release while the list has an entry.

import { spawnSync } from "node:child_process";
import { appendFileSync, readFileSync } from "node:fs";
import type { Finding } from "./hunt.ts";

export const OPEN_FAILURES = "test/hunt/open-failures.jsonl";

const MESSAGE_MAX = 500;

/** The checkout's commit, with `.changed` if a tracked file other than the list differs from it. */
export function commitOf(root: string): string {
  const git = (...args: string[]): string =>
    spawnSync("git", args, { cwd: root, encoding: "utf8" }).stdout?.trim() ?? "";
  const changes = git("status", "--porcelain", "--untracked-files=no", "--", ".", `:!${OPEN_FAILURES}`);
  return (git("rev-parse", "--short=8", "HEAD") || "unknown") + (changes === "" ? "" : ".changed");
}

/** Creates the list if it is missing, and throws if it can't be written. */
export function openList(list: string): void {
  appendFileSync(list, "");
}

/** Adds an entry, unless the list has one with the same command. */
export function addFailure(list: string, commit: string, { campaign, command, message }: Finding): void {
  openList(list);
  const text = readFileSync(list, "utf8");
  if (text.includes(`"command":${JSON.stringify(command)}`)) return;
  // A stack trace has the paths of this machine, and the command prints it again.
  const brief = message.replaceAll(/\n\s+at .*/g, "").slice(0, MESSAGE_MAX);
  const separator = text === "" || text.endsWith("\n") ? "" : "\n";
  appendFileSync(list, `${separator}${JSON.stringify({ commit, campaign, command, message: brief })}\n`);
}
