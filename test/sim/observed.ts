import { present } from "../../src/kernel/assert.ts";
import type { Disk, Log } from "../../src/runtime/env/env.ts";
import type { StoreImage } from "../../src/storage/memory/store.ts";
import type { Commit, Store } from "../../src/storage/store.ts";
import { DATA_DIR } from "./disk.ts";
import type { SimNode } from "./env.ts";

// What checkers and tests see of a node: its disk and its log.

export { DATA_DIR };
export const SHARDS_DIR = `${DATA_DIR}/shards`;
/** A shard has at most this many bits for its leaves. */
export const SHARD_LEAF_BITS = 8;

/** Returns a commit once its log records are on the disk. That is before its process is told, and reads see them from then on. */
export type DurableCommit = () => Commit | undefined;

/** Who watches the disks: sees what is durable, when, and nothing else of a node. */
export interface DiskObserver {
  /** A process begins with what its disk holds. */
  opened(node: string, image: StoreImage): void;
  /** A commit was handed to the disk: from now on it may become durable. */
  committing(node: string, durable?: DurableCommit): void;
  /** It is durable, and its process was told. */
  committed(node: string, commit: Commit): void;
  /** The node removes the store, which only a shard's may be. */
  erasing?(node: string, image: StoreImage): void;
}

export interface LogLine {
  readonly node: string;
  readonly level: "debug" | "info" | "warn" | "error";
  readonly event: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

/** @param observerOf returns the observer of a folder's store, if it has one */
export function observedDisk(node: SimNode, observerOf: (folder: string) => DiskObserver | undefined): Disk {
  const { disk } = node.env;
  return {
    ...disk,
    openStore: async (folder) => {
      const store = await disk.openStore(folder);
      const observer = observerOf(folder);
      if (!observer) return store;
      observer.opened(node.name, present(node.disk.snapshot(folder), "an open store has an image"));
      return observeCommits(store, observer, node.name, () => node.disk.snapshot(folder)?.lastPos ?? 0);
    },
    removeStore: (folder) => {
      const image = node.alive ? node.disk.snapshot(folder) : undefined;
      if (image) observerOf(folder)?.erasing?.(node.name, image);
      return disk.removeStore(folder);
    },
  };
}

function observeCommits(store: Store, observer: DiskObserver, node: string, lastPos: () => number): Store {
  const commit = store.commit.bind(store);
  store.commit = async (changes) => {
    observer.committing(node, () => (changes.log.some(({ pos }) => pos <= lastPos()) ? changes : undefined));
    await commit(changes);
    observer.committed(node, changes);
  };
  return store;
}

export function heardLog(log: Log, hear: (line: Omit<LogLine, "node">) => void): Log {
  const at =
    (level: LogLine["level"]): Log["info"] =>
    (event, fields = {}) => {
      hear({ level, event, fields });
      log[level](event, fields);
    };
  return {
    debug: at("debug"),
    info: at("info"),
    warn: at("warn"),
    error: at("error"),
    child: (fields) => heardLog(log.child(fields), hear),
  };
}
