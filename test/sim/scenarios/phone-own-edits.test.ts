import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn } from "../homes.ts";
import { Phone } from "../phone.ts";

// A phone lists eu1 and us1. While eu is cut off, it creates a record there. Its next edit builds on that record.

const KEY = "dev-page-1";
type Page = ReturnType<typeof pageOf>;
const pageOf = ({ copy }: Phone) => copy.at(KEY);

interface Scene {
  readonly c: SimCluster;
  readonly phone: Phone;
  /** The nodes that got a batch after the record was created. */
  readonly asked: string[];
  /** Chooses the node that a request reaches. Undefined: none. */
  route: (node: string, method: string) => string | undefined;
}

function afterCreation(story: (scene: Scene) => Promise<void>): Promise<void> {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    const request: SimCluster["request"] = async (wanted, asked, options) => {
      const node = scene.route(wanted, asked.method);
      if (!node) throw new TypeError("this node is out of reach");
      if (asked.method === "POST") scene.asked.push(node);
      return c.request(node, asked, options);
    };
    const phone = new Phone({ cluster: c, bucket: "b", nodes: ["eu1", "us1"], rng: seededRng(1), request });
    const scene: Scene = { c, phone, asked: [], route: (node) => node };
    phone.connect();
    await phone.load();
    await c.kernel.sleep(2_000);
    c.cutRegion("eu");
    await pageOf(phone).edit((it) => it.e1?.keepWithin({ value: 3, min: 0 }));
    await c.kernel.sleep(3_000);
    expect(scene.asked.splice(0)).toEqual(["eu1"]);
    await story(scene);
    phone.kill();
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 1, ap: 1 }) });
}

/** Makes the phone follow us1, and lets it reach no other node. */
async function moveToUs(scene: Scene): Promise<void> {
  scene.route = (node) => (node === "us1" ? node : undefined);
  scene.phone.disconnect();
  scene.phone.connect();
  await scene.c.kernel.sleep(5_000);
}

const take = (page: Page): Promise<void> => page.edit((it) => it.e1?.take(1));
const setNote = (page: Page): Promise<void> => page.edit((it) => it.note.set("checked"), { onlyIf: "present" });

async function expectAfterHealing({ c, phone }: Scene, value: object): Promise<void> {
  c.heal();
  await c.kernel.sleep(20_000);
  for (const { again } of phone.copy.refused) await again();
  await c.kernel.sleep(10_000);
  const { refused, unsent, why } = phone.copy;
  expect([await c.getJson("ap1", `/v1/kv/b/${KEY}`), refused, unsent, why]).toEqual([value, [], [], undefined]);
}

it("a take from a new stock waits at its node for as long as the partition lasts", () =>
  afterCreation(async (scene) => {
    const { c, phone, asked } = scene;
    const statuses = new Set<string>();
    const stop = phone.copy.onChange(() => statuses.add(phone.copy.status));
    await take(pageOf(phone));
    await c.kernel.sleep(90_000);
    stop();
    const { unsent, refused, why } = phone.copy;
    expect([unsent.length, refused, [...statuses], [...new Set(asked)]]).toEqual([1, [], ["live"], ["eu1"]]);
    expect(why).toContain("until it has reached a majority");
    c.heal();
    await c.until(() => phone.copy.unsent.length === 0, 30_000, "the take has arrived");
    await expectAfterHealing(scene, { e1: 2 });
  }));

it.each([
  ["a take", take, { e1: 2 }],
  ["an edit with a condition", setNote, { e1: 3, note: "checked" }],
])("%s that the other side refuses goes back to the node that has its record", (_, edit, value) =>
  afterCreation(async (scene) => {
    const { c, phone, asked } = scene;
    await moveToUs(scene);
    scene.route = (node) => node;
    await edit(pageOf(phone));
    await c.kernel.sleep(60_000);
    expect([[...new Set(asked)], phone.copy.refused]).toEqual([["us1", "eu1"], []]);
    await expectAfterHealing(scene, value);
  }),
);

it("if that node stays unreachable for 30 s, the edit is listed as seen-not-here, and the queue continues", () =>
  afterCreation(async (scene) => {
    const { c, phone } = scene;
    await moveToUs(scene);
    await take(pageOf(phone));
    await phone.copy.at("dev-status").set("later");
    await c.kernel.sleep(29_000);
    expect([phone.copy.unsent.length, phone.copy.refused]).toEqual([2, []]);
    await c.kernel.sleep(45_000);
    expect([phone.copy.unsent, phone.copy.refused]).toMatchObject([[], [{ slug: "seen-not-here", key: KEY }]]);
    await expectAfterHealing(scene, { e1: 2 });
  }));

it("a refusal isn't final if a load balancer has sent the batch to the other side, and not the feed", () =>
  afterCreation(async (scene) => {
    const { c, phone, asked } = scene;
    scene.route = (_, method) => (method === "POST" && asked.length === 0 ? "us1" : "eu1");
    await setNote(pageOf(phone));
    await c.kernel.sleep(20_000);
    expect([asked, phone.copy.refused]).toEqual([["us1", "eu1"], []]);
    await expectAfterHealing(scene, { e1: 3, note: "checked" });
  }));
