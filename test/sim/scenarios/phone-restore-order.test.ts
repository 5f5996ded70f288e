import { expect, it, onTestFinished, vi } from "vitest";
import { seededRng } from "../../../src/core/kernel/rng.ts";
import { backUpNow } from "../../cluster/placement/backups-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { Phone } from "../phone.ts";
import { withRealLayout } from "../real-layout.ts";
import { type Scene, withPhone } from "./phone-restore-kit.ts";

withRealLayout();

// A restore loses a phone's edit, and a laptop's later removal. They send their work again in the other order.

const pageOf = ({ copy }: Phone) => copy.at("dev-page-1");
type Step = (page: ReturnType<typeof pageOf>) => Promise<void>;

const toldIn = (c: SimCluster) => async (done: unknown) => {
  await done;
  await c.kernel.sleep(3_000);
};

/** Runs with a phone and a laptop that have loaded. */
const withLaptop = (run: (scene: Scene & { laptop: Phone; told: ReturnType<typeof toldIn> }) => Promise<void>) =>
  withPhone(async (scene) => {
    const { c, phone, request } = scene;
    const laptop = new Phone({ cluster: c, bucket: "b", nodes: ["eu1"], rng: seededRng(2), request });
    const told = toldIn(c);
    for (const one of [phone, laptop]) {
      one.connect();
      await told(one.load());
    }
    await run({ ...scene, laptop, told });
  });

const INVITE: Step = (page) => page.edit((it) => it.tags.add("eve"));

it.each<[string, Step, Step]>([
  ["remove", INVITE, (page) => page.edit((it) => it.tags.remove("eve", "dan"))],
  ["clear", INVITE, (page) => page.edit((it) => it.tags.clear())],
  ["delete", INVITE, (page) => page.delete()],
  ["drop", (page) => page.edit((it) => it.note.set("phone")), (page) => page.edit((it) => it.note.drop())],
  [
    "reset",
    (page) => page.edit((it) => it.e1?.increment(10)),
    (page) => page.edit((it) => [it.e1?.reset(), it.e1?.increment(12)]),
  ],
])("older work doesn't undo a %s unnoticed", (name, first, removal) =>
  withLaptop(async ({ c, phone, laptop, told, reconnectAfterRestore }) => {
    await told(pageOf(phone).edit((it) => [it.tags.add("ada", "dan"), it.note.set("old"), it.e1?.increment()]));
    await backUpNow(c, "eu1");
    await told(first(pageOf(phone)));
    phone.disconnect();
    await told(removal(pageOf(laptop)));
    const meant = pageOf(laptop).now;
    laptop.disconnect();
    await reconnectAfterRestore();
    await told(laptop.connect());
    for (const { copy } of [laptop, phone]) await told(copy.refused[0]?.again());
    // The phone has seen these removals take effect, so only its second decision undoes them.
    if (name === "drop" || name === "delete") {
      expect(pageOf(phone).now).toEqual(meant);
      await told(phone.copy.refused[0]?.again());
    }
    const slugs = [laptop, phone].map(({ copy }) => copy.refused.map(({ slug }) => slug));
    expect(slugs).toEqual(name === "reset" ? [[], ["seen-lost"]] : [["outcome-unknown"], []]);
    await told(laptop.copy.refused[0]?.again());
    expect([pageOf(laptop).now, laptop.copy.refused]).toEqual([meant, []]);
    laptop.kill();
  }),
);

it("an invitation that the phone has seen removed returns once, also if no device has that removal", () =>
  withLaptop(async ({ c, phone, laptop, told, reconnectAfterRestore }) => {
    await told(pageOf(phone).edit((it) => it.tags.add("ada")));
    await backUpNow(c, "eu1");
    await told(pageOf(phone).edit((it) => it.tags.add("eve", "fay")));
    await told(pageOf(laptop).edit((it) => it.tags.remove("eve")));
    laptop.kill();
    await reconnectAfterRestore();
    await told(phone.copy.refused[0]?.again());
    expect(phone.copy.refused).toMatchObject([{ slug: "restored", detail: expect.stringContaining("had removed") }]);
    expect(pageOf(phone).now).toEqual({ tags: ["ada"] });
    await told(phone.copy.refused[0]?.again());
    expect([pageOf(phone).now, phone.copy.refused]).toEqual([{ tags: ["ada", "eve", "fay"] }, []]);
  }));

it("the delete of a published draft waits until the publication has arrived", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    const told = toldIn(c);
    phone.connect();
    await told(phone.load());
    const { copy } = phone;
    const sendAgain = (key: string) => told(copy.refused.find((entry) => entry.key === key)?.again());
    await told(pageOf(phone).edit((it) => it.note.set("text")));
    await backUpNow(c, "eu1");
    await told(copy.edit((at) => [at("dev-page-1").delete(), at("dev-page-2").note.set("text")]));
    await reconnectAfterRestore();
    for (let times = 0; times < 2; times++) await sendAgain("dev-page-1");
    expect([copy.entries(), copy.refused.length]).toEqual([[["dev-page-1", { note: "text" }]], 2]);
    for (const key of ["dev-page-2", "dev-page-1"]) await sendAgain(key);
    expect([copy.entries(), copy.refused]).toEqual([[["dev-page-2", { note: "text" }]], []]);
  }));

it("an approval that has waited through a restore doesn't land on a new record at its key", () =>
  withPhone(async ({ c, phone, request, restoreCluster }) => {
    const laptop = new Phone({ cluster: c, bucket: "b", nodes: ["eu1"], rng: seededRng(2), request });
    const told = toldIn(c);
    const keys = ["dev-page-1", "dev-page-2"] as const;
    phone.connect();
    await told(phone.load());
    for (const key of keys) await told(phone.copy.at(key).edit((it) => it.tags.add("old")));
    await backUpNow(c, "eu1");
    phone.disconnect();
    for (const key of keys) await phone.copy.at(key).edit((it) => it.note.set("approved"), { onlyIf: "present" });
    await restoreCluster();
    laptop.connect();
    await told(laptop.load());
    await told(pageOf(laptop).delete());
    await told(INVITE(pageOf(laptop)));
    await told(phone.connect());
    expect(phone.copy.refused).toMatchObject([{ slug: "seen-lost", key: keys[0] }]);
    expect(keys.map((key) => laptop.copy.at(key).now?.note)).toEqual([undefined, "approved"]);
    laptop.kill();
  }));

it("a new draft at the same key waits with that delete", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    const told = toldIn(c);
    phone.connect();
    await told(phone.load());
    const { copy } = phone;
    await told(pageOf(phone).edit((it) => it.e1?.increment(5)));
    await backUpNow(c, "eu1");
    await told(copy.edit((at) => [at("dev-page-1").delete(), at("dev-page-2").note.set("five")]));
    await told(pageOf(phone).edit((it) => it.e1?.increment(100)));
    await reconnectAfterRestore();
    for (const shown of [5, 100]) {
      await told(Promise.all(copy.refused.map(({ again }) => again())));
      expect(pageOf(phone).now).toEqual({ e1: shown });
    }
    expect(copy.refused).toEqual([]);
  }));

const APPROVE: Step = (page) => page.edit((it) => it.note.set("approved"));
const WITHDRAW: Step = (page) => page.edit((it) => it.note.drop());

it.each<[string, "before" | "after", Step, Step]>([
  ["drop", "before", APPROVE, WITHDRAW],
  ["delete", "before", APPROVE, (page) => page.delete()],
  ["drop", "after", APPROVE, WITHDRAW],
  ["delete", "after", APPROVE, (page) => page.delete()],
  ["remove", "after", INVITE, (page) => page.edit((it) => it.tags.remove("eve"))],
])("lost work returns once for a %s that its device has seen %s the restore", (_, when, work, removal) =>
  withPhone(async ({ c, phone, request, reconnectAfterRestore }) => {
    const told = toldIn(c);
    const onLaptop = async (...steps: Step[]): Promise<void> => {
      const laptop = new Phone({ cluster: c, bucket: "b", nodes: ["eu1"], rng: seededRng(2), request });
      laptop.connect();
      await told(laptop.load());
      for (const step of steps) await told(step(pageOf(laptop)));
      laptop.kill();
    };
    phone.connect();
    await told(phone.load());
    await told(pageOf(phone).edit((it) => it.tags.add("ada")));
    await backUpNow(c, "eu1");
    await told(work(pageOf(phone)));
    await told(pageOf(phone).edit((it) => it.e1?.increment()));
    if (when === "before") await onLaptop(removal);
    await reconnectAfterRestore();
    const [entry] = phone.copy.refused;
    if (when === "after") await onLaptop(work, removal);
    const shown = pageOf(phone).now;
    await told(entry?.again());
    expect(phone.copy.refused).toMatchObject([{ detail: expect.stringContaining("had removed") }]);
    expect(pageOf(phone).now).toEqual(shown);
    await told(phone.copy.refused[0]?.again());
    expect([pageOf(phone).now?.e1, phone.copy.refused]).toEqual([1, []]);
  }),
);

it("work that has waited with a delete still returns once for a removal", () =>
  withLaptop(async ({ c, phone, laptop, told, reconnectAfterRestore }) => {
    const { copy } = phone;
    await told(pageOf(phone).edit((it) => it.note.set("draft")));
    await backUpNow(c, "eu1");
    await told(copy.edit((at) => [at("dev-page-1").delete(), at("dev-page-2").note.set("draft")]));
    await told(pageOf(phone).edit((it) => it.tags.add("ada", "eve")));
    await told(pageOf(laptop).edit((it) => it.tags.remove("eve")));
    laptop.kill();
    await reconnectAfterRestore();
    for (const shown of [{ note: "draft" }, undefined, { tags: ["ada", "eve"] }]) {
      await told(Promise.all(copy.refused.map(({ again }) => again())));
      expect(pageOf(phone).now).toEqual(shown);
    }
  }));

const APPROVE_PRESENT: Step = (page) => page.edit((it) => it.note.set("approved"), { onlyIf: "present" });
const DELETE: Step = (page) => page.delete();
const count =
  (by: number): Step =>
  (page) =>
    page.edit((it) => it.e1?.increment(by));

// The steps are the phone's first ones, the laptop's, and the phone's last ones.
it.each<[string, string | null, Step[], Step[], Step[]]>([
  ["an approval of a record that nobody has changed", null, [count(1)], [], [APPROVE_PRESENT]],
  ["a count beside those of others", null, [count(10)], [count(3), INVITE], [APPROVE]],
  [
    "an add that the device has taken back in part",
    null,
    [(page) => page.edit((it) => it.tags.add("eve", "dan"))],
    [],
    [(page) => page.edit((it) => it.tags.remove("dan"))],
  ],
  ["an approval of a record that was created anew", "had changed", [], [DELETE, INVITE], [APPROVE_PRESENT]],
  ["an approval behind a count without a condition", "had changed", [count(1)], [count(4)], [APPROVE_PRESENT]],
  ["a value that others had replaced", "had replaced", [APPROVE], [(page) => page.edit((it) => it.note.set("no"))], []],
  [
    "a count that others had reset",
    "count beyond",
    [count(10)],
    [(page) => page.edit((it) => it.e1?.reset())],
    [count(1)],
  ],
  ["a field that others had dropped, which left the record as in the backup", "had removed", [APPROVE], [WITHDRAW], []],
  ["a count whose record was created anew", "had removed", [count(10)], [DELETE, count(100)], []],
])("%s returns once, or never (%s)", (_, warning, first, others, last) =>
  withLaptop(async ({ c, phone, laptop, told, reconnectAfterRestore }) => {
    await told(count(5)(pageOf(laptop)));
    await backUpNow(c, "eu1");
    for (const [device, steps] of [
      [phone, first],
      [laptop, others],
      [phone, last],
    ] as const)
      for (const step of steps) await told(step(pageOf(device)));
    laptop.kill();
    await reconnectAfterRestore();
    if (warning) {
      await told(phone.copy.refused[0]?.again());
      expect(phone.copy.refused).toMatchObject([{ detail: expect.stringContaining(warning) }]);
    }
    expect(pageOf(phone).now).toEqual({ e1: 5 });
    await told(phone.copy.refused[0]?.again());
    expect(phone.copy.refused).toEqual([]);
    expect(pageOf(phone).now).not.toEqual({ e1: 5 });
  }),
);

it("a lost publication returns once if another device has published its draft since", () =>
  withLaptop(async ({ c, phone, laptop, told, reconnectAfterRestore }) => {
    const publish = ({ copy }: Phone, key: "dev-page-2" | "dev-page-3") =>
      told(copy.edit((at) => [at(key).note.set("text"), at("dev-page-1", { onlyIf: "present" }).delete()]));
    await told(pageOf(phone).edit((it) => it.note.set("text")));
    await backUpNow(c, "eu1");
    await publish(phone, "dev-page-2");
    laptop.disconnect();
    await reconnectAfterRestore();
    laptop.connect();
    await c.until(() => pageOf(laptop).now !== undefined, 60_000, "the draft is back");
    await publish(laptop, "dev-page-3");
    const entry = () => phone.copy.refused.find(({ key }) => key === "dev-page-2");
    await told(entry()?.again());
    expect([entry()?.detail, laptop.copy.entries().length]).toEqual([expect.stringContaining("gone already"), 1]);
    await told(entry()?.again());
    expect(laptop.copy.entries()).toHaveLength(2);
  }));

it.each([true, false])("a lost publication whose draft is gone returns if the backup had that (%s)", (hadDraft) =>
  withLaptop(async ({ c, phone, laptop, told, restoreCluster }) => {
    const { copy } = phone;
    await told(copy.at(hadDraft ? "dev-page-1" : "dev-page-3").edit((it) => it.note.set("text")));
    await backUpNow(c, "eu1");
    if (!hadDraft) await told(pageOf(phone).edit((it) => it.note.set("text")));
    await told(
      copy.edit((at) => [at("dev-page-2").note.set("text"), at("dev-page-1", { onlyIf: "present" }).delete()]),
    );
    for (const one of [phone, laptop]) one.disconnect();
    await restoreCluster();
    await told(laptop.connect());
    if (hadDraft) await told(pageOf(laptop).delete());
    await told(phone.connect());
    await told(copy.refused[0]?.again());
    expect(copy.refused.map(({ detail }) => detail)).toEqual(hadDraft ? [expect.stringContaining("gone already")] : []);
    await told(copy.refused[0]?.again());
    expect(laptop.copy.at("dev-page-2").now).toEqual({ note: "text" });
    laptop.kill();
  }),
);

it("a conflict that the backup has, too, is no change under a lost approval", () =>
  withLaptop(async ({ c, phone, laptop, told, reconnectAfterRestore }) => {
    await told(Promise.all([phone, laptop].map((one, at) => pageOf(one).edit((it) => Object(it).title.set(at)))));
    laptop.kill();
    await backUpNow(c, "eu1");
    await told(APPROVE_PRESENT(pageOf(phone)));
    await reconnectAfterRestore();
    await told(phone.copy.refused[0]?.again());
    const { now, siblings } = pageOf(phone);
    expect([now?.note, siblings.length, phone.copy.refused]).toEqual(["approved", 1, []]);
  }));

it.each<[string, Step, Step, unknown]>([
  [
    "drop, reset",
    (page) => page.edit((it) => it.e1?.drop()),
    (page) => page.edit((it) => it.e1?.reset()),
    { note: "stays" },
  ],
  [
    "drop, set",
    (page) => page.edit((it) => it.e1?.drop()),
    (page) => page.edit((it) => Reflect.get(Object(it), "e1").set("text")),
    { note: "stays", e1: "text" },
  ],
  ["delete, set", (page) => page.delete(), (page) => page.edit((it) => Object(it).set("text")), "text"],
])("lost work keeps the removal before a write of the same place: %s", (_, remove, write, confirmed) =>
  withLaptop(async ({ c, phone, told, reconnectAfterRestore }) => {
    await told(pageOf(phone).edit((it) => [it.note.set("stays"), it.e1?.increment(5)]));
    await backUpNow(c, "eu1");
    for (const step of [remove, write]) await told(step(pageOf(phone)));
    await reconnectAfterRestore();
    for (const entry of phone.copy.refused) await told(entry.again());
    expect([phone.copy.refused, pageOf(phone).now]).toEqual([[], confirmed]);
  }),
);

it("an older count returns after a reset and a count, also if the backup lacks the counter", () =>
  withLaptop(async ({ c, phone, laptop, told, reconnectAfterRestore }) => {
    await told(INVITE(pageOf(phone)));
    await backUpNow(c, "eu1");
    await told(pageOf(phone).edit((it) => it.e1?.increment(3)));
    await told(pageOf(laptop).edit((it) => it.e1?.reset()));
    await told(pageOf(laptop).edit((it) => it.e1?.increment(4)));
    laptop.disconnect();
    await reconnectAfterRestore();
    await told(laptop.connect());
    for (const { copy } of [laptop, phone]) await told(copy.refused[0]?.again());
    expect([pageOf(phone).now?.e1, phone.copy.refused]).toMatchObject([4, [{ slug: "seen-lost" }]]);
    laptop.kill();
  }));

it.each(["photo", "scan"])("a lost %s is listed last with its drop, and a later approval returns once", (name) =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    const told = toldIn(c);
    phone.connect();
    await told(phone.load());
    // A Blob is read by the real event loop, which stands still in a simulation.
    const reading = vi.spyOn(Blob.prototype, "arrayBuffer").mockResolvedValue(Uint8Array.of(1).buffer);
    onTestFinished(() => reading.mockRestore());
    await told(pageOf(phone).edit((it) => Object(it).photo.set("old")));
    await backUpNow(c, "eu1");
    await told(pageOf(phone).edit((it) => [Object(it).photo.drop(), Object(it)[name].attach(Uint8Array.of(1))]));
    await told(pageOf(phone).edit((it) => it.note.set("approved"), { onlyIf: "present" }));
    await reconnectAfterRestore();
    expect(phone.copy.refused.map(({ ops }) => ops.map(({ field }) => field))).toEqual([["note"], ["photo", name]]);
    for (const entry of phone.copy.refused) await told(entry.again());
    expect(phone.copy.refused).toMatchObject([
      { detail: expect.stringContaining("lacks a file") },
      { slug: "upload-incomplete" },
    ]);
    expect(pageOf(phone).now).toEqual({ photo: "old" });
  }),
);

const noting =
  (text: string, options = {}): Step =>
  (page) =>
    page.edit((it) => it.note.set(text), options);
const tagging =
  (tag: string): Step =>
  (page) =>
    page.edit((it) => it.tags.add(tag));

it.each<[string, Step, Step, Step]>([
  ["delete a note", count(1), DELETE, noting("later")],
  ["delete a count", count(1), DELETE, count(1)],
  ["clear a tag", INVITE, (page) => page.edit((it) => it.tags.clear()), tagging("later")],
  ["replace a note", noting("1"), noting("2"), noting("later")],
  ["bring back a note", count(1), noting("2"), (page) => page.edit((it) => it.note.drop())],
])(
  "an edit that waited behind lost work returns once if it would %s from after the restore",
  (_, lost, waiting, later) =>
    withLaptop(async ({ c, phone, laptop, told, reconnectAfterRestore }) => {
      await told(pageOf(phone).edit((it) => [it.tags.add("ada"), it.note.set("old")]));
      await backUpNow(c, "eu1");
      await told(lost(pageOf(phone)));
      for (const one of [phone, laptop]) one.disconnect();
      await told(waiting(pageOf(phone)));
      const { ops } = phone.copy.unsent[0] ?? {};
      await reconnectAfterRestore();
      await told(laptop.connect());
      await told(later(pageOf(laptop)));
      const meant = pageOf(laptop).now;
      for (const entry of phone.copy.refused) await entry.again();
      await c.kernel.sleep(3_000);
      expect(phone.copy.refused.map((entry) => entry.ops)).toContainEqual(ops);
      expect(pageOf(phone).now?.note).toBe(meant?.note);
      expect(pageOf(phone).now?.tags).toEqual(expect.arrayContaining([...(meant?.tags ?? [])]));
      laptop.kill();
    }),
);

it.each([false, true])(
  "an approval that waited behind lost work returns only if the backup lacks what it saw (%s)",
  (isLacked) =>
    withLaptop(async ({ c, phone, laptop, told, reconnectAfterRestore }) => {
      await told(INVITE(pageOf(phone)));
      await backUpNow(c, "eu1");
      await told(count(1)(pageOf(phone)));
      if (isLacked) await told(tagging("corrected")(pageOf(laptop)));
      laptop.kill();
      phone.disconnect();
      await told(noting("approved", { onlyIf: "present" })(pageOf(phone)));
      await reconnectAfterRestore();
      for (const entry of phone.copy.refused) await told(entry.again());
      expect([pageOf(phone).now?.note, phone.copy.refused.length]).toEqual(isLacked ? [undefined, 1] : ["approved", 0]);
    }),
);

it("an approval that waited behind the lost creation of its record counts at once", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    const told = toldIn(c);
    phone.connect();
    await told(phone.load());
    await backUpNow(c, "eu1");
    await told(INVITE(pageOf(phone)));
    phone.disconnect();
    await told(APPROVE_PRESENT(pageOf(phone)));
    await reconnectAfterRestore();
    for (const entry of phone.copy.refused) await told(entry.again());
    expect([pageOf(phone).now, phone.copy.refused]).toEqual([{ tags: ["eve"], note: "approved" }, []]);
  }));
