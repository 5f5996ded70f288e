import { expect, it } from "vitest";
import { seededRng } from "../../../src/core/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, setHome } from "../homes.ts";
import { Phone } from "../phone.ts";
import { get, ops } from "./kit.ts";

const KEY = "dev-page-1";
const tags = (op: string, ...elements: string[]) => ({ op: "update", field: "tags", ops: [{ op, elements }] });
const count = (field: string) => ({ op: "update", field, ops: [{ op: "increment" }] });

interface Story {
  readonly c: SimCluster;
  readonly phone: Phone;
  /** Cuts eu off, lets it confirm the phone's edit, and then takes it from the phone. Of `unanswered`, the phone hears nothing. */
  readonly cross: (edit: () => Promise<void>, unanswered?: () => Promise<void>) => Promise<void>;
  readonly writeAtUs: (...list: object[]) => Promise<void>;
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
    await body({ c, phone, cross, writeAtUs });
    phone.kill();
  };
  await inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 2 }) });
}

/** Ends the cut, and waits until all nodes know that the writes of eu are gone. */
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

it.each([false, true])("a phone that crosses a cut keeps showing its confirmed edits (in a home: %s)", (isInHome) =>
  story(isInHome, async ({ c, phone, cross, writeAtUs }) => {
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
    await expect(phone.copy.arrived()).rejects.toMatchObject({ slug: "own-edit-away" });
    await phone.copy.refused[0]?.again();
    expect(phone.copy.refused).toMatchObject([{ slug: "own-edit-away", key: KEY }]);

    c.heal();
    await c.kernel.sleep(20_000);
    expect(shownOn(phone)).toEqual(all);
    await phone.copy.refused[0]?.again();
    await phone.copy.arrived();
    await c.kernel.sleep(2_000);
    expect(await get(c, "eu1", KEY)).toEqual({ ...all, tags: ["ada", "bob", "fay", "gus"] });
  }),
);

it("a record that the phone has deleted stays away, and its later counts begin at 0", () =>
  story(false, async ({ phone, cross, writeAtUs }) => {
    await cross(() => phone.copy.at(KEY).delete());
    await writeAtUs(tags("add", "fay"));
    expect(phone.copy.at(KEY).now).toBeUndefined();
    await phone.copy.at(KEY).edit((it) => it.e1?.increment());
    await phone.copy.arrived();
    expect(shownOn(phone)).toEqual({ e1: 1, tags: [] });
  }));

it.each(
  [false, true].flatMap((isInHome) =>
    ["delete", "drop"].flatMap((removal) => [false, true].map((isToldAgain) => ({ isInHome, removal, isToldAgain }))),
  ),
)("a count brings back nothing that was removed on the first side: %o", ({ isInHome, removal, isToldAgain }) =>
  story(isInHome, async ({ c, phone, cross, writeAtUs }) => {
    const page = phone.copy.at(KEY);
    await writeAtUs(count("e2"), count("e2"));
    await cross(() => (removal === "delete" ? page.delete() : page.edit((it) => it.e2?.drop())));
    if (isToldAgain) await writeAtUs(tags("add", "fay"));
    await page.edit((it) => it.e2?.increment());
    await expect(phone.copy.arrived()).rejects.toMatchObject({ slug: "seen-lost" });
    c.heal();
    await c.kernel.sleep(20_000);
    await phone.copy.refused[0]?.again();
    await c.kernel.sleep(5_000);
    expect(await get(c, "eu1", KEY)).toMatchObject({ e2: 1 });
  }),
);

it.each([0, 2_000])("an element that the phone has added on both sides is not removed on one, %i ms later", (pauseMs) =>
  story(false, async ({ c, phone, cross }) => {
    const page = phone.copy.at(KEY);
    const invite = (): Promise<void> => page.edit((it) => it.tags.add("eve"));
    await cross(invite);
    await invite();
    await phone.copy.arrived();
    await c.kernel.sleep(pauseMs);
    await page.edit((it) => it.tags.clear());
    await expect(phone.copy.arrived()).rejects.toMatchObject({ slug: expect.stringMatching(/away|not-here/) });
    c.heal();
    await c.kernel.sleep(20_000);
    await phone.copy.refused[0]?.again();
    await c.kernel.sleep(5_000);
    expect(await get(c, "eu1", KEY)).toEqual({ e1: 1 });
  }),
);

it("the phone's edit on the first side shows, and guards its removal, also if the other side has no record", () =>
  story(false, async ({ c, phone, cross }) => {
    await cross(() => phone.copy.at(KEY).edit((it) => it.tags.add("eve")));
    await c.request("us1", { method: "DELETE", path: `/v1/kv/b/${KEY}` });
    await c.kernel.sleep(2_000);
    await phone.load();
    expect(phone.copy.entries()).toEqual([[KEY, { tags: ["eve"] }]]);
    await phone.copy.at(KEY).delete();
    expect(phone.copy.refused).toMatchObject([{ slug: "own-edit-away" }]);
    await c.request("eu1", { method: "DELETE", path: `/v1/kv/b/${KEY}` });
    c.heal();
    await c.kernel.sleep(20_000);
    expect(phone.copy.entries()).toEqual([]);
  }));

it("an edit is no longer away when its batch has arrived and left the record as it was", () =>
  story(false, async ({ c, phone, cross, writeAtUs }) => {
    await cross(() => phone.copy.at(KEY).edit((it) => it.tags.remove("bob")));
    await writeAtUs(tags("remove", "bob"));
    c.heal();
    await c.kernel.sleep(20_000);
    await phone.copy.at(KEY).delete();
    await phone.copy.arrived();
    expect(await get(c, "us1", KEY)).toBe(404);
  }));

it("a batch that both sides have taken shows once", () =>
  story(false, async ({ c, phone, cross, writeAtUs }) => {
    await cross(async () => {
      phone.lostPercent = 100;
      await phone.copy.at(KEY).edit((it) => it.e1?.increment());
    });
    phone.lostPercent = 0;
    await c.kernel.sleep(90_000);
    await writeAtUs(count("e2"));
    expect([phone.copy.at(KEY).now?.e1, await get(c, "us1", KEY)]).toMatchObject([2, { e1: 2 }]);
  }));

it.each([false, true])(
  "an edit that is lost with its disk leaves the phone, by one snapshot (in a home: %s)",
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

it.each([
  ["dev-page-2", false, "seen-not-here"],
  [KEY, true, "own-edit-away"],
] as const)("a ttl that would miss the phone's own values behind a cut is refused: %s", (key, isToldAgain, slug) =>
  story(false, async ({ c, phone, cross, writeAtUs }) => {
    const page = phone.copy.at(key);
    await cross(() => page.edit((it) => it.note.set("behind the cut")));
    if (isToldAgain) await writeAtUs(count("e2"));
    await page.edit((it) => it.tags.add("zed"), { ttl: "1h" });
    await c.kernel.sleep(90_000);
    expect(phone.copy.refused.map((edit) => edit.slug)).toEqual([slug]);
  }),
);

it("work that is lost with a disk keeps its TTL, although the other side of the cut has told the record without one", () =>
  story(false, async ({ c, phone, cross, writeAtUs }) => {
    await cross(() => phone.copy.at(KEY).edit((it) => it.note.set("mine"), { ttl: "1h" }));
    await writeAtUs(count("e2"));
    await loseDiskOfEu(c);
    expect(phone.copy.refused.map(({ parts }) => parts)).toMatchObject([[{ key: KEY, ttl: "1h" }]]);
  }));

it("a removal of a member that only the first side has is refused, and works after the cut", () =>
  story(false, async ({ c, phone, cross, writeAtUs }) => {
    await cross(async () => void (await ops(c, "eu1", KEY, [tags("add", "eve")])));
    await writeAtUs(count("e2"));
    await phone.copy.at(KEY).edit((it) => it.tags.remove("eve"));
    await expect(phone.copy.arrived()).rejects.toMatchObject({ slug: "seen-not-here" });
    c.heal();
    await c.kernel.sleep(20_000);
    for (const slug of ["seen-not-here", "seen-lost"]) {
      expect(phone.copy.refused).toMatchObject([{ slug }]);
      await phone.copy.refused[0]?.again();
      await c.kernel.sleep(2_000);
    }
    expect(await get(c, "eu1", KEY)).toMatchObject({ tags: ["ada", "bob"] });
  }));

it.each([false, true])("a member who was invited on both sides is not removed on one (in a home: %s)", (isInHome) =>
  story(isInHome, async ({ c, phone, cross, writeAtUs }) => {
    await cross(async () => void (await ops(c, "eu1", KEY, [tags("add", "eve")])));
    await writeAtUs(tags("add", "eve"));
    await phone.load();
    await writeAtUs(count("e2"));
    await phone.copy.at(KEY).edit((it) => it.tags.remove("eve"));
    await expect(phone.copy.arrived()).rejects.toMatchObject({ slug: "seen-not-here" });
    c.heal();
    await c.kernel.sleep(20_000);
    for (const _ of [1, 2]) {
      await phone.copy.refused[0]?.again();
      await c.kernel.sleep(2_000);
    }
    expect(await get(c, "eu1", KEY)).toMatchObject({ tags: ["ada", "bob"] });
  }),
);

it.each(["delete", "ttl"])("a %s that would leave what the first side has shown is refused", (removal) =>
  story(false, async ({ c, phone, cross, writeAtUs }) => {
    await cross(async () => void (await ops(c, "eu1", KEY, [tags("add", "eve")])));
    await writeAtUs(count("e2"));
    const page = phone.copy.at(KEY);
    await (removal === "delete" ? page.delete() : page.edit((it) => it.tags.add("old"), { ttl: "1h" }));
    await expect(phone.copy.arrived()).rejects.toMatchObject({ slug: "seen-not-here" });
  }),
);

it("a member is removed behind the cut if the first side has only changed other records", () =>
  story(false, async ({ c, phone, cross, writeAtUs }) => {
    await cross(async () => {
      for (let n = 2; n < 200; n++) await ops(c, "eu1", `dev-page-${n}`, [tags("add", "eve")]);
    });
    await writeAtUs(tags("add", "eve"));
    await phone.copy.at(KEY).edit((it) => it.tags.remove("eve"));
    await phone.copy.arrived();
    expect(await get(c, "us1", KEY)).toMatchObject({ tags: ["ada", "bob"] });
  }));

it.each([
  ["counted anew", false],
  ["counted anew", true],
  ["told again", false],
  ["of an earlier run", false],
])("counts bring back no sum that the first side has dropped: %s (in a home: %s)", (how, isInHome) =>
  story(isInHome, async ({ c, phone, cross, writeAtUs }) => {
    await writeAtUs({ op: "update", field: "e2", ops: [{ op: "increment", by: 100 }] });
    if (how === "of an earlier run") {
      await c.stop("us1");
      c.start("us1");
      await c.kernel.sleep(20_000);
    }
    await cross(async () => void (await ops(c, "eu1", KEY, [{ op: "removeField", field: "e2" }, count("e2")])));
    if (how === "told again") await writeAtUs(tags("add", "fay"));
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
  "a count whose answer was lost counts once when the phone repeats it behind the cut (in a home: %s)",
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
      c.heal();
      await c.kernel.sleep(20_000);
      for (const node of ["eu1", "us1", "us2"]) expect(await get(c, node, KEY)).toMatchObject({ e1: 1_112 });
    }),
);

it("a refused removal of a value that is lost with its node doesn't hold up later edits", () =>
  story(false, async ({ c, phone, cross }) => {
    const page = phone.copy.at(KEY);
    await cross(() => page.edit((it) => it.tags.add("zed")));
    await page.edit((it) => it.tags.remove("zed"));
    await expect(phone.copy.arrived()).rejects.toMatchObject({ slug: expect.stringMatching(/away|not-here/) });
    await page.edit((it) => it.tags.add("gus"));
    await phone.copy.arrived();
    await loseDiskOfEu(c);
    await page.edit((it) => it.tags.remove("bob"));
    await c.kernel.sleep(5_000);
    expect(await get(c, "us1", KEY)).toMatchObject({ tags: ["ada", "gus"] });
  }));

it.each([false, true])(
  "a take is refused behind a cut only if the phone has counted the stock anew (told again: %s)",
  (isToldAgain) =>
    story(false, async ({ c, phone, cross, writeAtUs }) => {
      const page = phone.copy.at(KEY);
      await writeAtUs(
        ...["e2", "e3"].map((field) => ({ op: "update", field, ops: [{ op: "bound", value: 30, min: 0 }] })),
      );
      await cross(() => page.edit((it) => [it.e2?.drop(), it.e2?.keepWithin({ value: 3, min: 0 }), it.e3?.take()]));
      if (isToldAgain) await writeAtUs(tags("add", "fay"));
      await page.edit((it) => it.e3?.take());
      await phone.copy.arrived();
      await page.edit((it) => it.e2?.take());
      await expect(phone.copy.arrived()).rejects.toMatchObject({ slug: "seen-lost" });
      c.heal();
      await c.kernel.sleep(20_000);
      await phone.copy.refused[0]?.again();
      await c.kernel.sleep(5_000);
      expect(await get(c, "eu1", KEY)).toMatchObject({ e2: 2, e3: 28 });
    }),
);
