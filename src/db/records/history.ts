import type { Content, Entry } from "../../../crdt/index.ts";
import { addedCells, dotKey } from "../../../crdt/index.ts";
import { historyOf } from "../../core/conflicts/ancestry.ts";
import type { RowKey } from "../../storage/store.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import type { View } from "../values/json.ts";
import { rfc3339 } from "../values/rfc3339.ts";
import { cellView } from "../values/typed-values.ts";
import { walkLog } from "./log-walk.ts";
import { shownDeletion } from "./shown-deletion.ts";
import { dotView } from "./views.ts";

// The history of one record, found by walking from its values back through the log entries that they replaced.

/** The most values that are listed per write. */
const VALUES_MAX = 100;

/** A write to a counter holds only its own node's part. The log doesn't say what the other parts were at that time. */
const PARTS_OF_COUNTERS: ReadonlySet<Content["kind"]> = new Set(["counter", "past", "ranges", "share"]);

export interface HistoryQuery extends RowKey {
  /** The most writes to list. */
  readonly limit: number;
}

/** Who wrote what and when, and what that replaced. The newest write comes first; the list ends where the log begins. */
export async function readHistory(
  local: LocalShard,
  { caller }: Context,
  { limit, ...key }: HistoryQuery,
): Promise<View> {
  caller.mustRecord("read", key.bucket, key.key);
  await mustBeReadable(local);
  const { row, partition } = await local.replica.read(key);
  const deletion = (await shownDeletion(local, key, partition))?.entry;
  const live = [...row.cells.values()];
  const { found, isFull } = await walkLog(local, partition, (writes) =>
    historyOf(live, deletion ? [deletion] : [], writes, limit),
  );
  return {
    ...key,
    writes: found.entries.map((entry) => writeView(local, entry)),
    end: isFull ? "too-large" : found.end,
  };
}

function writeView(local: LocalShard, entry: Entry): View {
  const added = addedCells(entry);
  const cells = added.filter(({ content }) => content.kind !== "expiry" && content.kind !== "tombstone");
  const [changedMs] = added.flatMap(({ path, content }) =>
    content.kind === "expiry" && path.length === 0 ? content.atMs : [],
  );
  const atMs = changedMs ?? Math.max(...(entry.stamp.expiries ?? []));
  const more = Math.max(0, cells.length - VALUES_MAX);
  return {
    ...dotView(local, { actor: entry.actor, seq: entry.first }, entry.stamp),
    request: entry.requestId,
    values: cells.slice(0, VALUES_MAX).map((cell) => ({
      dot: dotKey(cell.dot),
      path: cell.path.length > 0 ? cell.path : undefined,
      ...cellView(cell),
      partial: PARTS_OF_COUNTERS.has(cell.content.kind) || undefined,
    })),
    more: more > 0 ? more : undefined,
    expires: Number.isFinite(atMs) ? rfc3339(atMs) : undefined,
    replaced: entry.removes.slice(0, VALUES_MAX).map(dotKey),
  };
}
