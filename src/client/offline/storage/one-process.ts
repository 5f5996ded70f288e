// The lock, the channel and the timers of local stores whose database only one process uses.

import { StarlingError } from "../../errors.ts";
import { fileOf, responseOf } from "../../portable-files.ts";
import { type Device, type News, REMOVED } from "../device.ts";
import { type InTurn, makeTurns } from "../turns.ts";
import { checkRuntime } from "./runtime.ts";
import type { Disk, Disks, OfflineStorage } from "./types.ts";

/** One open instance of a local store. */
interface Tab {
  hear?: (news: News) => void;
  readonly timers: Set<ReturnType<typeof setTimeout>>;
  /** Passes the lock on, if this tab has it. */
  unlock?: () => void;
}

/** What all open instances of a local store share. */
interface Shared {
  readonly tabs: Set<Tab>;
  readonly withLock: InTurn;
  /** Serializes the calls of all tabs, so that no write comes between the check of a removal and its deletion. */
  readonly inTurn: InTurn;
  /** The reads of such a check can't wait in that queue, but the disk still gets one call at a time. */
  readonly onDisk: InTurn;
  /** Undefined before the first open, and after a removal. */
  disk?: Disk | undefined;
}

/** Creates a storage from a database that no other process uses. A local store can be open several times in this
 *  process. */
export function storageOn(disks: Disks): Required<OfflineStorage> {
  const stores = new Map<string, Shared>();
  let closing: Promise<void> | undefined;
  const checkOpen = (): void => {
    if (closing) throw new StarlingError("closed", "this storage is closed", 0);
  };
  const close = async (): Promise<void> => {
    for (const shared of stores.values()) endAll(shared, "the storage of this copy was closed");
    for (const { inTurn } of stores.values()) await inTurn(() => {});
    await disks.close?.();
  };
  return {
    async open(name, options) {
      checkOpen();
      checkRuntime(options);
      const shared = stores.get(name) ?? {
        tabs: new Set(),
        onDisk: makeTurns(),
        withLock: makeTurns(),
        inTurn: makeTurns(),
      };
      stores.set(name, shared);
      return shared.inTurn(async () => {
        shared.disk ??= await disks.open(name);
        checkOpen();
        return deviceOf(shared, shared.disk);
      });
    },
    async names() {
      checkOpen();
      return disks.names();
    },
    close: () => (closing ??= close()),
  };
}

function deviceOf(shared: Shared, disk: Disk): Device {
  const { tabs, onDisk, withLock, inTurn } = shared;
  const tab: Tab = { timers: new Set() };
  tabs.add(tab);
  const ifOpen = <T>(work: () => Promise<T>): Promise<T> => (tabs.has(tab) ? work() : Promise.reject(closed()));
  const ifThere = <T>(work: () => Promise<T>): Promise<T> =>
    onDisk(() => (shared.disk === disk ? work() : Promise.reject(closed())));
  let isChecking = false;
  const afterWrites = <T>(work: () => Promise<T>): Promise<T> =>
    ifOpen(() => (isChecking ? ifThere(work) : inTurn(() => ifThere(work))));
  return {
    read: () => afterWrites(() => disk.read()),
    queued: (after) => afterWrites(() => disk.queued(after)),
    write: (changes, ifQueued) => ifOpen(() => inTurn(() => ifThere(() => disk.write(changes, ifQueued)))),
    remove: (check) =>
      ifOpen(() =>
        inTurn(async () => {
          isChecking = true;
          try {
            await check();
          } finally {
            isChecking = false;
          }
          await ifThere(() => disk.remove());
          shared.disk = undefined;
          endAll(shared, REMOVED);
        }),
      ),
    close: () => end(shared, tab),
    lock: (lead) =>
      void withLock(async () => {
        if (!tabs.has(tab)) return;
        await new Promise<void>((resolve) => {
          tab.unlock = resolve;
          void lead().finally(resolve);
        });
      }),
    tell(news) {
      for (const other of tabs.has(tab) ? tabs : [])
        if (other !== tab) void Promise.resolve().then(() => tabs.has(other) && other.hear?.(news));
    },
    listen(hear) {
      tab.hear = hear;
    },
    nowMs: Date.now,
    monotonicMs: () => performance.now(),
    after(ms, call) {
      if (!tabs.has(tab)) return () => {};
      const timer = setTimeout(() => tab.timers.delete(timer) && call(), ms);
      tab.timers.add(timer);
      return () => void (tab.timers.delete(timer) && clearTimeout(timer));
    },
    random: Math.random,
    fileOf,
    responseOf,
    newName: () =>
      Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join(""),
  };
}

/** Cancels all timers, so that the program can exit. */
function end({ tabs }: Shared, tab: Tab): void {
  tabs.delete(tab);
  for (const timer of tab.timers) clearTimeout(timer);
  tab.timers.clear();
  tab.unlock?.();
}

function endAll(shared: Shared, why: string): void {
  for (const tab of [...shared.tabs]) {
    end(shared, tab);
    tab.hear?.({ isClosed: true, why });
  }
}

function closed(): StarlingError {
  return new StarlingError("closed", "this copy is closed", 0);
}
