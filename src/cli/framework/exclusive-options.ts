import type { Command } from "commander";

// A command with several modes would ignore the options of the other modes, and still succeed.

/** Refuses each of `these` options beside each of `those`. The names are those of commander, such as `dryRun`. */
export function refuseTogether(command: Command, these: readonly string[], those: readonly string[]): void {
  for (const option of command.options) if (these.includes(option.attributeName())) option.conflicts([...those]);
}
