import { expect, it } from "vitest";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { nameSeeds, seedsFor } from "../../seed.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn } from "../homes.ts";
import { pick } from "../workload.ts";
import { drop, edit, Handheld, set, standing, valuesOf } from "./seen-kit.ts";

// The law of `seen`, over random histories. More of them: SEEN_HISTORIES=300 npx vitest run test/sim/scenarios/seen-law.test.ts
const REGRESSION_SEEDS = [1, 2];
const SEEDS = seedsFor("law of seen", {
  regression: REGRESSION_SEEDS,
  gate: 1,
  all: 10,
  campaign: process.env.SEEN_HISTORIES,
});
const STEPS = 30;
const NODES = ["eu1", "us1"];

/** Knows only which values were written, and which of them a later writer had before its eyes. */
class History {
  readonly written = new Set<string>();
  readonly replaced = new Set<string>();
  readonly #c: SimCluster;
  readonly #rng: Rng;
  readonly #prefix: string;
  readonly #devices: readonly { readonly device: Handheld; readonly home: string; readonly wrote: string[] }[];

  constructor(c: SimCluster, seed: number) {
    this.#c = c;
    this.#rng = seededRng(seed);
    this.#prefix = `${seed}/`;
    this.#devices = [0, 1, 2].map((i) => ({
      device: new Handheld(c, `d${seed}-${i}`, this.#prefix),
      home: NODES[i % 2] as string,
      wrote: [],
    }));
  }

  async step(name: string): Promise<void> {
    const [c, rng] = [this.#c, this.#rng];
    const { device, home, wrote } = pick(this.#devices, rng);
    const percent = rng.below(100);
    if (percent < 4) return c.cutRegion("us");
    if (percent < 15) return c.heal();
    if (percent < 20) return c.kernel.sleep(2_000);
    if (percent < 50) return device.hear(home);
    const [key, isRemoval] = [this.#prefix + pick(["register", "set"], rng), rng.below(4) === 0];
    const value = `${key} ${name}`;
    const replacing = edit(key, { op: "clear" }, { op: "add", elements: [value] });
    const items = [isRemoval ? drop(key) : key.endsWith("set") ? replacing : set(key, value)];
    const told = device.records.get(key);
    const saw = [...(told ? valuesOf(told).flat() : []), ...wrote.filter((one) => one.startsWith(key))];
    const isRepeated = rng.below(3) === 0;
    if (isRepeated && (await device.sendOnly(pick(NODES, rng), name, items)).status !== 200) return;
    // A node that lacks what the device saw writes nothing. A batch that has counted is repeated until its answer comes.
    let node = pick(NODES, rng);
    while ((await device.send(node, name, items)) !== "200") {
      if (!isRepeated) return;
      node = NODES.find((other) => other !== node) as string;
    }
    for (const one of saw) this.replaced.add(one as string);
    if (isRemoval) return;
    this.written.add(value);
    wrote.push(value);
  }
}

it(
  `in the end exactly those values stand that no later writer had seen (${nameSeeds(SEEDS)})`,
  { timeout: 240_000 + SEEDS.length * 5_000 },
  () =>
    inCluster(
      1,
      async (c) => {
        await founded(c);
        const [stands, replaced] = [[] as string[], [] as string[]];
        for (const seed of SEEDS) {
          const history = new History(c, seed);
          for (let step = 0; step < STEPS; step++) await history.step(`${seed}.${step}`);
          c.heal();
          await c.converged();
          for (const value of history.written) (history.replaced.has(value) ? replaced : stands).push(value);
          if (seed !== REGRESSION_SEEDS.at(-1)) continue;
          // Two keys for each history: more values than keys are siblings.
          expect(stands.length).toBeGreaterThan(2 * REGRESSION_SEEDS.length);
          expect(replaced.length).toBeGreaterThan(2 * REGRESSION_SEEDS.length);
        }
        for (const node of NODES)
          expect(
            Object.values(await standing(c, node))
              .flat(2)
              .sort(),
          ).toEqual(stands.sort());
      },
      { nodes: nodesIn({ eu: 1, us: 1 }) },
    ),
);
