import { type ChildProcess, fork } from "node:child_process";
import { V8_FLAGS } from "../v8-flags.ts";
import type { Outcome } from "./campaign.ts";

export interface Job {
  readonly campaign: string;
  readonly seed: number;
}

export interface JobResult {
  readonly outcome: Outcome;
  readonly cpuMs: number;
  readonly rssBytes: number;
}

export interface WorkerOptions {
  /** The path of the compiled worker.child.ts. */
  readonly program: string;
  /** The URL of the module with the campaigns. */
  readonly campaigns: string;
  readonly cwd: string;
  readonly env: NodeJS.ProcessEnv;
  /** A seed that takes longer than this has failed. */
  readonly timeoutMs: number;
}

/** A process that has grown beyond this is replaced, so that no seed fails for the garbage of earlier ones. */
const RSS_MAX_BYTES = 1.5 * 2 ** 30;

/** A process that runs seeds. It is started on demand, and replaced after a failure, which may have left anything behind. */
export class Worker {
  readonly #options: WorkerOptions;
  #child: ChildProcess | null = null;
  #stderr = "";

  constructor(options: WorkerOptions) {
    this.#options = options;
  }

  /** Never rejects: a seed that hangs, or that ends the process, has a failure in its outcome. */
  async run(job: Job): Promise<JobResult> {
    this.#child ??= this.#start();
    const result = await this.#resultOf(this.#child, job);
    if (result.outcome.failures.length > 0 || result.rssBytes > RSS_MAX_BYTES) this.stop();
    return result;
  }

  /** Kills the process, and the processes that it has started. */
  stop(): void {
    const child = this.#child;
    this.#child = null;
    if (child?.pid === undefined) return;
    try {
      process.kill(-child.pid, "SIGKILL");
    } catch {
      // The group has ended already, or the system has no process groups.
      child.kill("SIGKILL");
    }
  }

  #start(): ChildProcess {
    const { program, campaigns, cwd, env } = this.#options;
    // In a process group of its own, the worker doesn't get the terminal's Ctrl-C, which would look like a crash.
    const child = fork(program, [campaigns], {
      cwd,
      env,
      execArgv: [...V8_FLAGS],
      detached: true,
      stdio: ["ignore", "ignore", "pipe", "ipc"],
    });
    child.stderr?.setEncoding("utf8").on("data", (text: string) => {
      this.#stderr = (this.#stderr + text).slice(-4_000);
    });
    child.on("error", (error) => {
      this.#stderr += `\n${error.message}`;
    });
    child.on("close", () => {
      if (this.#child === child) this.stop();
    });
    return child;
  }

  #resultOf(child: ChildProcess, job: Job): Promise<JobResult> {
    const { timeoutMs } = this.#options;
    const startedMs = performance.now();
    this.#stderr = "";
    return new Promise((resolve) => {
      const finish = (result: JobResult): void => {
        clearTimeout(timer);
        child.off("message", finish).off("close", onClose);
        resolve(result);
      };
      const fail = (reason: string): void => {
        const failures = [{ message: `${reason}\n${this.#stderr}`.trim() }];
        finish({ outcome: { failures }, cpuMs: performance.now() - startedMs, rssBytes: 0 });
      };
      const onClose = (code: number | null, signal: string | null): void =>
        fail(code === 0 ? "the seed waits for something that can't happen" : `the worker ended with ${signal ?? code}`);
      const timer = setTimeout(() => fail(`the seed did not end within ${timeoutMs / 1000} s`), timeoutMs);
      child.on("message", finish).on("close", onClose);
      child.send(job);
    });
  }
}
