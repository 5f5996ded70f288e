import type { ChildProcess } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";

const START_MS = 20_000;

/** A server that the benchmark runs as a process of its own; it may be killed and started again with the same data. */
export class Member {
  readonly name: string;
  /** Where clients reach it. */
  readonly url: string;
  readonly #spawn: () => ChildProcess;
  #child: ChildProcess;

  constructor(name: string, url: string, spawn: () => ChildProcess) {
    this.name = name;
    this.url = url;
    this.#spawn = spawn;
    this.#child = spawn();
  }

  get pid(): number {
    return this.#child.pid ?? -1;
  }

  /** The signal or the code with which it has exited; null while it runs. */
  get exit(): string | number | null {
    return this.#child.signalCode ?? this.#child.exitCode;
  }

  /** At once, as a crash would. Resolves when it is gone. */
  async kill(): Promise<void> {
    await end(this.#child, "SIGKILL");
  }

  startAgain(): void {
    this.#child = this.#spawn();
  }

  async stop(): Promise<void> {
    await end(this.#child);
  }
}

/** How the members of a cluster reach each other. */
export interface Wiring {
  /** Returns the port at which the others reach this port of the member `name`. */
  expose(name: string, port: number): Promise<number>;
  /** Is called as soon as a member's process exists. */
  attach(member: Member): void;
}

export const DIRECT: Wiring = { expose: async (_, port) => port, attach: () => {} };

const TICKS_PER_SECOND = 100;

/** User and system time since its start; not a number where there is no /proc. */
export function cpuSecondsOf({ pid }: Pick<Member, "pid">): number {
  const file = `/proc/${pid}/stat`;
  if (!existsSync(file)) return Number.NaN;
  const fields = readFileSync(file, "utf8")
    .replace(/^.*\) /, "")
    .split(" ");
  return (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND;
}

export async function answers(url: string, withinMs = START_MS): Promise<void> {
  const isOk = (): Promise<boolean> =>
    fetch(url).then(
      (response) => response.ok,
      () => false, // nobody listens yet
    );
  await until(`${url} answers`, isOk, withinMs);
}

/** Throws when it doesn't come true in time. */
export async function until(what: string, isSo: () => Promise<boolean>, withinMs = START_MS): Promise<void> {
  for (const endMs = performance.now() + withinMs; performance.now() < endMs;) {
    if (await isSo()) return;
    await sleep(50);
  }
  throw new Error(`not within ${withinMs} ms: ${what}`);
}

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

export async function end(child: ChildProcess, signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const gone = new Promise((resolve) => child.once("exit", resolve));
  child.kill(signal);
  const timer = setTimeout(() => child.kill("SIGKILL"), 5_000);
  await gone;
  clearTimeout(timer);
}

/** A port to count from, by chance: below those that systems give to clients, which wrk leaves taken for a minute. */
export function somePort(from: number): number {
  return from + Math.floor(Math.random() * 4_000);
}
