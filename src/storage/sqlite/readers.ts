import { InputError } from "../../kernel/assert.ts";
import { bodyBytes, readWithin } from "../byte-limit.ts";
import { closeAll } from "../close-all.ts";
import type { RowRead, SoughtKey } from "../store.ts";
import { storeClosed } from "../store-errors.ts";
import type { Connection } from "./connection.ts";
import { type RowOrSize, readRows, readSmallRows } from "./reads.ts";

// A pool of read connections, with batching of point reads.

// Limit on reads that wait for a connection. More: a disk stall holds more memory, and clients wait longer for a response that
// may come too late; fewer: a short stall causes reads to be refused.
const WAITING_READS_MAX = 10_000;
// Keys per statement. More: a larger result in memory at once; fewer: less gain from batching.
const BATCH_KEYS_MAX = 256;
// The same in bytes of rows, if several requests share a statement.
const BATCH_BYTES_MAX = 4 * 2 ** 20;

interface RowRequest {
  readonly keys: readonly SoughtKey[];
  readonly maxBytes: number;
  readonly resolve: (rows: (RowRead | undefined)[]) => void;
  readonly reject: (error: unknown) => void;
}

/** A few read-only connections, which jobs get in order of arrival. If all are busy, the waiting point reads are batched into one
 *  statement. This batching, not the number of connections, makes many small reads fast. */
export class Readers {
  readonly #idle: Connection[];
  readonly #all: readonly Connection[];
  readonly #waiting: { start: (connection: Connection) => void; cancel: (error: unknown) => void }[] = [];
  #rowRequests: RowRequest[] = [];
  #closed = false;

  constructor(connections: readonly Connection[]) {
    this.#all = connections;
    this.#idle = [...connections];
  }

  async run<T>(job: (connection: Connection) => Promise<T>): Promise<T> {
    const connection = await this.#connection();
    try {
      return await job(connection);
    } finally {
      this.#release(connection);
    }
  }

  /** Runs a job in a read transaction. Resolves as soon as later writes to the file can't change what the job reads. */
  begin<T>(job: (connection: Connection) => Promise<T>): Promise<{ readonly result: Promise<T> }> {
    return new Promise((resolve, reject) => {
      const result: Promise<T> = this.run(async (connection) => {
        try {
          // SQLite takes the snapshot at the first read.
          await connection.exec("BEGIN; SELECT 1 FROM counters LIMIT 1");
          resolve({ result });
          return await job(connection);
        } finally {
          // After some errors, SQLite has already ended the transaction.
          await connection.exec("ROLLBACK").catch(() => {});
        }
      });
      result.catch(reject);
    });
  }

  /** The limit works as in `Store.readRows`. */
  readRows(keys: readonly SoughtKey[], maxBytes: number): Promise<(RowRead | undefined)[]> {
    return new Promise((resolve, reject) => {
      if (this.#rowRequests.length >= WAITING_READS_MAX) throw tooManyReads();
      this.#rowRequests.push({ keys, maxBytes, resolve, reject });
      // The first request acquires a connection for itself and for all requests that arrive while it waits.
      if (this.#rowRequests.length > 1) return;
      this.run((connection) => this.#readBatches(connection)).catch((error: unknown) => {
        // No connection was available, so the requests are still queued.
        for (const request of this.#rowRequests.splice(0)) request.reject(error);
      });
    });
  }

  /** Rejects the reads that wait, lets the running ones finish, then closes the connections. */
  async close(): Promise<void> {
    this.#closed = true;
    for (const { cancel } of this.#waiting.splice(0)) cancel(storeClosed());
    while (this.#idle.length < this.#all.length) {
      const connection = await new Promise<Connection>((resolve, reject) => {
        this.#waiting.push({ start: resolve, cancel: reject });
      });
      this.#idle.push(connection);
    }
    await closeAll(this.#all.map((connection) => () => connection.close()));
  }

  #connection(): Promise<Connection> {
    return new Promise((resolve, reject) => {
      if (this.#closed) throw storeClosed();
      const connection = this.#idle.pop();
      if (connection) resolve(connection);
      else if (this.#waiting.length >= WAITING_READS_MAX) throw tooManyReads();
      else this.#waiting.push({ start: resolve, cancel: reject });
    });
  }

  #release(connection: Connection): void {
    const next = this.#waiting.shift();
    if (next) next.start(connection);
    else this.#idle.push(connection);
  }

  async #readBatches(connection: Connection): Promise<void> {
    while (this.#rowRequests.length > 0) {
      const requests = this.#takeRequests();
      try {
        await readBatch(connection, requests);
      } catch (error) {
        for (const { reject } of requests) reject(error);
      }
    }
  }

  #takeRequests(): RowRequest[] {
    let keys = 0;
    let count = 0;
    for (const request of this.#rowRequests) {
      if (count > 0 && keys + request.keys.length > BATCH_KEYS_MAX) break;
      keys += request.keys.length;
      count += 1;
    }
    return this.#rowRequests.splice(0, count);
  }
}

/** A request whose result still has the sizes of large rows in their place. */
interface Unfinished {
  readonly request: RowRequest;
  readonly rows: RowOrSize[];
}

/** The first statement reads each row that is within its key's share of the limits, which nearly all are. Of larger rows it returns
 *  the sizes. These tell where each result ends, so further statements read only the large rows that are returned. */
async function readBatch(connection: Connection, requests: readonly RowRequest[]): Promise<void> {
  const keys = requests.flatMap((request) => request.keys);
  let share = requests.length > 1 ? BATCH_BYTES_MAX / keys.length : Number.POSITIVE_INFINITY;
  for (const { keys: own, maxBytes } of requests) if (own.length > 1) share = Math.min(share, maxBytes / own.length);
  const found = await readSmallRows(connection, keys, share);
  let unfinished: Unfinished[] = [];
  let [first, bytes] = [0, 0];
  for (const request of requests) {
    const rows = readWithin(request.keys, request.maxBytes, (_, at) => found[first + at], bytesOf);
    first += request.keys.length;
    if (areRead(rows)) request.resolve(rows);
    else {
      unfinished.push({ request, rows });
      for (const row of rows) bytes += bytesOf(row);
      if (bytes < BATCH_BYTES_MAX) continue;
      await finish(connection, unfinished);
      [unfinished, bytes] = [[], 0];
    }
  }
  if (unfinished.length > 0) await finish(connection, unfinished);
}

async function finish(connection: Connection, unfinished: readonly Unfinished[]): Promise<void> {
  const keys = unfinished.flatMap(({ request, rows }) => request.keys.filter((_, at) => typeof rows[at] === "number"));
  const large = (await readRows(connection, keys)).values();
  for (const { request, rows } of unfinished)
    request.resolve(rows.map((row) => (typeof row === "number" ? large.next().value : row)));
}

function areRead(rows: RowOrSize[]): rows is (RowRead | undefined)[] {
  return rows.every((row) => typeof row !== "number");
}

function bytesOf(row: RowOrSize): number {
  return typeof row === "number" ? row : bodyBytes(row);
}

function tooManyReads(): InputError {
  return new InputError("store-busy", `${WAITING_READS_MAX} reads are waiting for the disk: try again in a moment`);
}
