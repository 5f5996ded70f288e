import type { Asker } from "./asker.ts";
import type { Violations } from "./checkers/history.ts";
import { type Customer, PROMISED, recordPath } from "./customer.ts";
import { pick } from "./workload.ts";

const KEY = "brief";
const TTL_S = 4;
const THINK_MS = 2_500;
/** Clocks of nodes may be apart by less. */
const LATE_MS = 2_000;

/** Settles conflicts between values that live some seconds, and undoes that, before or after their end. */
export class Undoing implements Customer {
  readonly #asker: Asker;

  readonly #hasSoundClocks: boolean;

  constructor(asker: Asker, hasSoundClocks: boolean) {
    this.#asker = asker;
    this.#hasSoundClocks = hasSoundClocks;
  }

  async work(untilMs: number): Promise<void> {
    const { cluster, rng, nodes } = this.#asker;
    for (let i = 0; cluster.kernel.nowMs < untilMs; i++) {
      await cluster.kernel.sleep(1 + rng.below(THINK_MS));
      const sides = nodes.slice(0, 2).map((node, side) => this.#put(node, `brief.${i}.${side}`));
      await Promise.all(sides);
      await cluster.kernel.sleep(500);
      const node = pick(nodes, rng);
      const id = await this.#conflictAt(node);
      if (id === null) continue;
      await this.#asker.once(node, { method: "DELETE", path: recordPath(KEY) });
      await cluster.kernel.sleep(rng.below(2_000 * TTL_S));
      await this.#asker.once(node, { method: "POST", path: `/v1/conflicts/${encodeURIComponent(id)}/undo`, body: {} });
    }
  }

  #put(node: string, name: string): Promise<unknown> {
    const headers = { "starling-reason": name };
    return this.#asker.once(node, { method: "PUT", path: `${recordPath(KEY)}?ttl=${TTL_S}s`, headers, body: name });
  }

  async #conflictAt(node: string): Promise<string | null> {
    const listed = await this.#asker.once(node, { method: "GET", path: `/v1/conflicts?bucket=${PROMISED}` });
    if (listed?.status !== 200) return null;
    const { conflicts } = JSON.parse(listed.text) as { conflicts: { id: string; key: string }[] };
    return conflicts.find(({ key }) => key === KEY)?.id ?? null;
  }

  async check(violations: Violations): Promise<void> {
    const { cluster, nodes } = this.#asker;
    await cluster.kernel.sleep(1_000 * TTL_S + LATE_MS);
    for (const node of nodes) {
      const answer = await this.#asker.once(node, { method: "GET", path: recordPath(KEY) });
      // A clock that was ahead gave it a later end, but an end.
      const mayShow = !this.#hasSoundClocks && answer?.headers.get("starling-expires");
      if (answer?.status === 200 && !mayShow)
        violations.add("ends are kept", `${KEY} at ${node} is ${answer.text}, and had ${TTL_S} s to live`);
    }
  }
}
