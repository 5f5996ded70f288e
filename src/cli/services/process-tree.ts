import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";

// A program with all that it has started. A shell script that is ended leaves its present command running. A process group of its own
// would hold them together, but Node makes one only with a new session, in which the program would lose its terminal.

type Parents = ReadonlyMap<number, number>;

export class ProcessTree {
  readonly #root: number;
  #pids: ReadonlySet<number>;

  constructor(root: number) {
    this.#root = root;
    this.#pids = new Set([root]);
  }

  /** The processes that run. It remembers them, since a process whose parent has ended can't be found from the root. */
  living(): number[] {
    const parents = parentsOfAll();
    const pids = new Set([...this.#pids].filter((pid) => parents?.has(pid) ?? signal(pid, 0)));
    // A Set's loop also visits what is added to it.
    for (const pid of pids) for (const [child, parent] of parents ?? []) if (parent === pid) pids.add(child);
    this.#pids = pids;
    return [...pids];
  }

  kill(name: NodeJS.Signals, whom: "root" | "all" = "all"): void {
    for (const pid of this.living()) if (whom === "all" || pid === this.#root) signal(pid, name);
  }
}

/** False if the process has ended. */
function signal(pid: number, name: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, name);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EPERM";
  }
}

/** By process, its parent. Zombies are left out. Null on a system without `/proc` and `ps`, such as Windows. */
function parentsOfAll(): Parents | null {
  const lines = existsSync("/proc/self/stat") ? linesOfProc() : linesOfPs();
  const living = lines?.map((line) => line.trim().split(/\s+/)).filter(([, state = "Z"]) => !state.startsWith("Z"));
  return living ? new Map(living.map(([pid, , parent]) => [Number(pid), Number(parent)])) : null;
}

/** Each line begins with a process, its state and its parent. */
function linesOfProc(): string[] {
  return readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => {
      try {
        return readFileSync(`/proc/${pid}/stat`, "latin1").replace(/\(.*\)/s, "");
      } catch {
        return []; // it has ended meanwhile
      }
    });
}

function linesOfPs(): string[] | null {
  try {
    return execFileSync("ps", ["-A", "-o", "pid=", "-o", "stat=", "-o", "ppid="], { encoding: "utf8" }).split("\n");
  } catch {
    return null;
  }
}
