// `starlingdb/client/offline/test-kit`: checks a storage. It needs no test framework, so it also runs in an app on a phone.

import type { Device } from "../device.ts";
import type { OfflineStorage } from "../storage/types.ts";
import { CHECKS, type Trial } from "./checks.ts";

// A call that hangs is a failure too.
const CHECK_MS = 30_000;

export interface Failure {
  readonly check: string;
  readonly error: unknown;
}

/** Resolves with the names of the checks, if all pass. Otherwise it rejects with an error whose `failures` lists the
 *  failed ones. It creates its own local stores, and removes them.
 *  @param start opens the storage, each time on the same data. It is called again after each `close` of the storage. */
export async function checkStorage(start: () => OfflineStorage | Promise<OfflineStorage>): Promise<string[]> {
  const failures: Failure[] = [];
  const run = Math.random().toString(36).slice(2);
  for (const [at, [check, work]] of Object.entries(CHECKS).entries())
    try {
      await inTime(attempt(start, `starling test ${run} ${at}`, work));
    } catch (error) {
      failures.push({ check, error });
    }
  if (failures.length === 0) return Object.keys(CHECKS);
  const lines = failures.map(({ check, error }) => `\n- ${check}: ${error}`);
  throw Object.assign(new Error(`the storage fails these checks:${lines.join("")}`), { failures });
}

async function attempt(
  start: () => OfflineStorage | Promise<OfflineStorage>,
  name: string,
  work: (trial: Trial) => Promise<void>,
): Promise<void> {
  let storage = await start();
  const devices: Device[] = [];
  const used = new Set<string>();
  const open = async (suffix = ""): Promise<Device> => {
    used.add(suffix);
    const device = await storage.open(name + suffix);
    device.listen(({ isClosed }) => isClosed && device.close());
    devices.push(device);
    return device;
  };
  const closeAll = (): void => {
    for (const device of devices.splice(0)) device.close();
  };
  const restart = async (): Promise<Device> => {
    closeAll();
    await storage.close?.();
    storage = await start();
    return open();
  };
  try {
    await work({ device: await open(), open, restart, isListed: async () => (await storage.names()).includes(name) });
  } finally {
    closeAll();
    try {
      for (const suffix of used) await (await open(suffix)).remove(async () => {});
    } finally {
      closeAll();
      await storage.close?.();
    }
  }
}

function inTime(work: Promise<void>): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`it has not ended after ${CHECK_MS / 1_000} s`)), CHECK_MS);
    void work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}
