import type { ClientWrite, WriteResult } from "../../replica/api.ts";
import type { Context } from "../context.ts";
import { writeAllWithFiles, writeWithFiles } from "../files/file-writes.ts";
import type { Origin } from "../files/references.ts";
import type { LocalShard } from "../local-shard.ts";
import { refusingSetsInUse, setsInUse } from "./set-creation.ts";

// The way into the replica for each client write that may create a record. It first makes the lookups that the caller's rules need.

/** Like `replica.write`. */
export function writeForClient(local: LocalShard, context: Context, write: ClientWrite): Promise<WriteResult> {
  const lookup = setsInUse(local, context, [write]);
  if (!lookup) return writeWithFiles(local, context, write);
  return lookup.then((inUse) => writeWithFiles(local, context, refusingSetsInUse(inUse, write)));
}

/** Like `replica.writeAll`. */
export function writeAllForClient(
  local: LocalShard,
  context: Context,
  writes: readonly ClientWrite[],
  isAtomic = false,
  origin: Origin = "client",
): Promise<(WriteResult | Error)[]> {
  const lookup = setsInUse(local, context, writes);
  if (!lookup) return writeAllWithFiles(local, context, writes, isAtomic, origin);
  return lookup.then((inUse) => {
    const checked = writes.map((write) => refusingSetsInUse(inUse, write));
    return writeAllWithFiles(local, context, checked, isAtomic, origin);
  });
}
