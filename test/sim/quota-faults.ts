import type { Rng } from "../../src/kernel/rng.ts";
import type { SimCluster } from "./cluster.ts";
import { sendJson } from "./homes.ts";
import { BUCKET, pick } from "./workload.ts";

const AGREE_MS = 2_000;
const AGAIN_MS = 200;

/** Gives the clients' bucket a quota that it has reached, one that it will never reach, or none. A write that is refused must leave
 *  nothing behind, and a move must carry the bucket whatever its quota is. */
export class QuotaTrouble {
  readonly #cluster: SimCluster;
  readonly #rng: Rng;
  #hasStruck = false;

  constructor(cluster: SimCluster, rng: Rng) {
    this.#cluster = cluster;
    this.#rng = rng;
  }

  async strike(name: string): Promise<void> {
    this.#hasStruck = true;
    await this.#set(name, pick(["1B", "1GiB", "1GiB", null], this.#rng));
  }

  /** Removes the quota. */
  async end(withinMs: number): Promise<void> {
    const { kernel, names } = this.#cluster;
    const untilMs = kernel.nowMs + withinMs;
    while (this.#hasStruck && kernel.nowMs < untilMs && !(await this.#set(pick(names, this.#rng), null)))
      await kernel.sleep(AGAIN_MS);
  }

  async #set(name: string, quota: string | null): Promise<boolean> {
    const asked = sendJson(this.#cluster, name, "PUT", `/v1/buckets/${BUCKET}`, { quota }).catch(() => null);
    return (await Promise.race([asked, this.#cluster.kernel.sleep(AGREE_MS)]))?.ok ?? false;
  }
}
