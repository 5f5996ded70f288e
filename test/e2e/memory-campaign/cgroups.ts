// Memory cgroups of version 1 and 2. They are created only inside this process's own cgroup, so that the limits of the
// machine still apply to them.

import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { until } from "../cluster.ts";

/** `swap` exists only if the kernel counts swap. In version 1, it limits the sum of memory and swap. */
const FILES = {
  1: { limit: "memory.limit_in_bytes", swap: "memory.memsw.limit_in_bytes", events: "memory.oom_control" },
  2: { limit: "memory.max", swap: "memory.swap.max", events: "memory.events" },
} as const;

export interface OwnCgroup {
  readonly version: keyof typeof FILES;
  readonly folder: string;
}

const textOf = (...path: string[]): string => readFileSync(join(...path), "utf8");

/** Finds a process's memory cgroup from its files `cgroup` and `mountinfo` in /proc. */
export function memoryCgroupOf(memberships: string, mounts: string): OwnCgroup {
  const inVersion1 = /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(.*)$/m.exec(memberships)?.[1];
  const path = inVersion1 ?? /^0::(.*)$/m.exec(memberships)?.[1];
  const type = inVersion1 === undefined ? / - cgroup2 / : / - cgroup .*\bmemory\b/;
  const mount = mounts.split("\n").find((line) => type.test(line));
  // A container may mount only its own part of the hierarchy.
  const [root, folder] = mount?.split(" ").slice(3) ?? [];
  if (path === undefined || root === undefined || folder === undefined || relative(root, path).startsWith(".."))
    throw new Error("this process's memory cgroup is not mounted");
  return { version: inVersion1 === undefined ? 2 : 1, folder: join(folder, relative(root, path)) };
}

export class Cgroups {
  readonly #own: OwnCgroup = memoryCgroupOf(textOf("/proc/self/cgroup"), textOf("/proc/self/mountinfo"));
  readonly #folders: string[] = [];
  #restoreOwn = (): void => {};

  /** Creates one cgroup for each name. Throws, and leaves nothing behind, if this process may not do that. */
  constructor(names: readonly string[], limitBytes: number) {
    const { limit, swap } = FILES[this.version];
    try {
      if (this.version === 2) this.#enableController();
      for (const name of names) {
        const folder = this.#folderOf(name);
        mkdirSync(folder);
        this.#folders.push(folder);
        writeFileSync(join(folder, limit), String(limitBytes), { flag: "r+" });
        if (existsSync(join(folder, swap)))
          writeFileSync(join(folder, swap), this.version === 1 ? `${limitBytes}` : "0");
      }
    } catch (error) {
      this.#removeEmpty();
      throw error;
    }
  }

  get version(): OwnCgroup["version"] {
    return this.#own.version;
  }

  /** Stands before a command line, so that the program is in the cgroup before it allocates anything. */
  prefix(name: string): string[] {
    return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', join(this.#folderOf(name), "cgroup.procs")];
  }

  /** How many processes the kernel has killed at this cgroup's limit. */
  kills(name: string): number {
    return Number(/^oom_kill (\d+)$/m.exec(textOf(this.#folderOf(name), FILES[this.version].events))?.[1] ?? 0);
  }

  /** Waits for the last processes, such as a killed node's children, and removes the cgroups. */
  async remove(): Promise<void> {
    const areEmpty = async (): Promise<boolean> => this.#folders.every((one) => textOf(one, "cgroup.procs") === "");
    await until(`no process is left in ${this.#folders.join(", ")}`, areEmpty, 10_000);
    this.#removeEmpty();
  }

  #removeEmpty(): void {
    for (const folder of this.#folders.splice(0)) rmdirSync(folder);
    this.#restoreOwn();
  }

  #folderOf(name: string): string {
    return join(this.#own.folder, `starling-${process.pid}-${name}`);
  }

  /** In version 2, a cgroup other than the root can limit its children only while it has no processes itself. So this
   *  process moves into a child of its own. It never moves another process. */
  #enableController(): void {
    const { folder } = this.#own;
    const control = join(folder, "cgroup.subtree_control");
    if (/\bmemory\b/.test(textOf(control))) return;
    if (textOf(folder, "cgroup.procs").trim() !== String(process.pid))
      throw new Error("this process shares its cgroup of version 2 with other processes");
    const child = this.#folderOf("clients");
    const moveTo = (target: string): void => writeFileSync(join(target, "cgroup.procs"), String(process.pid));
    mkdirSync(child);
    this.#restoreOwn = () => {
      writeFileSync(control, "-memory");
      moveTo(folder);
      rmdirSync(child);
    };
    moveTo(child);
    writeFileSync(control, "+memory");
  }
}
