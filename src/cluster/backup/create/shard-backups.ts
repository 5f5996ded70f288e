import { isVacant } from "../../../core/metadata/resharding.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import { InputError } from "../../../kernel/assert.ts";
import { parseBody } from "../../../runtime/transport/frames.ts";
import type { Closer } from "../../../storage/close-all.ts";
import { Semaphore } from "../../../storage/mutex.ts";
import type { Placement } from "../../placement/placement.ts";
import { allShards, holdersOf, type Shard } from "../../placement/shard-map.ts";
import type { HeldShard } from "../../placement/shards/held-shard.ts";
import { missingObjectsText } from "../archive/manifest.ts";
import { BACKUP_QUESTION, type HolderResponse, requestBody } from "./holder-rpc.ts";
import { onOtherText, optionsOf, type ReplicaParts } from "./replica-source.ts";
import { intervalOf, lateAfterMs } from "./schedule.ts";
import { BackupScheduler, type BackupsView } from "./scheduler.ts";

// Backups of homes: one scheduler for each shard that this node holds.

/** How many shards a node backs up at the same time. Each takes memory for its files, and disk space for a snapshot. */
export const SHARDS_AT_ONCE = 2;

type Parts = Pick<ReplicaParts, "config" | "env" | "plane"> & { readonly placement: Placement };

/** Backs up the shards that this node holds, each into its own archive. It learns the age of the other shards' backups from the holders'
 *  reports. */
export class ShardBackups {
  readonly #parts: Parts;
  readonly #open = new Map<HeldShard, BackupScheduler>();
  readonly #slots = new Semaphore(SHARDS_AT_ONCE);
  /** When this node first learned of each home, by the number of the home's first shard. */
  #firstSeenMs = new Map<number, number>();
  #failuresOfClosed = 0;

  constructor(parts: Parts, closers: Closer[]) {
    this.#parts = parts;
    const { shards, shardRpc } = parts.placement;
    shards.onOpen((held) => this.#begin(held));
    shardRpc.serve(BACKUP_QUESTION, async (held, channel, { head }) => {
      const isFull = parseBody(requestBody, head)?.isFull ?? false;
      channel.send({ head: await this.make(held, isFull), isLast: true });
    });
    closers.push(parts.plane.onChange(() => this.#noteHomes()));
    this.#noteHomes();
  }

  #begin(held: HeldShard): void {
    const { plane } = this.#parts;
    const { shard, config, replica, store, bucketKeys, chunks } = held;
    const env = { ...this.#parts.env, log: this.#parts.env.log.child({ shard: shard.name }) };
    let completedMs = held.isComplete ? 0 : null;
    const backups = new BackupScheduler({
      ...optionsOf({ config, env, plane, replica, store, bucketKeys, chunks, shard }),
      isFit: () => {
        if (!held.isWhole) return false;
        completedMs ??= env.clock.wallMs();
        return true;
      },
      asShard: {
        queue: (job) => this.#slots.run(job),
        // A new holder's log begins with its snapshot, so it goes last until another holder has backed up the earlier changes.
        isLast: (lastMs) => lastMs < (completedMs ?? 0),
        onNewest: (newest, keyName) => {
          held.backedUpMs = newest?.atMs ?? null;
          held.backupMissingObjects = newest?.missingObjects ?? 0;
          held.backupKeyName = keyName;
        },
      },
    });
    this.#open.set(held, backups);
    const pinned = (state: ControlState): string =>
      isVacant(state, shard.home)
        ? "(vacant)"
        : String(sorted(state.pins).flatMap(({ bucket, home }) => (home === shard.home ? [bucket] : [])));
    // A bucket that has moved here is in no backup once its old home has deleted its records.
    held.closers.push(onOtherText(plane, pinned, () => backups.runNow()));
    held.closers.push(() => {
      this.#open.delete(held);
      this.#failuresOfClosed += backups.view().failures;
      return backups.stop();
    });
    backups.start();
  }

  /** Backs up a shard now, to this node's `backup.to`. */
  async make(held: HeldShard, isFull: boolean): Promise<HolderResponse> {
    const { node } = held.replica;
    if (held.config.settings["backup.to"] === "")
      return { reason: "backup.to isn't set there, and a shard goes to no other place" };
    try {
      const { backupKeyName: keyBefore, backupMissingObjects: missingBefore } = held;
      const run = await this.#open.get(held)?.makeOne(isFull);
      // The requesting node reads the reports next, so they must be current.
      const hasNewKey = keyBefore !== undefined && keyBefore !== held.backupKeyName;
      if (hasNewKey || missingBefore !== held.backupMissingObjects) await this.#parts.placement.reports.reportNow();
      if (!run?.ended) return { reason: "the shard was closed" };
      if (run.ended.made === null) return { reason: run.ended.reason };
      const without = run.ended.made.owners.flatMap((owner) => (owner.isLinked ? [] : [owner.node]));
      const { to, keyName, progress, damage } = run;
      const { loss } = run.ended;
      const made = { shard: held.shard.name, node, to, storedBytes: progress.storedBytes, without, keyName };
      return {
        made: { ...made, ...(loss && { loss }), ...(run.isFull && { isFull: true }), ...(damage && { damage }) },
      };
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      return { reason: error.message };
    }
  }

  /** Adds the shards to what the node knows of the data that every node holds. */
  addTo(view: BackupsView): BackupsView {
    const { plane, config, env } = this.#parts;
    const own = [...this.#open].map(([{ shard }, backups]) => ({ shard, ...backups.view() }));
    const failures = own.reduce((sum, entry) => sum + entry.failures, view.failures + this.#failuresOfClosed);
    const { state } = plane;
    const ages = state ? allShards(state).map((shard) => ({ shard, ...this.#newestOf(state, shard) })) : [];
    const [oldest] = ages.sort((a, b) => (a.atMs ?? 0) - (b.atMs ?? 0));
    if (!oldest) return { ...view, failures };
    const everyMs = intervalOf(config.settings["backup.every"], config.replication.historyMs);
    const lateMs = env.clock.wallMs() - lateAfterMs(everyMs);
    const isLate = ({ shard, atMs }: typeof oldest): boolean =>
      (atMs ?? this.#firstSeenMs.get(shard.number - shard.index) ?? lateMs) < lateMs;
    const incomplete = ages.find(({ missingObjects }) => missingObjects > 0);
    // This node's own view of a shard is out of date once another holder has made a complete backup.
    const failing = incomplete
      ? { shard: incomplete.shard, trouble: missingObjectsText(incomplete.missingObjects) }
      : own.find(({ trouble, isIncomplete }) => trouble !== null && !isIncomplete);
    // A loss fails the health check, so a mere warning must not hide it.
    const lost = view.isLost ? undefined : own.find(({ isLost }) => isLost);
    const shown = lost ?? (view.trouble === null ? failing : undefined);
    const otherKey = state && this.#whyOtherKey(state, view.keyName);
    const all = ages.map((entry) => ({ shard: entry.shard.name, atMs: entry.atMs, isLate: isLate(entry) }));
    return {
      ...view,
      failures,
      isLost: [view, ...own].some(({ isLost }) => isLost),
      isLate: view.isLate || (view.to !== "" && ages.some(isLate)),
      isIncomplete: view.isIncomplete || incomplete !== undefined,
      hasOtherKey: Boolean(otherKey),
      trouble: shown ? `shard ${shown.shard.name}: ${shown.trouble}` : (view.trouble ?? otherKey),
      shards: { count: ages.length, oldest: { shard: oldest.shard.name, atMs: oldest.atMs }, all },
    };
  }

  /** Uses the holders' reports, because only holders can read a shard's target, which may be in another region. */
  #newestOf(state: ControlState, shard: Shard): { readonly atMs: number | null; readonly missingObjects: number } {
    const { reports, shards } = this.#parts.placement;
    const reported = holdersOf(state, shard)?.holds.map((node) => reports.of(node)?.shards.get(shard.number)) ?? [];
    const known = [shards.find(shard.number), ...reported];
    const times = known.flatMap((entry) => entry?.backedUpMs ?? []);
    const atMs = times.length === 0 ? null : Math.max(...times);
    const counts = known.map((entry) => (entry?.backedUpMs === atMs ? (entry?.backupMissingObjects ?? 0) : 0));
    return { atMs, missingObjects: Math.max(...counts) };
  }

  /** A restore reads the archives of one key, so some holder of each shard must use this node's key. */
  #whyOtherKey(state: ControlState, own: string | undefined): string | null {
    if (own === undefined) return null;
    for (const shard of allShards(state)) {
      const holderKeys = (holdersOf(state, shard)?.holds ?? []).flatMap((node) => {
        const { backedUpMs, backupKeyName = own } =
          this.#parts.placement.reports.of(node)?.shards.get(shard.number) ?? {};
        return backedUpMs === undefined ? [] : [{ node, isOther: backupKeyName !== own }];
      });
      if (holderKeys.length === 0 || !holderKeys.every(({ isOther }) => isOther)) continue;
      const nodes = holderKeys.map(({ node }) => node).join(", ");
      return `shard ${shard.name} is backed up at ${nodes} with another key than this node has in backup.key_file, so no key restores everything: give all nodes the same key, and run \`starling backup now\``;
    }
    return null;
  }

  #noteHomes(): void {
    const { plane, env } = this.#parts;
    const homes = [...(plane.state?.homes.values() ?? [])];
    this.#firstSeenMs = new Map(homes.map(({ first }) => [first, this.#firstSeenMs.get(first) ?? env.clock.wallMs()]));
  }
}
