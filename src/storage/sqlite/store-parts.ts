import type { FileHandle } from "node:fs/promises";
import type { Connection } from "./connection.ts";
import type { DiskSpace } from "./disk-space.ts";
import type { WriterState } from "./writer-state.ts";

// What `openSqliteStore` hands to the store.

/** Everything that the store closes. */
export interface Connections {
  readonly lock: Connection;
  readonly writer: Connection;
  readonly checkpointer: Connection;
  readonly readers: readonly Connection[];
  readonly index: FileHandle | null;
}

export interface Opened {
  readonly state: WriterState;
  readonly source: string;
  readonly space: DiskSpace;
  readonly backstop: number;
  readonly nowMs: () => number;
  readonly eraseEveryMs: number | undefined;
}
