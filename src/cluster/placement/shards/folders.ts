import type { Layout } from "../../../../crdt/index.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { Shard } from "../shard-map.ts";

// The layout of shards on disk: one folder each in the data directory. Each has the same files as the data directory itself.

/** The setting that identifies the shard in a store, so that a folder that was moved into another shard's place is refused. */
export const SHARD_NOTE = "shard";
/** The setting that becomes "yes" once the folder has received a complete replica of its shard. */
export const WHOLE_NOTE = "shard.whole";

const FOLDER = /^([a-z0-9][a-z0-9-]{0,31}(?:_\d{1,10})?)\.(0|[1-9]\d{0,2})$/;

/** A node has many shards, so each has fewer leaves. */
const LEAF_BITS_MAX = 8;

/** Derives a shard's layout from the layout of `everywhere`. */
export function layoutOfShard({ partitionBits, leafBits }: Layout): Layout {
  return { partitionBits, leafBits: Math.min(leafBits, LEAF_BITS_MAX) };
}

export function shardsFolder({ node }: Pick<Config, "node">): string {
  return `${node.dataDir}/shards`;
}

export function folderOf(config: Pick<Config, "node">, name: string): string {
  return `${shardsFolder(config)}/${name}`;
}

export function folderTagOf({ cluster }: Pick<Config, "cluster">, { name, number }: Shard): string {
  return `${name} ${number} ${cluster.id}`;
}

/** The shard whose data a folder has; "empty" if the folder was made and never used; null if it has something else. */
export async function shardInFolder(
  config: Pick<Config, "node" | "cluster">,
  { disk }: Pick<Env, "disk">,
  name: string,
): Promise<Shard | "empty" | null> {
  const [, home, index] = FOLDER.exec(name) ?? [];
  if (home === undefined) return null;
  const store = await disk.openStore(folderOf(config, name), "shard");
  const { settings, lastPos, vectors, packed } = await store.load().finally(() => store.close());
  const tag = settings.get(SHARD_NOTE);
  if (tag === undefined) return lastPos === 0 && vectors.length === 0 && !packed ? "empty" : null;
  const shard = { home, index: Number(index), name, number: Number(tag.split(" ")[1]) };
  return folderTagOf(config, shard) === tag ? shard : null;
}
