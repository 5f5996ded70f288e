import { WHOLE_NOTE } from "../../../src/cluster/placement/shards/folders.ts";
import type { HeldShard } from "../../../src/cluster/placement/shards/held-shard.ts";
import type { StoreImage } from "../../../src/storage/memory/store.ts";
import type { Commit } from "../../../src/storage/store.ts";
import type { DiskObserver, DurableCommit } from "../observed.ts";
import { isCovered, type Written } from "./disk-state.ts";
import type { Violations } from "./history.ts";
import type { Ledger } from "./ledger.ts";

/** A shard at one node, as far as it is looked at. */
export interface Holder {
  readonly role: HeldShard["role"];
  /** The holders by this node's table. */
  readonly holders: readonly string[];
  /** True if the shard's generation was retired. */
  readonly isRetired?: boolean;
}

/** What each disk had when a node made its folder, and how often it had gone back by then. */
type Start = ReadonlyMap<string, { readonly applied: ReadonlySet<Written>; readonly setbacks: number }>;

/** Watches the disks of one shard for its ledger, and judges how holders come and go. */
export class HoldersCheck implements DiskObserver {
  readonly #shard: string;
  readonly #ledger: Ledger;
  readonly #violations: Violations;
  readonly #holderAt: (node: string) => Holder | undefined;
  readonly #starts = new Map<string, Start>();

  /** @param holderAt the shard as a node had it open last */
  constructor(shard: string, ledger: Ledger, violations: Violations, holderAt: (node: string) => Holder | undefined) {
    this.#shard = shard;
    this.#ledger = ledger;
    this.#violations = violations;
    this.#holderAt = holderAt;
  }

  opened(node: string, image: StoreImage): void {
    const isNew = !this.#ledger.hasDisk(node);
    this.#ledger.opened(node, image);
    if (!isNew) return;
    const disks = this.#ledger.disks.nodes.map((other) => {
      const { applied, setbacks } = this.#ledger.disk(other);
      return [other, { applied: new Set(applied), setbacks }] as const;
    });
    this.#starts.set(node, new Map(disks));
  }

  committing(node: string, durable?: DurableCommit): void {
    this.#ledger.committing(node, durable);
  }

  committed(node: string, commit: Commit): void {
    this.#ledger.committed(node, commit);
    if (commit.settings.some(({ name }) => name === WHOLE_NOTE)) this.#checkArrival(node);
  }

  /** A node that calls its copy whole has each write that more than half of the holders had when it began to copy. */
  #checkArrival(node: string): void {
    const [holder, start] = [this.#holderAt(node), this.#starts.get(node)];
    if (holder?.role !== "coming" || !start) return;
    const had = (other: string, write: Written): boolean => {
      const then = start.get(other);
      return then?.setbacks === this.#ledger.disk(other).setbacks && then.applied.has(write);
    };
    const { vectors } = this.#ledger.disk(node);
    for (const write of this.#ledger.written.values()) {
      const most = holder.holders.filter((other) => had(other, write));
      if (2 * most.length > holder.holders.length && !isCovered(vectors, write))
        this.#violations.add(
          "holders come with what most have",
          `${node} has come to ${this.#shard} without ${write.name}, which ${most.join(", ")} had`,
        );
    }
  }

  /** A folder goes only when each holder has had all of it. */
  erasing(node: string, image: StoreImage): void {
    const { holders = [], isRetired } = this.#holderAt(node) ?? {};
    if (isRetired) {
      // These writes don't count as lost, so the final checks ask for each of them in the new generation.
      const kept = [...this.#ledger.written.values()].filter(({ lost }) => !lost);
      this.#ledger.emptied(node, image);
      for (const write of kept) write.lost = false;
      return;
    }
    for (const write of this.#ledger.disk(node).applied) {
      const lacking = holders.filter((other) => !write.everAt.has(other));
      // A write that all disks had lost may come back with an old folder, too late for those who have cut their logs since.
      if (!write.lost && (lacking.length > 0 || holders.length === 0))
        this.#violations.add(
          "holders go when all have theirs",
          `${node} erases ${this.#shard} with ${write.name}, which ${lacking.join(", ") || "no holder"} never had`,
        );
    }
    this.#ledger.emptied(node, image);
  }
}
