import { expect, it } from "vitest";
import { backUpNow } from "../../cluster/placement/backups-kit.ts";
import { withRealLayout } from "../real-layout.ts";
import { type Scene, withPhone } from "./phone-restore-kit.ts";

withRealLayout();

// After a restore, a device's work meets what other writers send to the new cluster.

const inField = (field: string, op: object): object => ({ op: "update", field, ops: [op] });
const add = (element: string): object => inField("tags", { op: "add", elements: [element] });
const note = (value: string): object => inField("note", { op: "assign", value });

async function otherWrites({ c, request }: Scene, key: string, ...ops: object[]): Promise<void> {
  const [headers, body] = [{ "content-type": "application/json" }, JSON.stringify({ ops })];
  expect((await request("eu1", { method: "POST", path: `/v1/ops/b/${key}`, headers, body })).status).toBe(200);
  await c.kernel.sleep(3_000);
}

async function repeatAll({ c, phone }: Scene): Promise<void> {
  for (const edit of phone.copy.refused) await edit.again();
  await c.kernel.sleep(5_000);
}

/** The backup has the first page with two tags. */
function withBackup(run: (scene: Scene) => Promise<void>): Promise<void> {
  return withPhone(async (scene) => {
    scene.phone.connect();
    await scene.phone.load();
    await scene.phone.copy.at("dev-page-1").edit((it) => it.tags.add("ada", "bob"));
    await scene.c.kernel.sleep(3_000);
    await backUpNow(scene.c, "eu1");
    await run(scene);
  });
}

it.each(["waited", "was repeated"])(
  "a removal that %s, and found nothing, is listed when its value comes back",
  (how) =>
    withBackup(async (scene) => {
      const { c, phone } = scene;
      const { copy } = phone;
      const lostWork = async (): Promise<void> => {
        await otherWrites(scene, "dev-page-1", add("dan"), add("eve"), note("signed"));
        await otherWrites(scene, "dev-page-2", note("a mistake"));
      };
      await lostWork();
      if (how === "waited") phone.disconnect();
      await copy.at("dev-page-1").edit((it) => [it.tags.remove("dan"), it.note.drop()]);
      await copy.at("dev-page-2").delete();
      await c.kernel.sleep(3_000);
      await scene.reconnectAfterRestore();
      await repeatAll(scene);
      // This one is made after the restore, so its author has not seen what comes back.
      await copy.at("dev-page-1").edit((it) => it.tags.remove("eve"));
      await c.kernel.sleep(3_000);
      expect([copy.unsent, copy.refused]).toEqual([[], []]);

      await lostWork();
      expect(copy.refused.map(({ key, slug, ops }) => [key, slug, ops.length]).sort()).toEqual([
        ["dev-page-1", "outcome-unknown", 2],
        ["dev-page-2", "outcome-unknown", 1],
      ]);
      await repeatAll(scene);
      expect(copy.entries()).toEqual([["dev-page-1", { tags: ["ada", "bob", "eve"] }]]);
      await lostWork();
      expect(copy.refused).toEqual([]);
    }),
);

it.each([0, 3_600_000, -3_600_000])("lost work asks before it replaces newer values (clock %i ms ahead)", (aheadMs) =>
  withBackup(async (scene) => {
    const { c, phone } = scene;
    const { copy } = phone;
    await copy.edit((at) => [at("dev-title").increment(5), at("dev-status").set("old")]);
    await c.kernel.sleep(3_000);
    await backUpNow(c, "eu1");
    phone.aheadMs = aheadMs;
    await copy.at("dev-title").edit((it) => [it.reset(), it.increment()]);
    await copy.edit((at) => [at("dev-page-1").tags.remove("bob"), at("dev-status").set("lost")]);
    await c.kernel.sleep(3_000);
    phone.disconnect();
    await copy.at("dev-page-1").edit((it) => it.note.set("waited"));
    await copy.at("dev-status").set("waited");
    await c.kernel.sleep(3_000);
    await scene.reconnectAfterRestore();
    await otherWrites(scene, "dev-title", { op: "increment", by: 100 });
    await otherWrites(scene, "dev-page-1", note("newer"), add("cy"));
    const shown = (): unknown[] => copy.entries().map(([, value]) => value);

    await repeatAll(scene);
    expect(shown()).toEqual([{ tags: ["ada", "cy"], note: "newer" }, "waited", 105]);
    const asked = { slug: "seen-lost", detail: expect.stringContaining("was written after it") };
    expect(copy.refused).toMatchObject([asked, asked]);
    await repeatAll(scene);
    expect([shown(), copy.refused]).toEqual([[{ tags: ["ada", "cy"], note: "waited" }, "waited", 1], []]);
  }),
);

const pageOf = ({ phone }: Scene) => phone.copy.at("dev-page-1");
type Page = ReturnType<typeof pageOf>;

it.each<[string, object, (page: Page) => Promise<void>]>([
  ["set", note("unseen"), (page) => page.edit((it) => it.note.set("own"))],
  ["clear", add("unseen"), (page) => page.edit((it) => [it.tags.clear(), it.tags.add("own")])],
  ["delete", add("unseen"), (page) => page.delete()],
])("a lost %s asks before it takes a value that it had left the first time", (_, unseen, work) =>
  withBackup(async (scene) => {
    const { c, phone } = scene;
    const page = pageOf(scene);
    phone.disconnect();
    await otherWrites(scene, "dev-page-1", unseen);
    await backUpNow(c, "eu1");
    await work(page);
    phone.connect();
    await c.kernel.sleep(3_000);
    await scene.reconnectAfterRestore();
    for (const entries of [1, 0]) {
      await repeatAll(scene);
      expect([phone.copy.refused.length, JSON.stringify(page.shown).includes("unseen")]).toEqual([
        entries,
        entries > 0,
      ]);
    }
  }),
);
