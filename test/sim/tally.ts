import type { Rng } from "../../src/kernel/rng.ts";
import type { Written } from "./checkers/disk-state.ts";
import type { FinalNode } from "./checkers/final.ts";
import { keyId, type Violations } from "./checkers/history.ts";
import { allowedCount } from "./checkers/retries.ts";
import type { SimCluster } from "./cluster.ts";
import type { Replicas } from "./replicas.ts";
import { BUCKET, pick } from "./workload.ts";

export const TALLY = { bucket: BUCKET, key: "tally" };
/** Of its writes, and of those that take back what a repetition counted. */
export const TALLY_REASONS: ReadonlySet<string> = new Set(["tally", "a repeated request counts once"]);

/** Somebody who counts, and asks again at any node whenever an answer is missing or lost: by the same `Idempotency-Key`, until
 *  one says that it counted. */
export class Tally {
  readonly #cluster: SimCluster;
  readonly #rng: Rng;
  readonly #timeoutMs: number;
  #names = 0;
  #open: string | null = null;

  constructor(cluster: SimCluster, rng: Rng, timeoutMs: number) {
    this.#cluster = cluster;
    this.#rng = rng;
    this.#timeoutMs = timeoutMs;
  }

  async run(untilMs: number): Promise<void> {
    const { kernel } = this.#cluster;
    while (kernel.nowMs < untilMs) {
      await kernel.sleep(1 + this.#rng.below(1_000));
      await this.#count();
    }
  }

  /** All nodes are up: whatever has no answer yet gets one. */
  async end(untilMs: number): Promise<void> {
    while (this.#open !== null && this.#cluster.kernel.nowMs < untilMs) {
      await this.#cluster.kernel.sleep(100);
      await this.#count();
    }
  }

  async #count(): Promise<void> {
    this.#open ??= `visit ${this.#names++}`;
    const request = {
      method: "POST",
      path: `/v1/ops/${TALLY.bucket}/${TALLY.key}`,
      headers: { "content-type": "application/json", "idempotency-key": this.#open, "starling-reason": "tally" },
      body: '{"ops":[{"op":"increment"}]}',
    };
    try {
      const { ok } = await this.#cluster.request(pick(this.#cluster.names, this.#rng), request, {
        timeoutMs: this.#timeoutMs,
      });
      // One answer in ten is lost on the way.
      if (ok && this.#rng.below(10) > 0) this.#open = null;
    } catch {
      // refused, reset or timed out: the next try tells
    }
  }

  /** Each request is applied once, unless its own writes are lost. */
  check(nodes: readonly FinalNode[], replicas: Replicas, violations: Violations): void {
    const writes = replicas.writesOf(TALLY);
    const isCarried = (write: Written): boolean => replicas.origins.isCarried(write);
    for (const { name, explained } of nodes) {
      const { shown, vector = {} } = explained.get(keyId(TALLY)) ?? {};
      const counted = Number(shown ?? 0);
      const history = {
        requests: this.#names,
        writes: writes.filter((write) => !isCarried(write)),
        wasCarried: writes.some(isCarried),
        isKept: ({ entry }: Written): boolean => (vector[entry.actor] ?? 0) >= entry.first,
        lossOf: (write: Written): Written | undefined => replicas.lossOf(write),
        formerHomeOf: (write: Written): string | undefined => {
          const home = replicas.all.find(({ ledger }) => ledger.written.get(write.name) === write)?.shard.home;
          return home === replicas.homeOf(TALLY.bucket) ? undefined : home;
        },
      };
      const { least, most } = allowedCount(history, counted, violations.excuses);
      if (counted < least || counted > most)
        violations.add(
          "counts once",
          `${name} counted ${counted} of ${this.#names} requests that were repeated until answered; lost writes allow ${least} to ${most}`,
        );
    }
  }
}
