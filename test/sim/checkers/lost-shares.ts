import type { Cell, DotKey } from "../../../crdt/index.ts";
import { dotKey } from "../../../crdt/index.ts";
import type { Written } from "./disk-state.ts";

type Share = Extract<Cell["content"], { readonly kind: "share" }>;

/** By how much a counter with bounds differs from its requests because whole shares are lost: no disk has any state of them since disks
 *  were emptied. What others gave to them is gone with them; what others had of them is still there. Customers delete no such counter.
 *  @param written all writes to the counter @param kept those that disks still have */
export function lostWithShares<T extends Pick<Written, "cells" | "lost">>(
  written: Iterable<T>,
  kept: Iterable<Pick<Written, "cells">>,
  onUsed: (lastOfShare: T) => void = () => {},
): number {
  const lastLost = new Map<DotKey | null, T>();
  for (const write of written)
    if (write.lost) for (const cell of write.cells.values()) lastLost.set(shareNameOf(cell), write);
  const here = latestOf(kept);
  let sum = 0n;
  for (const { moves } of here.values())
    for (const { with: other, gave, got } of moves) {
      const write = lastLost.get(dotKey(other));
      if (!write || here.has(dotKey(other)) || got.down === gave.down) continue;
      sum += got.down - gave.down;
      onUsed(write);
    }
  return Number(sum);
}

/** The writes that no disk has, but whose amounts a disk still has in a later state of the same share. A share is written as a whole, and
 *  a node's next run continues it, so that run's entry can outlive the earlier ones. Their receipts are lost, so each counts by itself.
 *  @param written all writes to the counter @param kept those that disks still have */
export function carriedByShares<T extends Pick<Written, "cells" | "removes">>(
  written: readonly T[],
  kept: readonly T[],
): T[] {
  const writers = new Map(written.flatMap((write) => [...write.cells.keys()].map((dot) => [dot, write] as const)));
  const included = new Set(kept);
  for (const { cells, removes } of included) {
    const names = new Set([...cells.values()].flatMap((cell) => shareNameOf(cell) ?? []));
    for (const dot of removes) {
      const earlier = writers.get(dot);
      const name = shareNameOf(earlier?.cells.get(dot));
      if (earlier && name && names.has(name)) included.add(earlier);
    }
  }
  return [...included].filter((write) => !kept.includes(write));
}

/** A write that no disk had for a while, and that came back on an older disk after its node had continued the share without it. The
 *  share then has two histories, and only the longer one counts (docs/concepts/reliability.md, Exceptions).
 *  @param kept the writes to the counter that disks still have, in the order in which they were written */
export function forkOfShare<T extends Pick<Written, "cells" | "lost">>(kept: readonly T[]): T | undefined {
  const newestLost = new Map<DotKey, { readonly write: T; readonly version: number }>();
  for (const write of kept)
    for (const { dot, content } of write.cells.values()) {
      if (content.kind !== "share") continue;
      const name = dotKey(content.name ?? dot);
      const earlier = newestLost.get(name);
      if (earlier && earlier.version >= content.version) return earlier.write;
      if (write.lost) newestLost.set(name, { write, version: content.version });
    }
  return undefined;
}

function shareNameOf(cell: Cell | undefined): DotKey | null {
  return cell?.content.kind === "share" ? dotKey(cell.content.name ?? cell.dot) : null;
}

/** Each share in the latest state that these writes have of it. */
function latestOf(writes: Iterable<Pick<Written, "cells">>): ReadonlyMap<DotKey, Share> {
  const shares = new Map<DotKey, Share>();
  for (const { cells } of writes)
    for (const { dot, content } of cells.values()) {
      if (content.kind !== "share") continue;
      const name = dotKey(content.name ?? dot);
      if ((shares.get(name)?.version ?? 0) < content.version) shares.set(name, content);
    }
  return shares;
}
