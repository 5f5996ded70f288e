import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";
import { Phone } from "../phone.ts";
import { get, ops } from "./kit.ts";

// A phone moves from one side of a network partition to the other.

const KEY = "dev-page-1";
const tags = (op: string, ...elements: string[]) => ({ op: "update", field: "tags", ops: [{ op, elements }] });
const count = (field: string) => ({ op: "update", field, ops: [{ op: "increment" }] });

interface Story {
  readonly c: SimCluster;
  readonly phone: Phone;
  /** Isolates eu, lets it confirm `edit`, and moves the phone to us. For `unanswered`, the phone gets no response. */
  readonly cross: (edit: () => Promise<void>, unanswered?: () => Promise<void>) => Promise<void>;
  readonly writeAtUs: (...list: object[]) => Promise<void>;
  /** Ends the partition. Returns the record, on which all nodes and the phone must agree, with no edit refused. */
  readonly healed: () => Promise<unknown>;
}

/** A phone that has counted once at eu, in a record that all nodes have. */
async function story(isInHome: boolean, body: (story: Story) => Promise<void>): Promise<void> {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    if (isInHome) await setHome(c, "home", { buckets: ["b"], regions: { eu: "all", us: "all" }, shards: 2 });
    await ops(c, "us1", KEY, [tags("add", "ada", "bob")], "?w=all");
    let reachesEu = true;
    const request: SimCluster["request"] = (node, ...rest) =>
      node === "eu1" && !reachesEu ? Promise.reject(new TypeError("no route")) : c.request(node, ...rest);
    const phone = new Phone({ cluster: c, bucket: "b", nodes: ["eu1", "us1"], rng: seededRng(1), request });
    phone.connect();
    await phone.load();
    await c.until(() => phone.copy.isLoaded, 10_000, "the copy has loaded");
    await phone.copy.at(KEY).edit((it) => it.e1?.increment());
    await c.kernel.sleep(2_000);
    const cross: Story["cross"] = async (edit, unanswered) => {
      c.cutRegion("eu");
      await edit();
      await phone.copy.arrived();
      await c.kernel.sleep(20_000);
      if (unanswered) await phone.unanswered(unanswered);
      reachesEu = false;
      phone.disconnect();
      phone.connect();
      await c.kernel.sleep(5_000);
    };
    const writeAtUs = async (...list: object[]): Promise<void> => {
      expect((await ops(c, "us1", KEY, list)).status).toBe(200);
      await c.kernel.sleep(2_000);
    };
    const healed = async (): Promise<unknown> => {
      await phone.copy.arrived();
      c.heal();
      await c.kernel.sleep(20_000);
      const record = await get(c, "eu1", KEY);
      expect([await get(c, "us1", KEY), phone.copy.at(KEY).now ?? 404, phone.copy.refused]).toEqual([
        record,
        record,
        [],
      ]);
      return record;
    };
    await body({ c, phone, cross, writeAtUs, healed });
    phone.kill();
  };
  await inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 2 }) });
}

/** Ends the partition, and waits until all nodes know that the writes of eu are gone. */
async function loseDiskOfEu(c: SimCluster): Promise<void> {
  c.crash("eu1");
  c.wipe("eu1");
  c.heal();
  c.start("eu1");
  await c.kernel.sleep(120_000);
}

function shownOn({ copy }: Phone): object {
  const { tags = [], ...rest } = copy.at(KEY).now ?? {};
  return { ...rest, tags: [...tags].sort() };
}

it.each([false, true])(
  "a phone that crosses a partition shows its confirmed edits, and can undo them (in a home: %s)",
  (isInHome) =>
    story(isInHome, async ({ c, phone, cross, writeAtUs, healed }) => {
      await cross(() =>
        phone.copy.at(KEY).edit((it) => {
          it.tags.add("zed");
          it.note.set("mine");
          it.e1?.increment();
        }),
      );
      await writeAtUs(tags("add", "fay"), count("e2"));
      expect(shownOn(phone)).toEqual({ e1: 2, e2: 1, note: "mine", tags: ["ada", "bob", "fay", "zed"] });

      await phone.copy.at(KEY).edit((it) => {
        it.tags.add("gus");
        it.e1?.increment();
      });
      await phone.copy.arrived();
      await phone.load();
      await c.kernel.sleep(2_000);
      const all = { e1: 3, e2: 1, note: "mine", tags: ["ada", "bob", "fay", "gus", "zed"] };
      expect(shownOn(phone)).toEqual(all);
      expect(await get(c, "us1", KEY)).toEqual({ e1: 2, e2: 1, tags: ["ada", "bob", "fay", "gus"] });

      await phone.copy.at(KEY).edit((it) => it.tags.remove("zed"));
      const left = { ...all, tags: ["ada", "bob", "fay", "gus"] };
      await c.kernel.sleep(10_000);
      expect(shownOn(phone)).toEqual(left);
      expect(await healed()).toEqual(left);
    }),
);

it("after a delete on the first side, the phone shows only later writes, and counts from 0", () =>
  story(false, async ({ phone, cross, writeAtUs, healed }) => {
    await cross(() => phone.copy.at(KEY).delete());
    expect(phone.copy.at(KEY).now).toBeUndefined();
    await writeAtUs(tags("add", "fay"));
    expect(shownOn(phone)).toEqual({ tags: ["fay"] });
    await phone.copy.at(KEY).edit((it) => it.e1?.increment());
    await phone.copy.arrived();
    expect(shownOn(phone)).toEqual({ e1: 1, tags: ["fay"] });
    expect(await healed()).toEqual({ e1: 1, tags: ["fay"] });
  }));

it.each([
  { removal: "delete", isInHome: false },
  { removal: "drop", isInHome: true },
])("an increment doesn't bring back counts that the phone removed on the first side: %o", ({ isInHome, removal }) =>
  story(isInHome, async ({ c, phone, cross, writeAtUs, healed }) => {
    const page = phone.copy.at(KEY);
    await writeAtUs(count("e2"), count("e2"));
    await cross(() => (removal === "delete" ? page.delete() : page.edit((it) => it.e2?.drop())));
    await page.edit((it) => it.e2?.increment());
    await c.kernel.sleep(10_000);
    expect(page.now?.e2).toBe(1);
    expect(await healed()).toMatchObject({ e2: 1 });
  }),
);

it.each([0, 2_000])("an element that the phone has added on both sides is removed on both, %i ms later", (pauseMs) =>
  story(false, async ({ c, phone, cross, healed }) => {
    const page = phone.copy.at(KEY);
    const invite = (): Promise<void> => page.edit((it) => it.tags.add("eve"));
    await cross(invite);
    await invite();
    await phone.copy.arrived();
    await c.kernel.sleep(pauseMs);
    await page.edit((it) => it.tags.clear());
    expect(await healed()).toEqual({ e1: 1 });
  }),
);

it("an edit from the first side shows and can be deleted, although the other side has no record", () =>
  story(false, async ({ c, phone, cross, healed }) => {
    await cross(() => phone.copy.at(KEY).edit((it) => it.tags.add("eve")));
    await c.request("us1", { method: "DELETE", path: `/v1/kv/b/${KEY}` });
    await c.kernel.sleep(2_000);
    await phone.load();
    expect(phone.copy.entries()).toEqual([[KEY, { tags: ["eve"] }]]);
    await phone.copy.at(KEY).delete();
    expect(await healed()).toBe(404);
  }));

it.each([false, true])(
  "an edit that is lost with its disk no longer shows, after a single snapshot (in a home: %s)",
  (isInHome) =>
    story(isInHome, async ({ c, phone, cross, writeAtUs }) => {
      await cross(() => phone.copy.at(KEY).edit((it) => it.tags.add("zed")));
      await writeAtUs(count("e2"));
      await loseDiskOfEu(c);
      expect(shownOn(phone)).toEqual({ e1: 1, e2: 1, tags: ["ada", "bob"] });
      const { version } = phone.copy;
      await c.kernel.sleep(60_000);
      expect(phone.copy.version).toBe(version);
    }),
);

it.each([false, true])("a phone lists exactly the edits that were lost with a disk (in a home: %s)", (isInHome) =>
  story(isInHome, async ({ c, phone, cross, writeAtUs }) => {
    const { copy } = phone;
    await copy.at("dev-status").set("old");
    await c.kernel.sleep(2_000);
    await cross(async () => {
      await copy.at(KEY).edit((it) => it.e1?.increment(10));
      await copy.at("dev-page-2").edit((it) => it.note.set("new"));
      await copy.at("dev-status").delete();
    });
    await writeAtUs(count("e2"));
    await copy.at(KEY).edit((it) => it.e1?.increment(100));
    await c.kernel.sleep(40_000);
    await loseDiskOfEu(c);
    expect(copy.refused.map(({ key, slug, ops }) => `${key} ${slug} ${ops.length}`).sort()).toEqual(
      [KEY, "dev-page-2", "dev-status"].map((key) => `${key} outcome-unknown 1`),
    );
    for (const edit of copy.refused) await edit.again();
    await c.kernel.sleep(60_000);
    expect([copy.refused, copy.entries()]).toEqual([
      [],
      [
        [KEY, { e1: 111, e2: 1, tags: ["ada", "bob"] }],
        ["dev-page-2", { note: "new" }],
      ],
    ]);
  }),
);

it("a phone lists the lost edits of all shards", () =>
  story(true, async ({ c, phone, cross }) => {
    const keys = Array.from({ length: 12 }, (_, n) => `dev-page-new${n}` as const);
    await cross(async () => {
      for (const key of keys) await phone.copy.at(key).edit((it) => it.note.set("new"));
    });
    await loseDiskOfEu(c);
    expect(phone.copy.refused.map(({ key }) => key).sort()).toEqual(keys.toSorted());
  }));

it.each(["dev-page-2", KEY] as const)(
  "a TTL is refused if the node is missing values that the phone showed: %s",
  (key) =>
    story(false, async ({ c, phone, cross, writeAtUs }) => {
      const page = phone.copy.at(key);
      await cross(() => page.edit((it) => it.note.set("on the first side")));
      await writeAtUs(count("e2"));
      await page.edit((it) => it.tags.add("zed"), { ttl: "1h" });
      await c.kernel.sleep(90_000);
      expect(phone.copy.refused.map((edit) => edit.slug)).toEqual(["seen-not-here"]);
    }),
);

it("an edit that is lost with a disk keeps its TTL, although the other side has sent the record without one", () =>
  story(false, async ({ c, phone, cross, writeAtUs }) => {
    await cross(() => phone.copy.at(KEY).edit((it) => it.note.set("mine"), { ttl: "1h" }));
    await writeAtUs(count("e2"));
    await loseDiskOfEu(c);
    expect(phone.copy.refused.map(({ parts }) => parts)).toMatchObject([[{ key: KEY, ttl: "1h" }]]);
  }));

it.each([false, true])(
  "a removal takes the element that showed, and not an unseen one from the other side (in a home: %s)",
  (isInHome) =>
    story(isInHome, async ({ c, phone, cross, writeAtUs, healed }) => {
      await cross(async () => void (await ops(c, "eu1", KEY, [tags("add", "eve", "fay")])));
      phone.disconnect();
      await phone.copy.at(KEY).edit((it) => it.tags.remove("eve", "fay"));
      await writeAtUs(tags("add", "fay"));
      phone.connect();
      expect(await healed()).toEqual({ e1: 1, tags: ["ada", "bob", "fay"] });
    }),
);

it("a delete also takes what others wrote on the first side, if the phone showed it", () =>
  story(false, async ({ c, phone, cross, healed }) => {
    await cross(async () => void (await ops(c, "eu1", KEY, [tags("add", "eve"), count("e1")])));
    expect(shownOn(phone)).toEqual({ e1: 2, tags: ["ada", "bob", "eve"] });
    await phone.copy.at(KEY).delete();
    expect(await healed()).toBe(404);
  }));

it.each([
  ["in the same run", false],
  ["in the same run", true],
  ["after a restart", false],
])("increments %s don't bring back a sum that the first side has dropped (in a home: %s)", (how, isInHome) =>
  story(isInHome, async ({ c, phone, cross, writeAtUs }) => {
    await writeAtUs({ op: "update", field: "e2", ops: [{ op: "increment", by: 100 }] });
    if (how === "after a restart") {
      await c.stop("us1");
      c.start("us1");
      await c.kernel.sleep(20_000);
    }
    await cross(async () => void (await ops(c, "eu1", KEY, [{ op: "removeField", field: "e2" }, count("e2")])));
    for (let n = 0; n < 10; n++) {
      phone.lostPercent = n === 0 ? 100 : 0;
      await phone.copy.at(KEY).edit((it) => it.e2?.increment());
      await c.kernel.sleep(n === 1 ? 90_000 : 2_000);
    }
    expect([phone.copy.unsent, phone.copy.refused]).toEqual([[], []]);
    c.heal();
    await c.kernel.sleep(20_000);
    expect(await get(c, "eu1", KEY)).toMatchObject({ e2: 11 });
    const { dots } = (await c.getJson("eu1", `/v1/explain/b/${KEY}`)) as { dots: { path: string[] }[] };
    expect(dots.filter(({ path }) => path[0] === "e2").length).toBeLessThanOrEqual(3);
  }),
);

it.each([false, true])(
  "an increment whose response was lost counts once when the phone retries it on the other side (in a home: %s)",
  (isInHome) =>
    story(isInHome, async ({ c, phone, cross, writeAtUs }) => {
      const add = (by: number): Promise<void> => phone.copy.at(KEY).edit((it) => it.e1?.increment(by));
      await writeAtUs(count("e1"));
      await cross(
        () => add(10),
        () => add(100),
      );
      expect(await get(c, "eu1", KEY)).toMatchObject({ e1: 112 });
      await add(1_000);
      await phone.copy.arrived();
      expect(phone.copy.at(KEY).now?.e1).toBe(1_112);
      c.heal();
      await c.kernel.sleep(20_000);
      for (const node of ["eu1", "us1", "us2"]) expect(await get(c, node, KEY)).toMatchObject({ e1: 1_112 });
    }),
);

it("an element that the phone has removed stays removed when its lost edit is sent again", () =>
  story(false, async ({ c, phone, cross, healed }) => {
    const page = phone.copy.at(KEY);
    await cross(() => page.edit((it) => it.tags.add("yan", "zed")));
    await page.edit((it) => it.tags.remove("zed"));
    await phone.copy.arrived();
    await loseDiskOfEu(c);
    expect(phone.copy.refused).toMatchObject([{ slug: "outcome-unknown" }]);
    await phone.copy.refused[0]?.again();
    expect(await healed()).toEqual({ e1: 1, tags: ["ada", "bob", "yan"] });
  }));

it("takes from a stock count once on each side", () =>
  story(false, async ({ phone, cross, writeAtUs, healed }) => {
    const take = (): Promise<void> => phone.copy.at(KEY).edit((it) => it.e2?.take());
    await writeAtUs({ op: "update", field: "e2", ops: [{ op: "bound", value: 30, min: 0 }] });
    await cross(take);
    await take();
    await phone.copy.arrived();
    expect(phone.copy.at(KEY).now?.e2).toBe(28);
    expect(await healed()).toMatchObject({ e2: 28 });
  }));

it("a record that the phone has created and changed under a condition on the first side still shows", () =>
  story(false, async ({ phone, cross }) => {
    const page = phone.copy.at("dev-page-2");
    await cross(async () => {
      await page.edit((it) => it.note.set("draft"));
      await page.edit((it) => it.note.set("final"), { onlyIf: "present" });
    });
    await phone.copy.at(KEY).edit((it) => it.e1?.increment());
    await phone.copy.arrived();
    await phone.load();
    expect(phone.copy.at("dev-page-2").now).toEqual({ note: "final" });
  }));
