import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn } from "../homes.ts";
import { Phone } from "../phone.ts";

// A counter with bounds consists of the nodes' shares. A removal that took only some of them would leave a stock that nobody has counted.

const pageOf = ({ copy }: Phone, name: string) => copy.at(`dev-page-${name}`);

const isConfirmed = (edit: unknown): boolean => Object(edit).isConfirmed;

const REMOVALS: Record<string, (page: ReturnType<typeof pageOf>) => Promise<unknown>> = {
  delete: (page) => page.delete(),
  drop: (page) => page.edit((it) => it.e1?.drop()),
  ttl: (page) => page.edit((it) => it.note.set("ends"), { ttl: "2s" }),
  takeWithTtl: (page) => page.edit((it) => it.e1?.take(1), { ttl: "2s" }),
  takeAndDelete: (page) => Promise.all([page.edit((it) => it.e1?.take(1)), page.delete()]),
};

it.each([
  ["eu1", [89, 89, 89, 89, 88]],
  ["us1", [89, 89, 89, 89, 88]],
  [undefined, []],
])("a phone removes a stock as a whole, or is refused (a sale at %s)", (node, left) => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    const phoneAt = (at: string, seed: number) =>
      new Phone({ cluster: c, bucket: "b", nodes: [at], rng: seededRng(seed) });
    const [phone, till] = [phoneAt("eu1", 1), phoneAt(node ?? "us1", 2)];
    const names = Object.keys(REMOVALS);
    for (const one of [phone, till]) {
      one.connect();
      await one.load();
    }
    await c.kernel.sleep(2_000);
    for (const name of names) await pageOf(phone, name).edit((it) => it.e1?.keepWithin({ value: 90, min: 0 }));
    // The nodes spread the stock when the phone no longer hears them.
    await c.until(() => [...phone.disk.queue.values()].every(isConfirmed), 5_000, "the feed has sent the stocks");
    phone.disconnect();
    await c.kernel.sleep(10_000);
    for (const [name, removal] of Object.entries(REMOVALS)) {
      await removal(pageOf(phone, name));
      if (node) await pageOf(till, name).edit((it) => it.e1?.take(1));
    }
    await c.kernel.sleep(5_000);
    phone.connect();
    await c.kernel.sleep(20_000);
    expect(names.flatMap((name) => pageOf(till, name).now?.e1 ?? [])).toEqual(left);
    expect(phone.copy.refused.map(({ slug }) => slug)).toEqual(left.map(() => "seen-lost"));
    for (const { again } of phone.copy.refused) await again();
    await c.kernel.sleep(20_000);
    expect([till.copy.entries(), phone.copy.refused]).toEqual([[], []]);
    for (const one of [phone, till]) one.kill();
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 1, ap: 1 }) });
});
