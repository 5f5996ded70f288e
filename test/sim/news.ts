import type { Rng } from "../../src/kernel/rng.ts";
import type { Asker } from "./asker.ts";
import { opsPath, recordPath } from "./customer.ts";
import { pick } from "./workload.ts";

const THINK_MS = 1_500;
export const SHORTEST_TTL_MS = 4_000;
/** Some seconds, longer than any run, or for ever. */
const LIVES = [`?ttl=${SHORTEST_TTL_MS / 1000}s`, "?ttl=30m", ""];

/** Records that are written at all nodes at about the same time, and never again: no later write tells a reader what a node forgot to
 *  tell. */
export class News {
  readonly #asker: Asker;
  readonly #rng: Rng;

  constructor(asker: Asker) {
    this.#asker = asker;
    this.#rng = asker.rng.fork();
  }

  async work(untilMs: number): Promise<void> {
    const { kernel } = this.#asker.cluster;
    for (let i = 0; ; i++) {
      await kernel.sleep(1 + this.#rng.below(THINK_MS));
      if (kernel.nowMs >= untilMs) return;
      const [key, life] = [`news-${i}`, pick(LIVES, this.#rng)];
      // Sets become one; of two registers a policy shows one.
      const isSet = this.#rng.below(2) === 0;
      const write = (node: string, name: string): Promise<unknown> =>
        this.#asker.once(node, {
          ...(isSet
            ? { method: "POST", path: opsPath(key) + life, body: { ops: [{ op: "add", elements: [name] }] } }
            : { method: "PUT", path: recordPath(key) + life, body: name }),
          headers: { "starling-reason": name },
        });
      await Promise.all(this.#asker.nodes.map((node) => write(node, `${key}.${node}`)));
    }
  }
}
