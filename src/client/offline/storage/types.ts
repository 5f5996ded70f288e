// Where local stores are kept.

import type { Options } from "../../transport.ts";
import type { Change, Device, Edit, Stored } from "../device.ts";

/** Keeps any number of local stores, each under a name. */
export interface OfflineStorage {
  /** Opens a local store, which is empty if it is new. Several open instances of one name are like the tabs of a
   *  browser.
   *  @param options how the local store will reach its nodes */
  open(name: string, options?: Pick<Options, "fetch">): Promise<Device>;
  /** Returns the names of all local stores that were opened and not removed. */
  names(): Promise<readonly string[]>;
  /** Closes all local stores, and resolves when the storage can be opened again. */
  close?(): Promise<void>;
}

/** The smaller interface, for a database that only one process uses. `storageOn` turns it into a storage. */
export interface Disks {
  /** Never called for a local store that is already open. */
  open(name: string): Promise<Disk>;
  names(): Promise<readonly string[]>;
  close?(): Promise<void>;
}

/** The two tables of one local store. It gets one call at a time. */
export interface Disk {
  /** Returns all values of both tables, each in the order of its keys. */
  read(): Promise<readonly [copy: readonly Stored[], queue: readonly Edit[]]>;
  /** Returns the edits whose number is greater than `after`, in order. */
  queued(after: number): Promise<readonly Edit[]>;
  /** Writes all changes or none. Resolves, once they are durable, with the key of the first one.
   *  @param ifQueued unless the queue has the edit with this number, nothing is written, and the result is null */
  write(changes: readonly Change[], ifQueued?: number): Promise<unknown>;
  /** Deletes the local store and its name. No further call follows. */
  remove(): Promise<void>;
}
