import { readdirSync, readFileSync } from "node:fs";
import { atOnce, type Load, type Measured } from "./load.ts";
import { sleep } from "./member.ts";
import { progress } from "./plan.ts";

// What a request costs its server, by the accounts of Linux.

export interface Server {
  readonly name: string;
  /** Their threads and child processes count, too. */
  readonly processes: readonly { readonly pid: number }[];
  readonly load: Load;
  /** Makes it do work that it would put off for minutes. */
  flush?(): Promise<void>;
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
export async function costsOf(
  servers: readonly Server[],
  seconds: number,
  settleSeconds: number,
  run = atOnce,
): Promise<Cost[]> {
  await settle(servers, settleSeconds);
  const started = servers.map((server) => ({ server, before: usageOf(server) }));
  const loads = servers.map(({ load }) => load);
  const measured = await run(loads, seconds);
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
async function settle(servers: readonly Server[], seconds: number): Promise<void> {
  await Promise.all([...servers.map((server) => server.flush?.()), sleep(1_000 * seconds - LOOK_MS)]);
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

function usageOf({ processes }: Server): Usage {
  const pids = processes.flatMap(({ pid }) => familyOf(pid));
  const sum = (of: (pid: number) => number): number => pids.reduce((total, pid) => total + of(pid), 0);
  return { processorUs: TICK_US * sum(ticksOf), diskBytes: sum(writtenBytesOf) };
}

function familyOf(pid: number): number[] {
  const threads = unlessGone(() => readdirSync(`/proc/${pid}/task`), []);
  const children = threads.flatMap((thread) => read(pid, `task/${thread}/children`).match(/\d+/g) ?? []);
  return [pid, ...children.map(Number).flatMap(familyOf)];
}

/** User and system time, with that of children that have ended. */
function ticksOf(pid: number): number {
  const fields = read(pid, "stat")
    .replace(/^.*\) /, "")
    .split(" ");
  return fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0);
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
