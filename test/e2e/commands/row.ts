import type { Run } from "../../cli/apply/kit.ts";

// What each command must declare about itself. The tests of this folder take the list of commands from the program, so a new command
// fails them until it has a row. A scenario cleans up with `onTestFinished`.

/** A prepared case in which a command would remove or overwrite data that its arguments don't name. */
export interface Removal {
  /** Runs the command without a terminal, with these further arguments. */
  run(...more: string[]): Promise<Run>;
  /** Whether the data is still as it was prepared. */
  isIntact(): Promise<boolean>;
  /** The arguments that consent, if the command wants its target's name instead of `--yes`. */
  readonly consent?: readonly string[];
}

/** Runs the command with `--json`, in a case in which it can do only a part of its job. */
export type PartialRun = () => Promise<Run>;

export interface Row {
  /** `nothing`: it removes and overwrites no data. `what it names`: only the records or files that its arguments name one by one.
   *  Otherwise, a scenario for each way to remove more, by its name. */
  readonly removes: "nothing" | "what it names" | Readonly<Record<string, () => Promise<Removal>>>;
  /** `all or nothing`: one step does its whole job, and a failure of that step is an error.
   *  Otherwise, a scenario for each way to do only a part, by its name. */
  readonly does: "all or nothing" | Readonly<Record<string, PartialRun>>;
}

/** By the command as it is typed, such as `kv del`. A second name of a command refers to the row of the first. */
export type Rows = Readonly<Record<string, Row | { readonly sameAs: string }>>;

/** The row of a command that only reads, or makes one change that removes no data. */
export const HARMLESS: Row = { removes: "nothing", does: "all or nothing" };
