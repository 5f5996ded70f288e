import type { FileHandle } from "node:fs/promises";
import type { Commit } from "../store.ts";
import type { LogLease } from "./commit-log/open.ts";
import type { Connection } from "./connection.ts";
import type { DiskUsage } from "./disk-usage.ts";
import type { FlushLimits } from "./write-behind/write-behind.ts";
import type { WriterState } from "./writer-state.ts";

// The resources and the state with which a store on SQLite begins.

/** Everything that the store closes. */
export interface Connections {
  readonly lock: Connection;
  readonly writer: Connection;
  readonly checkpointer: Connection;
  readonly readers: readonly Connection[];
  readonly index: FileHandle | null;
  readonly commitLog: LogLease;
}

/** What `openSqliteStore` hands to the store. */
export interface OpenedStore {
  readonly state: WriterState;
  readonly recent: readonly Commit[];
  readonly source: string;
  readonly folder: string;
  readonly usage: DiskUsage;
  /** With less free disk space than this, commits go straight to the file. */
  readonly reservedBytes: number;
  readonly backstop: number;
  readonly limits: FlushLimits;
  readonly nowMs: () => number;
  readonly eraseEveryMs: number | undefined;
  readonly filterBytesMax: number;
}
