import { readdirSync, readFileSync } from "node:fs";
import { atOnce, type Load, type Measured } from "./load.ts";
import { sleep } from "./member.ts";
import { progress } from "./plan.ts";

// What a request costs its server, by the accounts of Linux.

export interface Processes {
  readonly name: string;
  /** Their threads and child processes count, too. */
  readonly processes: readonly { readonly pid: number }[];
}

export interface Server extends Processes {
  readonly load: Load;
}

/** Time and bytes are those for each request. */
export interface Cost extends Measured {
  readonly name: string;
  readonly processorUs: number;
  readonly diskBytes: number;
}

interface Usage {
  readonly processorUs: number;
  readonly diskBytes: number;
}

const TICK_US = 10_000;
const LOOK_MS = 500;
/** A process counts as idle if it takes no more than this share of a core. */
const IDLE_SHARE = 0.06;
const LOOKS_MAX = 30;

/** Loads all servers during the same seconds, so that each change of the machine's speed falls on all alike. The accounts are read
 *  while the servers are idle: work that follows an answer counts. */
export async function costsOf(servers: readonly Server[], seconds: number, settleSeconds: number): Promise<Cost[]> {
  await settle(servers, settleSeconds);
  const started = servers.map((server) => ({ server, before: usageOf(server) }));
  const loads = servers.map(({ load }) => load);
  const measured = await atOnce(loads, seconds);
  await settle(servers, settleSeconds);
  return started.map(({ server, before }, i) => {
    const seen = measured[i] as Measured;
    const after = usageOf(server);
    return {
      ...seen,
      name: server.name,
      processorUs: (after.processorUs - before.processorUs) / seen.requests,
      diskBytes: (after.diskBytes - before.diskBytes) / seen.requests,
    };
  });
}

/** Waits for the timers that start late work, and then for the end of that work. */
export async function settle(servers: readonly Processes[], seconds: number): Promise<void> {
  await sleep(Math.max(0, 1_000 * seconds - LOOK_MS));
  let busy: string[] = [];
  for (let look = 0; look < LOOKS_MAX; look++) {
    const before = servers.map((server) => ({ server, us: usageOf(server).processorUs }));
    await sleep(LOOK_MS);
    busy = before
      .filter(
        ({ server, us }) => usageOf(server).processorUs - us > IDLE_SHARE * 1_000 * LOOK_MS * server.processes.length,
      )
      .map(({ server }) => server.name);
    if (busy.length === 0) return;
  }
  progress(`${busy.join(" and ")} did not become idle, so some work is counted in the wrong measurement`);
}

export function usageOf({ processes }: Processes): Usage {
  const pids = processes.flatMap(({ pid }) => familyOf(pid));
  const sum = (of: (pid: number) => number): number => pids.reduce((total, pid) => total + of(pid), 0);
  return { processorUs: sum(processorUsOf), diskBytes: sum(writtenBytesOf) };
}

export interface Footprint {
  readonly residentBytes: number;
  /** With sockets. */
  readonly openFiles: number;
}

/** Of a process and its children. Memory that they share counts once, and so does their program. */
export function footprintOf({ pid }: { readonly pid: number }): Footprint {
  const sum = (of: (pid: number) => number): number => familyOf(pid).reduce((total, one) => total + of(one), 0);
  const ownBytes = sum((one) => bytesIn(one, "smaps_rollup", "Pss_Anon") + bytesIn(one, "smaps_rollup", "Pss_Shmem"));
  return {
    residentBytes: ownBytes + bytesIn(pid, "status", "RssFile"),
    openFiles: sum((one) => unlessGone(() => readdirSync(`/proc/${one}/fd`).length, 0)),
  };
}

/** The most resident memory since the process started. */
export const peakBytesOf = ({ pid }: { readonly pid: number }): number => bytesIn(pid, "status", "VmHWM");

function bytesIn(pid: number, file: string, field: string): number {
  return 1_024 * Number(new RegExp(`^${field}:\\s*(\\d+) kB`, "m").exec(read(pid, file))?.[1] ?? 0);
}

const threadsOf = (pid: number): string[] => unlessGone(() => readdirSync(`/proc/${pid}/task`), []);

function familyOf(pid: number): number[] {
  const children = threadsOf(pid).flatMap((thread) => read(pid, `task/${thread}/children`).match(/\d+/g) ?? []);
  return [pid, ...children.map(Number).flatMap(familyOf)];
}

/** With the time of children that have ended. A process's own ticks are rounded down, which hides much of the work of 64 processes.
 *  The times of its threads are exact, but leave out threads that have ended. So the larger sum is the better one. */
function processorUsOf(pid: number): number {
  const fields = read(pid, "stat")
    .replace(/^.*\) /, "")
    .split(" ");
  const ticksUs = (at: number): number => TICK_US * (Number(fields[at] ?? 0) + Number(fields[at + 1] ?? 0));
  const ofThreads = threadsOf(pid).map((thread) => Number(read(pid, `task/${thread}/schedstat`).split(" ")[0]));
  return Math.max(ticksUs(11), ofThreads.reduce((sum, ns) => sum + ns, 0) / 1_000) + ticksUs(13);
}

/** Linux adds the bytes of a child that has ended to those of its parent. */
function writtenBytesOf(pid: number): number {
  return Number(/^write_bytes: (\d+)/m.exec(read(pid, "io"))?.[1] ?? 0);
}

const read = (pid: number, file: string): string => unlessGone(() => readFileSync(`/proc/${pid}/${file}`, "utf8"), "");

/** A thread or a child may end while it is looked at. */
function unlessGone<T>(look: () => T, otherwise: T): T {
  try {
    return look();
  } catch (error) {
    if (["ENOENT", "ESRCH"].includes((error as NodeJS.ErrnoException).code ?? "")) return otherwise;
    throw error;
  }
}
