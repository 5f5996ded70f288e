import type { Dot, Entry, Op } from "../../../crdt/index.ts";
import { decodeEntry, dotKey, isDeleted, runOf, withoutHidden } from "../../../crdt/index.ts";
import { type NodeId, nodeOfActor } from "../../kernel/ids.ts";
import type { Log } from "../read/log-entry.ts";
import type { Pipeline, Published } from "../write/pipeline.ts";
import type { WorkingRow } from "../write/transaction.ts";
import { isShare, nameOf, type ShareCell, stateAt } from "./share-log.ts";

// Garbage collection of escrow shares that a concurrent transfer has left behind after their counter was deleted.

const GONE = { author: "starling", reason: "its counter was deleted" };

/** A client that deletes a bounded counter can't have seen concurrent transfers between its shares. Unlike a client's
 *  concurrent write, a transfer must not survive the delete. So each node removes those of its own shares that survived
 *  only because of a transfer. */
export class OrphanShares {
  readonly #node: NodeId;
  readonly #store: Log;
  readonly #pipeline: Pick<Pipeline, "write">;

  constructor(node: NodeId, store: Log, pipeline: Pick<Pipeline, "write">) {
    this.#node = node;
    this.#store = store;
    this.#pipeline = pipeline;
  }

  /** @param log the records of the commit that changed the row */
  async takeAway({ place, row }: WorkingRow, log: Published["log"]): Promise<void> {
    const shares = [...withoutHidden(row).cells.values()].filter(isShare);
    const moved = shares.filter(
      (share) =>
        nodeOfActor(runOf(share.content, nameOf(share))) === this.#node &&
        share.content.version > share.content.counted,
    );
    if (moved.length === 0) return;
    const others = log.filter(({ slot, actor }) => slot === place.slot && nodeOfActor(actor) !== this.#node);
    const entries = others.map(({ body }) => decodeEntry(body));
    const counted = shares.filter(({ content }) => !isDeleted([content])).map(({ path }) => JSON.stringify(path));
    const alive = new Set(counted);
    const orphans: ShareCell[] = [];
    for (const share of moved) {
      const isOrphan = !alive.has(JSON.stringify(share.path));
      if (isOrphan || (await this.#hasSeen(this.#removedBy(entries, share), share, place.partition)))
        orphans.push(share);
    }
    if (orphans.length === 0) return;
    const ops = orphans.map((share): Op => {
      return { path: share.path, slot: { op: "end", share: nameOf(share), counted: share.content.counted } };
    });
    await this.#pipeline.write([{ bucket: place.bucket, key: place.key, ops, seen: "blind", ...GONE }]);
  }

  #isOwn({ actor }: Dot): boolean {
    return nodeOfActor(actor) === this.#node;
  }

  /** Dots of this node that other nodes removed. A node that inherits the share replaces its dot, which is not a
   *  delete. */
  #removedBy(entries: readonly Entry[], share: ShareCell): Dot[] {
    const name = dotKey(nameOf(share));
    const continuesShare = ({ adds }: Entry): boolean =>
      adds.some(({ content }) => content.kind === "share" && content.name !== null && dotKey(content.name) === name);
    return entries.flatMap((entry) => (continuesShare(entry) ? [] : entry.removes.filter((dot) => this.#isOwn(dot))));
  }

  /** Had the delete seen what clients did in this share? */
  async #hasSeen(removed: readonly Dot[], share: ShareCell, partition: number): Promise<boolean> {
    for (const dot of removed) {
      const state = await stateAt(this.#store, partition, share, dot);
      if (state && state.version >= share.content.counted) return true;
    }
    return false;
  }
}
