import { type LocalShard, problemOf } from "../../../db/api.ts";
import type { Timer } from "../../../runtime/env/env.ts";
import type { S3Services } from "../operations/request-context.ts";
import type { Holder } from "../records/holder-ops.ts";
import { DAY_MS } from "../settings/lifecycle-rules.ts";
import { BucketPass } from "./bucket-pass.ts";

const CHECK_EVERY_MS = 10 * 60_000;

/** Decides when and where lifecycle rules are applied. Rules fall due at midnight, so a bucket needs one pass a day, and one when its
 *  rules change. The worker also runs on nodes without an S3 port, because they hold objects too. */
export class LifecycleWorker {
  readonly #services: S3Services;
  readonly #pass: BucketPass;
  /** The day and the rules of each bucket's last complete pass. */
  readonly #done = new WeakMap<Holder, ReadonlyMap<string, string>>();
  #timer: Timer | null = null;
  #isStopped = false;

  constructor(services: S3Services) {
    this.#services = services;
    this.#pass = new BucketPass(services);
  }

  start(): void {
    const { env, config } = this.#services.storage.parts;
    if (this.#isStopped) return;
    const waitMs = Math.min(CHECK_EVERY_MS, config.settings["s3.sweep_every"]);
    this.#timer = env.timers.after(waitMs, () => void this.#tick().then(() => this.start()));
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #tick(): Promise<void> {
    const { router, ops } = this.#services.storage;
    for (const local of router.localShards.filter(isInCharge))
      await this.#checkShard(ops.holderOf(local)).catch((error: unknown) => this.#postpone(null, error));
  }

  async #checkShard(holder: Holder): Promise<void> {
    const { records, pause } = holder.storage;
    if (this.#isStopped || !records.isReadable()) return;
    const done = new Map<string, string>();
    for (const name of await records.buckets()) {
      await pause();
      if (this.#isStopped) return;
      const fingerprint = await this.#apply(holder, name).catch((error: unknown) => this.#postpone(name, error));
      if (fingerprint) done.set(name, fingerprint);
    }
    this.#done.set(holder, done);
  }

  /** Returns what `#done` keeps; null for a bucket without rules. */
  async #apply(holder: Holder, name: string): Promise<string | null> {
    const { records } = holder.storage;
    const bucket = await this.#services.buckets.recorded(name);
    if (!bucket?.settings.lifecycle) return null;
    const sureMs = records.clocks.earliestNowMs();
    const fingerprint = `${Math.floor(sureMs / DAY_MS)} ${this.#pass.digestOf(bucket)}`;
    if (this.#done.get(holder)?.get(name) !== fingerprint)
      await this.#pass.run({ holder, bucket, sureMs, isStopped: () => this.#isStopped });
    return fingerprint;
  }

  /** Logs the error and continues: a shard may close during a pass, so no error here may stop the node. */
  #postpone(bucket: string | null, error: unknown): null {
    const reason = problemOf(error)?.problem.detail ?? (error instanceof Error ? error.stack : String(error));
    if (!this.#isStopped) this.#services.storage.parts.env.log.warn("s3.lifecycle-postponed", { bucket, reason });
    return null;
  }
}

/** Picks one fixed holder for each shard. A pass needs all holders anyway, so a failover to another holder would be useless. */
function isInCharge({ replica, shard }: LocalShard): boolean {
  const ids = replica.owners.all.map(({ id }) => id).sort();
  return ids[shard.number % ids.length] === replica.node;
}
