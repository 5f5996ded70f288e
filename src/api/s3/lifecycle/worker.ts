import { type LocalShard, problemOf } from "../../../db/api.ts";
import type { Timer } from "../../../runtime/env/env.ts";
import { allKnowSettings } from "../operations/feature-level.ts";
import type { S3Services } from "../operations/request-context.ts";
import type { Holder } from "../records/holder-ops.ts";
import { DAY_MS } from "../settings/lifecycle-rules.ts";
import { BucketPass } from "./bucket-pass.ts";

const LOOK_EVERY_MS = 10 * 60_000;

/** Decides when and where lifecycle rules are applied. All that they name is due at midnight, so a bucket needs one pass a day, and one
 *  when its rules change. It runs also at nodes without a port for S3, because they hold objects all the same. */
export class LifecycleWorker {
  readonly #kit: S3Services;
  readonly #pass: BucketPass;
  /** The day and the rules of each bucket's last whole pass. */
  readonly #done = new WeakMap<Holder, ReadonlyMap<string, string>>();
  #timer: Timer | null = null;
  #isStopped = false;

  constructor(kit: S3Services) {
    this.#kit = kit;
    this.#pass = new BucketPass(kit);
  }

  start(): void {
    const { env, config } = this.#kit.storage.parts;
    if (this.#isStopped) return;
    const waitMs = Math.min(LOOK_EVERY_MS, config.settings["s3.sweep_every"]);
    this.#timer = env.timers.after(waitMs, () => void this.#look().then(() => this.start()));
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #look(): Promise<void> {
    const { router, ops, parts } = this.#kit.storage;
    if (!allKnowSettings(parts)) return;
    for (const local of router.localShards.filter(isInCharge))
      await this.#lookAt(ops.holderOf(local)).catch((error: unknown) => this.#postpone(null, error));
  }

  async #lookAt(holder: Holder): Promise<void> {
    const { records, pause } = holder.storage;
    if (this.#isStopped || !records.isReadable()) return;
    const done = new Map<string, string>();
    for (const name of await records.buckets()) {
      await pause();
      if (this.#isStopped) return;
      const mark = await this.#apply(holder, name).catch((error: unknown) => this.#postpone(name, error));
      if (mark) done.set(name, mark);
    }
    this.#done.set(holder, done);
  }

  /** Returns what `#done` keeps; null for a bucket without rules. */
  async #apply(holder: Holder, name: string): Promise<string | null> {
    const { records } = holder.storage;
    const bucket = await this.#kit.buckets.recorded(name);
    if (!bucket?.settings.lifecycle) return null;
    const sureMs = records.clocks.earliestNowMs();
    const mark = `${Math.floor(sureMs / DAY_MS)} ${this.#pass.digestOf(bucket)}`;
    if (this.#done.get(holder)?.get(name) !== mark)
      await this.#pass.run({ holder, bucket, sureMs, isStopped: () => this.#isStopped });
    return mark;
  }

  /** A shard may close under a pass, so no error ends the node. */
  #postpone(bucket: string | null, error: unknown): null {
    const reason = problemOf(error)?.problem.detail ?? (error instanceof Error ? error.stack : String(error));
    if (!this.#isStopped) this.#kit.storage.parts.env.log.warn("s3.lifecycle-postponed", { bucket, reason });
    return null;
  }
}

/** A pass needs all holders, so none has to stand in for another. */
function isInCharge({ replica, shard }: LocalShard): boolean {
  const ids = replica.owners.all.map(({ id }) => id).sort();
  return ids[shard.number % ids.length] === replica.node;
}
