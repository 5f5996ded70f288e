import { decodeElement, type Row } from "../../../../crdt/index.ts";
import { isCounting, usualLevel } from "../../consistency/levels.ts";
import type { LocalShard } from "../../local-shard.ts";

// Below feature level 5, a device's mark was a set with the name of its last batch. Such a mark expires 400 days after
// that batch. Until then, it tells the device which of its edits without names were applied.

/** The data of an event `mark`. */
export function batchMarkEvent(local: LocalShard, bucket: string, { cells }: Row): string {
  const names = [...cells.values()].flatMap(({ content }) =>
    content.kind === "element" ? String(decodeElement(content.element)) : [],
  );
  // Clients take the level from the last mark of either kind.
  const level = usualLevel(local, "w", bucket);
  return JSON.stringify({ values: [...new Set(names)], level: isCounting(level) ? level : undefined });
}
