// The IndexedDB database of a local store. A browser may close a connection at any time, as Safari does in background
// tabs. It sends the same event when it deletes a site's data, so only the next connection shows what has happened.

import { StarlingError } from "../errors.ts";
import { REMOVED } from "./device.ts";
import { makeTurns } from "./turns.ts";

export const TABLES: string[] = ["copy", "queue"];
/** The names of the errors that browsers give when a connection breaks. */
const BROKEN = ["AbortError", "InvalidStateError", "UnknownError"];
/** Work is repeated on a new connection after each of these pauses. */
const PAUSES_MS = [0, 200, 1_000];
const DELETED = "this copy was deleted while its database was disconnected, as when the browser clears a site's data";
const UPGRADED = "a later version of the library has opened this copy";

/** A `Change` whose value IndexedDB can store. */
export type StorableChange = readonly [table: string, key?: IDBValidKey | undefined, value?: unknown];

export class Database {
  /** Called when the database can't be used any more. */
  onEnd?: (why: string) => void;
  readonly #name: string;
  /** One task runs at a time, so that a repeated write can't be overtaken by a later one. */
  readonly #inTurn = makeTurns();
  #connection?: IDBDatabase;
  #needsConnection = true;
  /** The names of the database's tables, which tell it from a later database of the same name. */
  #identity?: string;
  #whyEnded?: string;
  #isClosed = false;

  private constructor(name: string) {
    this.#name = name;
  }

  /** Creates the database if it doesn't exist. */
  static async open(name: string): Promise<Database> {
    const database = new Database(name);
    await database.#check();
    return database;
  }

  /** Runs work after all earlier work, and repeats it if the connection breaks.
   *  @param work with `isRetry`, an earlier attempt has an unknown outcome */
  async run<T>(work: (connection: IDBDatabase, isRetry: boolean) => Promise<T>): Promise<T> {
    if (this.#isClosed) throw this.#closed();
    return this.#inTurn(async () => {
      for (let tries = 0; ; tries++)
        try {
          if (this.#needsConnection && !this.#whyEnded) await this.#connect();
          if (this.#whyEnded) throw this.#closed();
          return await work(this.#connection as IDBDatabase, tries > 0);
        } catch (error) {
          // Chromium aborts transactions before it reports the close, so only the error can tell.
          if (!BROKEN.includes((error as Error).name)) throw error;
          this.#needsConnection = true;
          const pauseMs = PAUSES_MS[tries];
          if (pauseMs === undefined) throw error;
          await new Promise((resolve) => setTimeout(resolve, pauseMs));
        }
    });
  }

  /** Rejects if the database is known to be deleted. */
  async mustExist(): Promise<void> {
    if (this.#needsConnection) await this.#check().catch(() => {});
    if (this.#whyEnded && this.#whyEnded !== UPGRADED) throw this.#closed();
  }

  /** Work that was requested earlier still runs. */
  close(): void {
    this.#isClosed = true;
    void this.#inTurn(() => this.#connection?.close());
  }

  #check(): Promise<void> {
    return this.run(async () => {});
  }

  async #connect(): Promise<void> {
    const opening = indexedDB.open(this.#name, 1);
    let isDeleted = false;
    opening.onupgradeneeded = () => {
      // A new database would look like a copy with nothing to send, and would undo a sign-out.
      isDeleted = this.#identity !== undefined;
      if (isDeleted) opening.transaction?.abort();
      else createTables(opening.result);
    };
    let connection: IDBDatabase;
    try {
      connection = await resultOf(opening);
    } catch (error) {
      if (isDeleted) return this.#end(DELETED);
      if (this.#identity && (error as Error).name === "VersionError") return this.#end(UPGRADED);
      throw error;
    }
    this.#connection?.close();
    this.#connection = connection;
    this.#needsConnection = false;
    const identity = [...connection.objectStoreNames].join();
    this.#identity ??= identity;
    if (identity !== this.#identity) return this.#end(DELETED);
    // An open tab would block the removal of the database, and any upgrade of its version.
    connection.onversionchange = ({ newVersion }) => this.#end(newVersion ? UPGRADED : REMOVED);
    connection.onclose = () => {
      this.#needsConnection = true;
      // If this fails, the next work tries again, and reports the error.
      this.#check().catch(() => {});
    };
  }

  #end(why: string): void {
    this.#connection?.close();
    this.#whyEnded ??= why;
    this.onEnd?.(this.#whyEnded);
  }

  #closed(): StarlingError {
    return new StarlingError("closed", this.#whyEnded ?? "this copy is closed", 0);
  }
}

/** A later version must never delete `queue`. */
function createTables(connection: IDBDatabase): void {
  connection.createObjectStore("copy", { autoIncrement: true });
  connection.createObjectStore("queue", { keyPath: "n", autoIncrement: true });
  // This table stays empty. Its name identifies the database in a place that earlier releases neither read nor clear.
  connection.createObjectStore(`id ${crypto.randomUUID()}`);
}

/** One attempt at `Device.write`. */
export function commit(
  connection: IDBDatabase,
  changes: readonly StorableChange[],
  ifQueued?: number,
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    // By default, the last seconds of writes may be lost when the battery dies.
    const writing = connection.transaction(TABLES, "readwrite", { durability: "strict" });
    let isSkipped = false;
    if (ifQueued)
      writing.objectStore("queue").count(ifQueued).onsuccess = ({ target }) => {
        isSkipped = !(target as IDBRequest).result;
        if (isSkipped) writing.abort();
      };
    const [first] = changes.map(([table, key, value]) => {
      const store = writing.objectStore(table);
      try {
        if (value) return store.put(value, table === "copy" ? key : undefined);
        return key ? store.delete(key) : store.clear();
      } catch (error) {
        // Otherwise the changes before this one would be committed.
        writing.abort();
        throw error;
      }
    });
    writing.oncomplete = () => resolve(first?.result);
    writing.onabort = () =>
      isSkipped ? resolve(null) : reject(writing.error ?? new DOMException("the write was aborted", "AbortError"));
  });
}

export function resultOf<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}
