import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { seedsFor } from "../../seed.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";
import { Phone } from "../phone.ts";
import { pick } from "../workload.ts";

// The only writer of some records goes back and forth across a partition. No edit is refused, and each record ends as its edits say.

type Page = ReturnType<typeof pageOf>;
type Model = { tags?: boolean; e1?: number };
type Step = readonly [name: string, edit: (page: Page) => Promise<void>, model: (before: Model) => Model];

const pageOf = ({ copy }: Phone, n: number) => copy.at(`dev-page-${n}`);

const ADD: Step = ["add", (page) => page.edit((it) => it.tags.add("x")), (was) => ({ ...was, tags: true })];
const COUNT: Step = [
  "count",
  (page) => page.edit((it) => it.e1?.increment()),
  (was) => ({ ...was, e1: (was.e1 ?? 0) + 1 }),
];
const STEPS: readonly Step[] = [
  ADD,
  ADD,
  COUNT,
  COUNT,
  ["remove", (page) => page.edit((it) => it.tags.remove("x")), (was) => ({ ...was, tags: false })],
  ["reset", (page) => page.edit((it) => it.e1?.reset()), (was) => ({ ...was, e1: 0 })],
  ["drop", (page) => page.edit((it) => it.e1?.drop()), (was) => ({ ...was, e1: 0 })],
  ["delete", (page) => page.delete(), () => ({})],
];
const RECORDS = 40;

/** A removal of what the device doesn't show may be refused, so the phone makes none. */
function stepsFor({ now }: Page): Step[] {
  const targets: Record<string, unknown> = { remove: now?.tags, reset: now?.e1, drop: now?.e1, delete: now };
  return STEPS.filter(([name]) => !(name in targets) || targets[name] !== undefined);
}

it.each(seedsFor("crossings", { gate: 4, all: 6 }))(
  "edits on both sides of a partition act as if they had gone to one node (seed %i)",
  (seed) => {
    const run = async (c: SimCluster): Promise<void> => {
      await founded(c);
      if (seed % 2 === 0) await setHome(c, "home", { buckets: ["b"], regions: { eu: "all", us: "all" }, shards: 1 });
      const rng = seededRng(seed);
      let reached = "us1";
      const request: SimCluster["request"] = (node, ...rest) =>
        node === reached ? c.request(node, ...rest) : Promise.reject(new TypeError("no route"));
      const phone = new Phone({ cluster: c, bucket: "b", nodes: ["eu1", "us1"], rng: rng.fork(), request });
      phone.connect();
      await phone.load();
      const records = Array.from({ length: RECORDS }, () => ({ model: {} as Model, story: "" }));
      const drained = () => c.until(() => phone.copy.unsent.length === 0, 600_000, "the queue is empty");
      const workAt = async (node: string, rounds: number): Promise<void> => {
        reached = node;
        phone.disconnect();
        phone.connect();
        await c.kernel.sleep(phone.copy.isLoaded ? pick([0, 5_000], rng) : 5_000);
        for (let round = 0; round < rounds; round++) {
          for (const [n, record] of records.entries()) {
            if (rng.below(3) === 0) continue;
            const [name, edit, model] = pick(stepsFor(pageOf(phone, n)), rng);
            await edit(pageOf(phone, n));
            Object.assign(record, { model: model(record.model), story: `${record.story} ${name}@${node}` });
          }
          if (rng.below(3) > 0) await drained();
          await c.kernel.sleep(pick([0, 200, 2_000], rng));
        }
      };
      await workAt("us1", 2);
      await c.kernel.sleep(2_000);
      c.cutRegion("eu");
      for (const node of ["eu1", "us1", "eu1"]) await workAt(node, 1 + rng.below(2));
      c.heal();
      await drained();
      await c.kernel.sleep(30_000);
      expect(phone.copy.refused).toEqual([]);
      const viewOf = (story: string, { tags, e1 = 0 }: { tags?: unknown; e1?: unknown } = {}): string =>
        `${story}: ${Boolean(tags)} ${e1}`;
      expect(records.map(({ story }, n) => viewOf(story, pageOf(phone, n).now))).toEqual(
        records.map(({ story, model }) => viewOf(story, model)),
      );
      phone.kill();
    };
    return inCluster(seed, run, { nodes: nodesIn({ eu: 1, us: 1 }) });
  },
);
