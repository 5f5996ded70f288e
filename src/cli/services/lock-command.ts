import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { Command, Option } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient, Problem } from "../framework/http-client.ts";
import { ProcessTree } from "./process-tree.ts";

interface LockOptions {
  readonly ttl: string;
  readonly level: string;
  readonly wait?: true;
}

/** The fraction of the lease that the program has for shutting down after SIGTERM. */
const SHUTDOWN_FRACTION = 1 / 5;
const RETRY_MS = 250;

/** `starling lock`: runs a program while it holds an advisory lock. */
export function lockCommand(): Command {
  const command = new Command("lock")
    .description("run a program while you hold an advisory lock; the program is stopped if the lease can't be renewed")
    .argument("<name>", "the lock's name")
    .argument("<program...>", "the program and its arguments, after --")
    .option("--ttl <time>", "how long the lock stays held if this command dies", "30s")
    .addOption(
      new Option("--level <level>", "which nodes must agree")
        .choices(["quorum", "local-quorum", "node"])
        .default("quorum"),
    )
    .option("--wait", "wait until the lock is free, instead of exiting with code 4")
    .action(async (name: string, program: string[], options: LockOptions, self: Command) => {
      const lease = new Lease(contextOf(self).client, name, options);
      await lease.acquire();
      try {
        await runUnder(lease, program);
      } finally {
        await lease.release();
      }
    });
  return withExamples(command, ["a nightly job, on one machine at a time", "lock reports --wait -- ./make-reports.sh"]);
}

class Lease {
  readonly ttlMs: number;
  /** The lease lasts at least until this monotonic time. It is measured from before the request, so wall clocks don't matter. */
  untilMs = 0;
  readonly #client: NodeClient;
  readonly #path: `/v1/locks/${string}?${string}`;
  readonly #options: LockOptions;
  #id = "";

  constructor(client: NodeClient, name: string, options: LockOptions) {
    this.ttlMs = parseDurationMs(options.ttl);
    this.#client = client;
    this.#path = `/v1/locks/${encodeURIComponent(name)}?level=${options.level}`;
    this.#options = options;
  }

  async acquire(): Promise<void> {
    const { ttl, wait } = this.#options;
    for (;;) {
      const requestedMs = performance.now();
      const requestOptions = { headers: { "idempotency-key": randomUUID() }, allow: wait ? [409] : [] };
      const body = { ttl, holder: `${hostname()}, process ${process.pid}` };
      // With --wait, a 409 doesn't throw, and its body is a Problem.
      const response = (await this.#client.json("POST", this.#path, body, requestOptions)) as
        | ResponseOf<"POST /v1/locks/{id}">
        | Problem;
      if ("lease" in response) {
        [this.#id, this.untilMs] = [response.lease, requestedMs + this.ttlMs];
        return;
      }
      // Two clients that claim the lock at the same moment both lose. The jitter keeps them from colliding again.
      await sleep(RETRY_MS * (1 + 3 * Math.random()));
    }
  }

  /** A failure leaves `untilMs` unchanged: the lease is valid until then, and a later attempt may succeed. */
  async renew(): Promise<void> {
    const requestedMs = performance.now();
    try {
      await this.#client.json(
        "PUT",
        this.#path,
        { ttl: this.#options.ttl, lease: this.#id },
        { stallTimeoutMs: this.ttlMs },
      );
      this.untilMs = Math.max(this.untilMs, requestedMs + this.ttlMs);
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
    }
  }

  async release(): Promise<void> {
    await this.#client.send("DELETE", `${this.#path}&lease=${this.#id}`).catch((error: unknown) => {
      // The lease will expire anyway.
      if (!(error instanceof CliError)) throw error;
    });
  }
}

async function runUnder(lease: Lease, [program = "", ...args]: readonly string[]): Promise<void> {
  const child = spawn(program, args, { stdio: "inherit" });
  const exited = new Promise<Error | number | string>((resolve) => {
    child.once("error", resolve).once("exit", (code, signal) => resolve(code ?? String(signal)));
  });
  const tree = child.pid === undefined ? null : new ProcessTree(child.pid);
  const pollMs = Math.min(RETRY_MS, lease.ttlMs / 20);
  let [isLost, isInterrupted] = [false, false];
  const forwardSignal = (signal: NodeJS.Signals): void => {
    // A terminal already sends SIGINT to all the processes, and many programs take a second SIGINT to mean "don't clean up".
    tree?.kill(signal, signal === "SIGINT" ? "root" : "all");
    isInterrupted = true;
  };
  const renewing = setInterval(() => void (isLost || lease.renew()), lease.ttlMs / 5);
  const watching = setInterval(() => {
    const leftMs = lease.untilMs - performance.now();
    if (leftMs <= 0) tree?.kill("SIGKILL");
    else if (leftMs <= SHUTDOWN_FRACTION * lease.ttlMs && !isLost) tree?.kill("SIGTERM");
    isLost ||= leftMs <= SHUTDOWN_FRACTION * lease.ttlMs;
  }, pollMs);
  process.on("SIGINT", forwardSignal).on("SIGTERM", forwardSignal);
  const outcome = await exited;
  // A program that was stopped may leave child processes that continue its work, so wait for those too.
  while ((isLost || isInterrupted) && tree?.living().length) await sleep(pollMs);
  process.off("SIGINT", forwardSignal).off("SIGTERM", forwardSignal);
  clearInterval(renewing);
  clearInterval(watching);
  if (outcome instanceof Error) throw new CliError(EXIT.usage, `cannot run ${program}: ${outcome.message}`);
  if (isLost) throw new CliError(EXIT.unavailable, `the lease could not be renewed, so ${program} was ended`);
  if (outcome !== 0) throw new CliError(EXIT.failed, `${program} ended with ${outcome}`);
}
