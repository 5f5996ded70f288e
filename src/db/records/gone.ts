import type { Dot } from "../../../crdt/index.ts";
import { compareDots, dotKey } from "../../../crdt/index.ts";
import { concatBytes, toHex, utf8 } from "../../core/kernel/bytes.ts";
import type { ReadResult } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import type { LocalShard } from "../local-shard.ts";
import { rfc3339 } from "../values/rfc3339.ts";

/** Why a record no longer exists, as far as this node knows. */
export interface Gone {
  /** An id of the record's end. It is the same at all nodes, and doesn't change when an expired record is removed from disk. */
  readonly id?: string;
  readonly why?: "deleted" | "ended";
  readonly at?: string;
  /** Who deleted the record; absent if it expired. */
  readonly by?: string;
  readonly reason?: string;
}

const ID_BYTES = 16;

export async function whyGone(local: LocalShard, key: RowKey, { ended, keyHash }: ReadResult): Promise<Gone> {
  // The record's last dot names its end: that dot stands in the row until the row is removed, and in the entry that removes it.
  const idOf = (last: Dot): string =>
    toHex(local.env.sha256(concatBytes([keyHash, utf8(dotKey(last))])).slice(0, ID_BYTES));
  if (ended) return { id: idOf(ended.last), why: "ended", at: rfc3339(ended.atMs) };
  const deletion = await local.replica.deletion(key);
  if (!deletion) return {};
  const { author, atMs, reason, hasEnded, entry } = deletion;
  const last = [...entry.removes].sort(compareDots).at(-1);
  const named = last && { id: idOf(last) };
  if (hasEnded) return { ...named, why: "ended" };
  return { ...named, why: "deleted", at: rfc3339(atMs), by: author, ...(reason !== undefined && { reason }) };
}
