// Holds processes to a memory limit, and measures their peaks. The limit is a real cgroup where this process may create
// one. Elsewhere, a process is killed as soon as a sample of its anonymous memory exceeds the limit.

import type { ChildProcess } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { Cgroups } from "./cgroups.ts";

const SAMPLE_MS = 25;
/** Finding a process's children takes a read for each of its threads, so it is done less often. */
const SAMPLES_PER_SEARCH = 20;

/** The most anonymous memory in a sample, in bytes. A cgroup's own peak says nothing, because the page cache fills it. */
export interface Peaks {
  readonly ever: number;
  readonly recent: number;
}

export class MemoryLimit {
  /** How the limit is enforced, for the report. */
  readonly method: string;
  readonly #limitBytes: number;
  readonly #cgroups: Cgroups | undefined;
  readonly #peaks = new Map<string, Peaks>();
  readonly #killed = new Set<string>();

  constructor(names: readonly string[], limitBytes: number, mayUseCgroups: boolean) {
    this.#limitBytes = limitBytes;
    try {
      if (!mayUseCgroups) throw new Error("not wanted");
      this.#cgroups = new Cgroups(names, limitBytes);
      this.method = `a cgroup of version ${this.#cgroups.version}`;
    } catch (error) {
      this.method = `samples of its anonymous memory (no cgroup: ${(error as Error).message})`;
    }
  }

  get isCgroup(): boolean {
    return this.#cgroups !== undefined;
  }

  /** What must stand before the process's command line. */
  prefix(name: string): string[] {
    return this.#cgroups?.prefix(name) ?? [];
  }

  /** Samples a process and its descendants until it ends. */
  watch(name: string, child: ChildProcess): void {
    let family: string[] = [];
    let samples = 0;
    const timer = setInterval(() => {
      if (samples++ % SAMPLES_PER_SEARCH === 0) family = familyOf(String(child.pid));
      const bytes = family.reduce((sum, pid) => sum + anonymousBytesOf(pid), 0);
      const { ever, recent } = this.peaksOf(name);
      this.#peaks.set(name, { ever: Math.max(ever, bytes), recent: Math.max(recent, bytes) });
      if (this.isCgroup || bytes <= this.#limitBytes) return;
      this.#killed.add(name);
      child.kill("SIGKILL");
    }, SAMPLE_MS);
    child.once("exit", () => clearInterval(timer));
  }

  /** Whether the limit has ended the process, or one of its descendants. */
  hasKilled(name: string): boolean {
    return this.#cgroups ? this.#cgroups.kills(name) > 0 : this.#killed.has(name);
  }

  peaksOf(name: string): Peaks {
    return this.#peaks.get(name) ?? { ever: 0, recent: 0 };
  }

  resetRecentPeaks(): void {
    for (const [name, { ever }] of this.#peaks) this.#peaks.set(name, { ever, recent: 0 });
  }

  /** To be called after the processes were killed. */
  async remove(): Promise<void> {
    await this.#cgroups?.remove();
  }
}

/** A process or thread may end at any moment, and its files in /proc vanish with it. */
function unlessEnded<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (!["ENOENT", "ESRCH"].includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
    return undefined;
  }
}

function familyOf(pid: string): string[] {
  const threads = unlessEnded(() => readdirSync(`/proc/${pid}/task`)) ?? [];
  const childrenOf = (thread: string): string[] =>
    unlessEnded(() => readFileSync(`/proc/${pid}/task/${thread}/children`, "utf8"))?.match(/\d+/g) ?? [];
  return [pid, ...threads.flatMap(childrenOf).flatMap(familyOf)];
}

function anonymousBytesOf(pid: string): number {
  const status = unlessEnded(() => readFileSync(`/proc/${pid}/status`, "utf8")) ?? "";
  return 1024 * Number(/^RssAnon:\s+(\d+)/m.exec(status)?.[1] ?? 0);
}
