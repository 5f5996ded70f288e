import type { Part } from "../../../crdt/index.ts";
import { contestIn, firstEndOf, isPresent, type Row } from "../../../crdt/index.ts";
import { isMarkKey } from "../../kernel/device-mark-keys.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { nodeOfActor } from "../../kernel/ids.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import type { ExpiryFilter } from "../expiry/expiry-filter.ts";
import { rowId } from "../rows/row-ids.ts";
import type { PeerHint } from "../types/records.ts";
import type { PeerSync } from "../types/status.ts";
import type { ConflictChange } from "../write/conflict-tracker.ts";
import type { Published } from "../write/pipeline.ts";
import type { WorkingRow } from "../write/transaction.ts";
import { thinnedOut } from "./documents.ts";

// The replica's event bus (publish and subscribe), so that the write path doesn't have to know its listeners.

export type ReplicaEvent =
  | {
      readonly kind: "committed";
      readonly key: RowKey;
      readonly partition: number;
      readonly local: boolean;
      /** The row as it is now. */
      readonly row: Row;
      /** True if a deletion removed some edits of the document, and left others that it had not seen. */
      readonly isThinned: boolean;
      /** The commit only purges expired values, and the visible record is unchanged. The expiry event came earlier. A
       *  listener that missed that event finds the record with `awaitingPurge`. */
      readonly isKnown?: boolean;
    }
  /** Edits of a document. Listeners get them before the commit of the document's row. `isCarried`: this node has taken
   *  them over from another replica. `isRepaired`: repair has copied them from a peer, and they may be deleted. */
  | {
      readonly kind: "edited";
      readonly key: RowKey;
      readonly parts: readonly Part[];
      readonly isCarried?: true;
      readonly isRepaired?: true;
    }
  | { readonly kind: "conflict"; readonly change: ConflictChange }
  | { readonly kind: "link"; readonly peer: NodeId; readonly state: PeerSync["link"]; readonly reason?: string }
  | { readonly kind: "damage"; readonly partition: number; readonly leaf: number; readonly healed: boolean }
  | { readonly kind: "hint"; readonly hint: PeerHint }
  | { readonly kind: "failed"; readonly reason: string };

/** How many records are remembered whose expiry was reported, but which are not purged yet. Beyond that, listeners get
 *  two events. */
const EXPIRED_MAX = 10_000;
/** A clock that is compared with others is corrected by less than this. */
const JUMP_MS = 1_000;

/** Notifies listeners of what happens to records, links and leaves. */
export class EventBus {
  readonly #node: NodeId;
  readonly #expiryFilter: () => ExpiryFilter;
  readonly #listeners = new Set<(event: ReplicaEvent) => void>();
  /** The listeners that also get events for device marks. */
  readonly #ofMarks = new Set<(event: ReplicaEvent) => void>();
  readonly #clock: Pick<Env["clock"], "monotonicMs">;
  readonly #expired = new LruMap<string, { readonly key: RowKey; readonly reportedMs: number }>(EXPIRED_MAX);
  /** The clock for reads minus the monotonic time, as of the last check. */
  #offsetMs = 0;

  constructor(node: NodeId, expiryFilter: () => ExpiryFilter, clock: Pick<Env["clock"], "monotonicMs">) {
    this.#node = node;
    this.#expiryFilter = expiryFilter;
    this.#clock = clock;
  }

  subscribe(listener: (event: ReplicaEvent) => void, withMarks = false): () => void {
    this.#listeners.add(listener);
    if (withMarks) this.#ofMarks.add(listener);
    return () => {
      this.#listeners.delete(listener);
      this.#ofMarks.delete(listener);
    };
  }

  emit(event: ReplicaEvent): void {
    const isMark = event.kind === "committed" && isMarkKey(event.key.key);
    for (const listener of isMark ? this.#ofMarks : this.#listeners) listener(event);
  }

  committed({ log, rows, conflicts, edits }: Published): void {
    if (this.#listeners.size === 0) return;
    for (const { place, part, isCarried, isRepaired } of edits)
      this.emit({
        kind: "edited",
        key: place,
        parts: [part],
        ...(isCarried && { isCarried }),
        ...(isRepaired && { isRepaired }),
      });
    const thinned = thinnedOut({ rows, edits });
    const isOwn = ownPartitions(log, this.#node);
    for (const working of rows) {
      const { place, row } = working;
      const { bucket, key, partition } = place;
      const local = isOwn.has(partition);
      this.emit({
        kind: "committed",
        key: { bucket, key },
        partition,
        local,
        isThinned: thinned.has(working),
        isKnown: this.#isExpiryPurge(working) || staysDeleted(working),
        row: this.#expiryFilter().show(row).row,
      });
    }
    for (const change of conflicts) this.emit({ kind: "conflict", change });
  }

  /** To be called when some or all of a record has expired. Also if it hasn't expired, but may have been reported as
   *  expired. */
  expired(key: RowKey, partition: number, row: Row): void {
    this.#forgetIfClockJumped();
    const reportedMs = this.#expiryFilter().nowMs();
    if ((firstEndOf(row) ?? Number.POSITIVE_INFINITY) <= reportedMs)
      this.#expired.set(rowId(key), { key, reportedMs }, 1);
    this.emit({
      kind: "committed",
      key,
      partition,
      local: false,
      isThinned: false,
      row: this.#expiryFilter().show(row).row,
    });
  }

  /** The records whose expiry was reported since this time (wall ms), and whose purge will be marked `isKnown`. */
  awaitingPurge(sinceMs: number): RowKey[] {
    return [...this.#expired.values()].filter(({ reportedMs }) => reportedMs >= sinceMs).map(({ key }) => key);
  }

  /** If the clock was set back, some of these records are visible again, so their expiry must be reported again. */
  #forgetIfClockJumped(): void {
    const offsetMs = this.#expiryFilter().nowMs() - this.#clock.monotonicMs();
    if (Math.abs(offsetMs - this.#offsetMs) > JUMP_MS) this.#expired.clear();
    this.#offsetMs = offsetMs;
  }

  /** Does this commit only purge values whose expiry was reported? */
  #isExpiryPurge({ id, before, row }: WorkingRow): boolean {
    if (this.#expired.size === 0) return false;
    this.#forgetIfClockJumped();
    const expiry = this.#expired.get(id);
    if (!expiry) return false;
    this.#expired.delete(id);
    const expiryFilter = this.#expiryFilter();
    // Compare with the record as it was reported: more of its values may have expired since.
    const { cells } = expiryFilter.show(before, expiry.reportedMs).row;
    const left = expiryFilter.show(row).row.cells;
    return cells.size === left.size && [...cells.keys()].every((cell) => left.has(cell));
  }
}

/** True if a commit changes only the hidden cells of a deleted record, or adds a bid for an absent one. */
function staysDeleted({ before, row }: WorkingRow): boolean {
  return (before.cells.size > 0 || contestIn(row).openBids.length > 0) && !isPresent(before) && !isPresent(row);
}

/** The partitions in which this node wrote. */
function ownPartitions(log: Published["log"], node: NodeId): ReadonlySet<number> {
  const own = new Set<number>();
  let last: Published["log"][number]["actor"] | null = null;
  let isOwn = false;
  for (const { actor, partition } of log) {
    if (actor !== last) isOwn = nodeOfActor(actor) === node;
    last = actor;
    if (isOwn) own.add(partition);
  }
  return own;
}
