// The device of a browser: IndexedDB, a Web Lock and a BroadcastChannel, all under the name of the local store.

import { refused } from "../json.ts";
import type { Device, Edit, News, Stored } from "./device.ts";
import type { OfflineStorage } from "./storage/types.ts";

const TABLES = ["copy", "queue"];
const NO_BROWSER = "a copy needs a storage, or a browser with https or localhost";

/** The default storage of local stores. */
export const browserStorage: OfflineStorage = {
  open: openBrowser,
  async names() {
    if (!globalThis.indexedDB) throw refused(NO_BROWSER);
    return (await indexedDB.databases()).flatMap(({ name }) => name ?? []);
  },
};

export async function openBrowser(name: string): Promise<Device> {
  if (!globalThis.navigator?.locks || !globalThis.indexedDB) throw refused(NO_BROWSER);
  const opening = indexedDB.open(name, 1);
  // A later version must never delete `queue`.
  opening.onupgradeneeded = () => {
    opening.result.createObjectStore("copy", { autoIncrement: true });
    opening.result.createObjectStore("queue", { keyPath: "n", autoIncrement: true });
  };
  const database = await resultOf(opening);
  const channel = new BroadcastChannel(name);
  const end = new AbortController();
  const removal = `removal of ${name}`;
  let isRemoved = false;
  const all = <T>(from: IDBTransaction, table: string, range?: IDBKeyRange): Promise<T[]> =>
    resultOf(from.objectStore(table).getAll(range));
  // When disk space runs short, a browser deletes the data of sites that haven't requested this. Some browsers prompt the user.
  navigator.storage.persist().catch(() => {});
  return {
    read() {
      const reading = database.transaction(TABLES);
      return Promise.all([all<Stored>(reading, "copy"), all<Edit>(reading, "queue")]);
    },
    queued: async (after) => all(database.transaction("queue"), "queue", IDBKeyRange.lowerBound(after, true)),
    async write(changes, ifQueued) {
      const key = await new Promise((resolve, reject) => {
        // By default, the last seconds of writes may be lost when the battery dies.
        const writing = database.transaction(TABLES, "readwrite", { durability: "strict" });
        if (ifQueued)
          writing.objectStore("queue").count(ifQueued).onsuccess = ({ target }) =>
            (target as IDBRequest).result || writing.abort();
        const [first] = changes.map(([table, key, value]) => {
          const store = writing.objectStore(table);
          try {
            return value
              ? store.put(value, table === "copy" ? key : undefined)
              : key
                ? store.delete(key)
                : store.clear();
          } catch (error) {
            // Otherwise the changes before this one would be committed.
            writing.abort();
            throw error;
          }
        });
        writing.oncomplete = () => resolve(first?.result);
        writing.onabort = () => (writing.error ? reject(writing.error) : resolve(null));
      });
      // Another tab may have checked the queue just before this write, and be about to delete it.
      if (await navigator.locks.request(removal, { mode: "shared" }, () => isRemoved))
        throw new Error("the copy is removed");
      return key;
    },
    remove: (check) =>
      navigator.locks.request(removal, () => check().then(() => resultOf(indexedDB.deleteDatabase(name)))),
    close() {
      end.abort();
      channel.close();
      database.close();
    },
    lock: (lead) => void navigator.locks.request(name, lead),
    tell: (news) => channel.postMessage(news),
    listen(onNews) {
      channel.onmessage = ({ data }) => onNews(data as News);
      // An open tab would block the removal of the database, and any upgrade of its version.
      database.onversionchange = database.onclose = (event: Partial<IDBVersionChangeEvent>) => {
        isRemoved = !event.newVersion;
        onNews({ isClosed: true });
      };
      for (const event of ["online", "offline", "visibilitychange"]) {
        const news = { wake: event.endsWith("line") ? "anew" : "now" } as const;
        const wake = (): void => {
          channel.postMessage(news);
          onNews(news);
        };
        addEventListener(event, wake, { signal: end.signal });
      }
    },
    nowMs: Date.now,
    monotonicMs: () => performance.now(),
    after(ms, call) {
      const timer = setTimeout(call, ms);
      return () => clearTimeout(timer);
    },
    random: Math.random,
    newName: () => crypto.randomUUID(),
  };
}

function resultOf<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}
