import { constants } from "node:os";

// Lets a command clean up when a signal ends it.

/** The process was told to end before its command was done. */
export class Ended extends Error {
  override name = "Ended";
  readonly exitCode: number;
  constructor(exitCode: number) {
    super("ended from outside");
    this.exitCode = exitCode;
  }
}

type End = (exitCode: number) => void;

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
const atOnce: End = (exitCode) => process.exit(exitCode);
let current = atOnce;

/** Ends the process, after the `tidyUp` functions of `tidily` have run. */
export function end(exitCode: number): void {
  current(exitCode);
}

/** Runs `work` and then `tidyUp`. If a signal or `end` comes meanwhile, `tidyUp` still runs, and the promise rejects with `Ended`. A second
 *  signal of the same kind ends the process at once. */
export async function tidily<T>(work: () => Promise<T>, tidyUp: () => Promise<void>): Promise<T> {
  const told = new Promise<never>((_resolve, reject) => {
    current = (exitCode) => reject(new Ended(exitCode));
  });
  const onSignal = (signal: (typeof SIGNALS)[number]): void => end(128 + constants.signals[signal]);
  for (const signal of SIGNALS) process.once(signal, onSignal);
  try {
    return await Promise.race([work(), told]);
  } finally {
    await tidyUp();
    for (const signal of SIGNALS) process.off(signal, onSignal);
    current = atOnce;
  }
}
