import { execFile } from "node:child_process";
import { V8_FLAGS } from "../v8-flags.ts";

export interface Ended {
  /** True if the process was killed at the timeout. */
  readonly isLate: boolean;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a program with this Node. TEST_SEED and TEST_ALL are reset, because each planted bug is known to be found with the defaults. */
export function runNode(args: readonly string[], cwd: string, timeoutMs: number): Promise<Ended> {
  const env = { ...process.env, TEST_SEED: "1", TEST_ALL: "0" };
  const options = { cwd, timeout: timeoutMs, killSignal: "SIGKILL", env } as const;
  return new Promise((resolve) => {
    execFile(process.execPath, [...V8_FLAGS, ...args], options, (error, stdout, stderr) =>
      resolve({ isLate: error?.killed === true, stdout, stderr }),
    );
  });
}
