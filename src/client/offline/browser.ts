// The device of a browser: IndexedDB, a Web Lock and a BroadcastChannel, all under the name of the local store.

import { refused } from "../json.ts";
import { BrowserFiles } from "./browser-files.ts";
import type { Change, Device, Edit, News, Stored } from "./device.ts";
import { commit, Database, resultOf, TABLES } from "./indexed-db.ts";
import type { OfflineStorage } from "./storage/types.ts";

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
  const database = await Database.open(name);
  const files = new BrowserFiles(database);
  const channel = new BroadcastChannel(name);
  const end = new AbortController();
  const removal = `removal of ${name}`;
  // When disk space runs short, a browser deletes the data of sites that haven't requested this. Some browsers prompt the user.
  navigator.storage.persist().catch(() => {});
  return {
    async read() {
      const [stored, edits] = await database.run((connection) => {
        const reading = connection.transaction(TABLES);
        return Promise.all([allIn<Stored>(reading, "copy"), allIn<Edit>(reading, "queue")]);
      });
      return [stored, edits.map(files.opened)];
    },
    queued: async (after) => (await database.run((connection) => queueAfter(connection, after))).map(files.opened),
    async write(changes, ifQueued) {
      const key = await database.run(async (connection, isRetry) => {
        // A transaction may have been committed although its connection broke. Only a new edit must not be written twice.
        const added = addedBy(changes);
        const earlier = isRetry && added && (await queueAfter(connection, 0)).find(({ name }) => name === added.name);
        if (earlier) return earlier.n;
        // Without a new edit, the first attempt may itself have deleted the edit that the write needs.
        return commit(connection, await files.storable(connection, changes), isRetry && !added ? undefined : ifQueued);
      });
      // Another tab may have checked the queue just before this write, and be about to delete it.
      await navigator.locks.request(removal, { mode: "shared" }, () => database.mustExist());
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
    tell: (news) => channel.postMessage(withEdits(news, files.cloneable)),
    listen(onNews) {
      channel.onmessage = ({ data }) => onNews(withEdits(data as News, files.opened));
      database.onEnd = (why) => onNews({ isClosed: true, why });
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

function allIn<T>(transaction: IDBTransaction, table: string, range?: IDBKeyRange): Promise<T[]> {
  return resultOf(transaction.objectStore(table).getAll(range));
}

function queueAfter(connection: IDBDatabase, n: number): Promise<Edit[]> {
  return allIn(connection.transaction("queue"), "queue", IDBKeyRange.lowerBound(n, true));
}

/** The edit that these changes add to the queue. It is always the first change, because its number is their result. */
function addedBy([first]: readonly Change[]): Omit<Edit, "n"> | undefined {
  return first?.[0] === "queue" && first[1] === undefined ? first[2] : undefined;
}

function withEdits(news: News, convert: (edit: Edit) => Edit): News {
  const { edits, gone } = news;
  return { ...news, ...(edits && { edits: edits.map(convert) }), ...(gone && { gone: gone.map(convert) }) };
}
