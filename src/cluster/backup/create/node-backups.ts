import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import { InputError } from "../../../kernel/assert.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { Closer } from "../../../storage/close-all.ts";
import type { Placement } from "../../placement/placement.ts";
import { mayWithdrawRights } from "./configuration.ts";
import { requestShardBackups } from "./holder-rpc.ts";
import { onChangeThat, onOtherText, optionsOf, type ReplicaParts } from "./replica-source.ts";
import type { BackupRun } from "./runner.ts";
import { BackupScheduler, type BackupsView } from "./scheduler.ts";
import { ShardBackups } from "./shard-backups.ts";

// The composition root of backups in a node.

export interface NodeParts extends Omit<ReplicaParts, "env"> {
  readonly env: Env;
  readonly placement: Placement;
}

/** Sets up backups for a node. Returns null if the Env has no backup targets. */
export function openBackups(given: NodeParts, closers: Closer[]): NodeBackups | null {
  const { archives } = given.env;
  return archives ? new NodeBackups({ ...given, env: { ...given.env, archives } }, closers) : null;
}

/** A node's part in backups: of the data that every node holds, and of shards. */
export class NodeBackups {
  readonly #parts: ReplicaParts & NodeParts;
  readonly #everywhere: BackupScheduler;
  readonly #shards: ShardBackups;
  /** The last backup with shards that a client requested from this node. */
  #requested: { readonly run: BackupRun; readonly shards: NonNullable<BackupRun["shards"]> } | null = null;

  constructor(parts: ReplicaParts & NodeParts, closers: Closer[]) {
    this.#parts = parts;
    this.#everywhere = new BackupScheduler(optionsOf(parts));
    closers.push(() => this.#everywhere.stop());
    this.#everywhere.start();
    // A moment between two backups with different bucket placement can't be restored, so the second backup is made at once.
    closers.push(onOtherText(parts.plane, placementText, () => this.#everywhere.runNow()));
    // A restore can keep a right revoked only if some backup has recorded the revocation.
    const withdraws = (before: ControlState, now: ControlState): boolean =>
      mayWithdrawRights(before, now, parts.env.clock.wallMs());
    closers.push(onChangeThat(parts.plane, withdraws, () => this.#everywhere.runNow()));
    this.#shards = new ShardBackups(parts, closers);
  }

  view(): BackupsView {
    const own = this.#everywhere.view();
    const requested = this.#requested;
    // Keep showing the requested backup to a client that waits for its shards, even if a scheduled backup has begun.
    const isShown =
      requested && (own.run === requested.run || (requested.shards.endedMs ?? Infinity) >= startOf(own.run));
    return this.#shards.addTo(isShown ? { ...own, run: { ...requested.run, shards: requested.shards } } : own);
  }

  /** Begins a backup of all data, or joins the running backup. Throws InputError if the backup can't go to that target.
   *  @param to the target for the data that every node holds; null: the target of scheduled backups. Shards never go to the target
   *    of a request, which may be outside their regions
   *  @param isFull true: the backups build on no earlier file */
  begin(to: string | null, isFull = false): BackupRun {
    const { plane, placement, env } = this.#parts;
    const { shards: running } = this.#requested ?? {};
    if (isFull && running?.endedMs === null && !running.isFull)
      throw new InputError("backup-running", "backups of shards are running: retry when they have finished");
    const run = this.#everywhere.begin(to, isFull);
    if (!plane.state?.homes.size) return run;
    const parts = { env, plane, shardRpc: placement.shardRpc, here: this.#shards, isFull };
    const shards = running?.endedMs === null ? running : requestShardBackups(parts, plane.state);
    this.#requested = { run, shards };
    return { ...run, shards };
  }
}

const startOf = (run: BackupRun | null): number => run?.progress.startedMs ?? 0;

/** A text that changes when buckets get another home, or begin or finish moving. */
function placementText({ homes, pins, moves }: ControlState): string {
  const named = sorted(homes).map(({ first, buckets }) => [first, buckets]);
  return JSON.stringify([named, sorted(pins), sorted(moves).map(({ since }) => since)]);
}
