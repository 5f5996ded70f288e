import type { Rng } from "../../src/kernel/rng.ts";
import type { Asker } from "./asker.ts";
import type { Written } from "./checkers/disk-state.ts";
import type { Violations } from "./checkers/history.ts";
import { type Customer, opsPath, PROMISED, recordPath } from "./customer.ts";
import { pick } from "./workload.ts";

const CARTS = ["cart-0", "cart-1"] as const;
const BRIEF_S = 3;
const LONG = "30m";
const THINK_MS = 1_200;

/** Clocks of nodes are apart by less. */
const APART_MS = 500;

interface Shown {
  /** The name of the request that showed this. */
  readonly use: string;
  readonly elements: readonly string[];
  readonly sentMs: number;
  /** The node whose copy it was. */
  readonly by: string;
}

interface Cart {
  readonly key: string;
  /** Elements that were gone though somebody had used the cart right before, and when. */
  readonly early: { readonly element: string; readonly use: string; readonly text: string }[];
  /** What it showed when it was given half an hour, by the name of that request. */
  readonly promised: Map<string, readonly string[]>;
}

/** Records that live some seconds from their last use, and in the end half an hour: what a cart showed then, it has until then. */
export class Carts implements Customer {
  readonly #asker: Asker;
  readonly #carts: readonly Cart[] = CARTS.map((key) => ({ key, early: [], promised: new Map() }));
  readonly #isLongHistory: boolean;
  readonly #hasSoundClocks: boolean;

  constructor(asker: Asker, isLongHistory: boolean, hasSoundClocks: boolean) {
    this.#asker = asker;
    this.#isLongHistory = isLongHistory;
    this.#hasSoundClocks = hasSoundClocks;
  }

  async work(untilMs: number): Promise<void> {
    const work = this.#carts.flatMap((cart) => [
      this.#use(cart, `${cart.key}.home`, true, this.#asker.rng.fork(), untilMs),
      this.#use(cart, `${cart.key}.away`, false, this.#asker.rng.fork(), untilMs),
    ]);
    await Promise.all(work);
  }

  /** One goes on at one node, the other one now and then anywhere. */
  async #use(cart: Cart, name: string, isHome: boolean, rng: Rng, untilMs: number): Promise<void> {
    const { cluster, nodes } = this.#asker;
    const home = pick(nodes, rng);
    let last: Shown | null = null;
    for (let i = 0; cluster.kernel.nowMs < untilMs; i++) {
      await cluster.kernel.sleep(1 + rng.below(isHome ? THINK_MS : 5 * THINK_MS));
      const isLast = isHome && cluster.kernel.nowMs >= untilMs;
      const sentMs = cluster.kernel.nowMs;
      const node = isHome ? home : pick(nodes, rng);
      // One that has not caught up takes writes, and shows what it has.
      const wasBehind = this.#behind(cart, node);
      const added = await this.#add(cart, node, `${name}.${i}`, isLast ? LONG : `${BRIEF_S}s`);
      if (!isHome || added === null) continue;
      const { use, elements, by }: Omit<Shown, "sentMs"> = added;
      const isReady = ![...wasBehind, ...this.#behind(cart, node)].includes(by);
      if (isLast && isReady) cart.promised.set(use, elements);
      if (last !== null && last.by === by && isReady) this.#compare(cart, last, elements);
      last = isReady ? { use, elements, sentMs, by } : null;
    }
  }

  /** Of the nodes that may answer a request to this one. */
  #behind({ key }: Cart, node: string): readonly string[] {
    if (this.#asker.isInHome) return this.#asker.behind(key);
    return this.#asker.isReady(node) ? [] : [node];
  }

  /** Whoever goes on using a cart in time finds all that was in it. */
  #compare({ key, early }: Cart, before: Shown, elements: readonly string[]): void {
    const { nowMs } = this.#asker.cluster.kernel;
    if (!this.#hasSoundClocks || nowMs - before.sentMs > 1_000 * BRIEF_S - APART_MS) return;
    const text = `${key} was used at ${Math.round(before.sentMs)} ms, and at ${Math.round(nowMs)} ms`;
    for (const element of before.elements)
      if (!elements.includes(element)) early.push({ element, use: before.use, text });
  }

  async #add({ key }: Cart, node: string, name: string, ttl: string): Promise<Omit<Shown, "sentMs"> | null> {
    const ask = {
      method: "POST",
      path: `${opsPath(key)}?ttl=${ttl}`,
      headers: { "starling-reason": name },
      body: { ops: [{ op: "add", elements: [name] }] },
    };
    const answer = await this.#asker.once(node, ask);
    if (answer?.status !== 200) return null;
    return {
      use: name,
      elements: JSON.parse(answer.text) as string[],
      by: answer.headers.get("starling-node") ?? node,
    };
  }

  async check(violations: Violations): Promise<void> {
    // Behind a cut that is longer than the logs reach back, others may have removed what was prolonged there.
    if (!this.#isLongHistory) return;
    const { replicas } = this.#asker;
    // A use that no disk has any more has prolonged nothing.
    for (const { element, use, text } of this.#carts.flatMap(({ early }) => early))
      if (![element, use].some((tag) => replicas.excuseRequest("expiry-not-extended", tag)))
        violations.add("what was prolonged stays", `${text} lacked ${element}`);
    for (const { key, promised } of this.#carts) {
      const shown = await this.#asker.cluster.getJsonIfAny(pick(this.#asker.nodes, this.#asker.rng), recordPath(key));
      const has = new Set((shown as string[] | null) ?? []);
      const ledger = this.#asker.ledgerOf(key);
      const writes = ledger.byKey.get(`${PROMISED}/${key}`) ?? [];
      for (const [name, elements] of promised) {
        const [write] = ledger.byTag.get(name) ?? [];
        if (!write || writes.some((later) => shortens(later, write))) continue;
        for (const element of elements)
          if (
            !has.has(element) &&
            !replicas.excuses.forLost("expiry-not-extended", write) &&
            !replicas.excuseRequest("request-missing", element)
          )
            violations.add(
              "what was prolonged stays",
              `${key} lacks ${element}, which was there when ${name} gave it ${LONG}`,
            );
      }
    }
  }
}

/** A use that was under way: its node had the longer end already, and gave the cart a short one again. */
function shortens(later: Written, write: Written): boolean {
  return later !== write && later.here.has(write);
}

/** Records that live half an hour, and that nobody removes: the run is shorter. */
export class Lasting implements Customer {
  readonly #asker: Asker;
  readonly #told = new Set<string>();

  constructor(asker: Asker) {
    this.#asker = asker;
  }

  async work(untilMs: number): Promise<void> {
    const { cluster, rng, nodes } = this.#asker;
    for (let i = 0; cluster.kernel.nowMs < untilMs; i++) {
      await cluster.kernel.sleep(1 + rng.below(2 * THINK_MS));
      const name = `guest.${i}`;
      const ask = {
        method: "POST",
        path: `${opsPath("guests")}?ttl=${LONG}`,
        headers: { "starling-reason": name },
        body: { ops: [{ op: "add", elements: [name] }] },
      };
      const answer = await this.#asker.once(pick(nodes, rng), ask);
      if (answer?.status === 200) this.#told.add(name);
    }
  }

  async check(violations: Violations): Promise<void> {
    for (const node of this.#asker.nodes) {
      const shown = await this.#asker.cluster.getJsonIfAny(node, recordPath("guests"));
      const has = new Set((shown as string[] | null) ?? []);
      for (const name of this.#told)
        if (!has.has(name) && !this.#asker.replicas.excuseRequest("request-missing", name))
          violations.add("ends are not early", `guests at ${node} lacks ${name}, which lives ${LONG}`);
    }
  }
}
