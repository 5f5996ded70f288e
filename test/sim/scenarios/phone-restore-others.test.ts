import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { backUpNow } from "../../cluster/placement/backups-kit.ts";
import { Phone } from "../phone.ts";
import { withRealLayout } from "../real-layout.ts";
import { type Scene, withPhone } from "./phone-restore-kit.ts";

withRealLayout();

// A restore loses edits of a phone and a laptop that share a record.

const pageOf = ({ copy }: Phone) => copy.at("dev-page-1");
const slugsOn = ({ copy }: Phone) => copy.refused.map(({ slug }) => slug);
type Step = (page: ReturnType<typeof pageOf>) => Promise<void>;

interface Team extends Scene {
  readonly laptop: Phone;
  /** Waits for a step, and until the connected devices have seen its result. */
  settled(step: unknown): Promise<void>;
  /** Restores the backup while both devices are offline, and connects them to the new cluster. */
  restore(): Promise<void>;
  /** Calls `again()` on each listed edit. */
  sendAgain(device: Phone): Promise<void>;
}

const BACKED_UP = { e1: 5, note: "old", tags: ["ada", "bob"] };

/** Runs with two devices that have loaded, and a backup that has their page. */
const withTeam = (run: (team: Team) => Promise<void>) =>
  withPhone(async (scene) => {
    const { c, phone, request } = scene;
    const laptop = new Phone({ cluster: c, bucket: "b", nodes: ["eu1"], rng: seededRng(2), request });
    const settled = async (step: unknown): Promise<void> => {
      await step;
      await c.kernel.sleep(3_000);
    };
    const restore = async (): Promise<void> => {
      laptop.disconnect();
      await scene.reconnectAfterRestore();
      await settled(laptop.connect());
    };
    const sendAgain = async ({ copy }: Phone): Promise<void> => {
      for (const edit of copy.refused) await edit.again();
      await c.kernel.sleep(3_000);
    };
    for (const device of [phone, laptop]) {
      device.connect();
      await settled(device.load());
    }
    await settled(pageOf(laptop).edit((it) => [it.e1?.increment(5), it.note.set("old"), it.tags.add("ada", "bob")]));
    await backUpNow(c, "eu1");
    await run({ ...scene, laptop, settled, restore, sendAgain });
    laptop.kill();
  });

const INVITE: Step = (page) => page.edit((it) => it.tags.add("eve"));
const UNINVITE: Step = (page) => page.edit((it) => it.tags.remove("eve"));
const COUNT: Step = (page) => page.edit((it) => it.e1?.increment(10));
const RESET: Step = (page) => page.edit((it) => it.e1?.reset());
const APPROVE: Step = (page) => page.edit((it) => it.note.set("approved"), { onlyIf: "present" });
const CLEAR: Step = (page) => page.edit((it) => it.tags.clear());
const DELETE: Step = (page) => page.delete();

const WRITES_AND_REMOVALS: { name: string; write: Step; removal: Step }[] = [
  { name: "remove", write: INVITE, removal: UNINVITE },
  { name: "clear", write: INVITE, removal: CLEAR },
  { name: "reset", write: COUNT, removal: RESET },
  { name: "delete", write: (page) => page.edit((it) => [it.tags.add("eve"), it.e1?.increment(10)]), removal: DELETE },
];

it.each(WRITES_AND_REMOVALS.flatMap((steps) => ["phone", "laptop"].map((first) => ({ ...steps, first }))))(
  "what a lost $name had taken stays removed, if the $first sends its edit first",
  ({ write, removal, first }) =>
    withTeam(async ({ phone, laptop, settled, restore, sendAgain }) => {
      await settled(write(pageOf(phone)));
      phone.disconnect();
      await settled(removal(pageOf(laptop)));
      const intended = pageOf(laptop).now;
      await restore();
      expect([pageOf(phone).now, slugsOn(phone), slugsOn(laptop)]).toEqual([BACKED_UP, ["restored"], ["restored"]]);
      for (const device of first === "phone" ? [phone, laptop] : [laptop, phone]) await sendAgain(device);
      for (const device of [phone, laptop]) expect([pageOf(device).now, slugsOn(device)]).toEqual([intended, []]);
    }),
);

it("a removal that has waited through a restore takes a lost value that is sent again later", () =>
  withTeam(async ({ phone, laptop, settled, restore, sendAgain }) => {
    await settled(INVITE(pageOf(phone)));
    laptop.disconnect();
    await UNINVITE(pageOf(laptop));
    await restore();
    expect([laptop.copy.unsent, slugsOn(laptop), slugsOn(phone)]).toEqual([[], [], ["restored"]]);
    await sendAgain(phone);
    expect([pageOf(laptop).now, slugsOn(phone)]).toEqual([BACKED_UP, []]);
    // A new invitation is another value.
    await settled(INVITE(pageOf(phone)));
    expect(pageOf(laptop).now?.tags).toContain("eve");
  }));

it("a lost drop is refused if the value that a lost assignment had replaced is back", () =>
  withTeam(async ({ phone, laptop, settled, restore, sendAgain }) => {
    await settled(APPROVE(pageOf(phone)));
    phone.disconnect();
    await settled(pageOf(laptop).edit((it) => it.note.drop()));
    await restore();
    await sendAgain(laptop);
    expect([pageOf(laptop).now, slugsOn(laptop)]).toEqual([BACKED_UP, ["seen-lost"]]);
    for (const device of [laptop, phone]) await sendAgain(device);
    expect([pageOf(phone).now?.note, slugsOn(laptop), slugsOn(phone)]).toEqual([undefined, [], []]);
  }));

it.each<[string, Step, Step]>([
  ["clear", CLEAR, INVITE],
  ["reset", RESET, COUNT],
  ["delete", DELETE, COUNT],
])("a lost %s that would leave a newer value is refused, and takes that value the second time", (_, removal, write) =>
  withTeam(async ({ phone, laptop, settled, restore, sendAgain }) => {
    await settled(removal(pageOf(phone)));
    const intended = pageOf(phone).now;
    await restore();
    await settled(write(pageOf(laptop)));
    const newer = pageOf(laptop).now;
    await sendAgain(phone);
    expect([pageOf(laptop).now, slugsOn(phone)]).toEqual([newer, ["seen-lost"]]);
    await sendAgain(phone);
    expect([pageOf(laptop).now, slugsOn(phone)]).toEqual([intended, []]);
  }),
);

it.each([0, 3_600_000, -3_600_000])(
  "a lost assignment becomes a sibling of a newer one (clock %i ms ahead)",
  (aheadMs) =>
    withTeam(async ({ phone, laptop, settled, restore, sendAgain }) => {
      phone.aheadMs = aheadMs;
      await settled(pageOf(phone).edit((it) => it.note.set("lost")));
      await restore();
      await settled(pageOf(laptop).edit((it) => it.note.set("newer")));
      await sendAgain(phone);
      const { now, siblings } = pageOf(laptop);
      expect([[now?.note, ...siblings.map(({ value }) => value)].sort(), slugsOn(phone)]).toEqual([
        ["lost", "newer"],
        [],
      ]);
    }),
);

it.each<[string, Step, Step, object]>([
  ["removed", INVITE, UNINVITE, { tags: ["ada", "bob", "eve"] }],
  ["replaced", APPROVE, (page) => page.edit((it) => it.note.set("rejected")), { note: "approved" }],
  ["reset", COUNT, RESET, { e1: 15 }],
])(
  "a lost edit returns once with a warning if its device saw that others had %s its value",
  (_, write, removal, after) =>
    withTeam(async ({ phone, laptop, settled, restore, sendAgain }) => {
      await settled(write(pageOf(phone)));
      await settled(removal(pageOf(laptop)));
      await restore();
      await sendAgain(phone);
      expect(phone.copy.refused).toMatchObject([{ slug: "restored", detail: expect.stringContaining("had removed") }]);
      expect(pageOf(phone).now).toEqual(BACKED_UP);
      await sendAgain(phone);
      expect([pageOf(phone).now, slugsOn(phone)]).toEqual([{ ...BACKED_UP, ...after }, []]);
    }),
);

it("lost edits need no warning if others only added values, or the device itself removed them", () =>
  withTeam(async ({ phone, laptop, settled, restore, sendAgain }) => {
    for (const step of [COUNT, INVITE]) await settled(step(pageOf(phone)));
    for (const step of [COUNT, (page) => page.edit((it) => it.tags.add("fay"))] as Step[])
      await settled(step(pageOf(laptop)));
    for (const step of [UNINVITE, APPROVE]) await settled(step(pageOf(phone)));
    await restore();
    await sendAgain(phone);
    expect([pageOf(phone).now, slugsOn(phone)]).toEqual([{ ...BACKED_UP, e1: 15, note: "approved" }, []]);
  }));

it.each([
  { state: "waited", isReplaced: true },
  { state: "waited", isReplaced: false },
  { state: "was lost", isReplaced: true },
  { state: "was lost", isReplaced: false },
])(
  "an approval that $state in a restore counts only for the record that its author saw (replaced: $isReplaced)",
  ({ state, isReplaced }) =>
    withTeam(async ({ phone, laptop, settled, restoreCluster, sendAgain }) => {
      if (state === "waited") phone.disconnect();
      await settled(APPROVE(pageOf(phone)));
      for (const device of [phone, laptop]) device.disconnect();
      await restoreCluster();
      await settled(laptop.connect());
      for (const step of isReplaced ? [DELETE, INVITE] : [INVITE]) await settled(step(pageOf(laptop)));
      await settled(phone.connect());
      if (state === "was lost") await sendAgain(phone);
      expect([pageOf(laptop).now?.note, slugsOn(phone)]).toEqual(
        isReplaced ? [undefined, ["seen-lost"]] : ["approved", []],
      );
    }),
);

const publish = ({ copy }: Phone, key: "dev-page-2" | "dev-page-3") =>
  copy.edit((at) => [at(key).note.set("published"), at("dev-page-1", { onlyIf: "present" }).delete()]);

it("a lost edit of two records is one entry, and a new record at its deleted key survives it", () =>
  withTeam(async ({ phone, settled, restore, sendAgain }) => {
    await settled(publish(phone, "dev-page-2"));
    await settled(COUNT(pageOf(phone)));
    await restore();
    expect(phone.copy.refused.map(({ parts }) => parts.length)).toEqual([2, 1]);
    await sendAgain(phone);
    expect([Object.fromEntries(phone.copy.entries()), slugsOn(phone)]).toEqual([
      { "dev-page-1": { e1: 10 }, "dev-page-2": { note: "published" } },
      [],
    ]);
  }));

it("a lost publication stays listed if another device has published its draft since", () =>
  withTeam(async ({ phone, laptop, settled, restore }) => {
    await settled(publish(phone, "dev-page-2"));
    await restore();
    await settled(publish(laptop, "dev-page-3"));
    await settled(expect(phone.copy.refused[0]?.again()).rejects.toMatchObject({ slug: "precondition-failed" }));
    expect([laptop.copy.entries().map(([key]) => key), slugsOn(phone)]).toEqual([["dev-page-3"], ["restored"]]);
  }));

it.each<[string, Step, Step, unknown]>([
  [
    "a field",
    (page) => page.edit((it) => it.e1?.drop()),
    (page) => page.edit((it) => Object(it).e1.set("text")),
    { ...BACKED_UP, e1: "text" },
  ],
  ["a record", DELETE, (page) => page.edit((it) => Object(it).set("text")), "text"],
])("lost edits that gave %s another type do so again", (_, removal, write, intended) =>
  withTeam(async ({ phone, settled, restore, sendAgain }) => {
    for (const step of [removal, write]) await settled(step(pageOf(phone)));
    await restore();
    await sendAgain(phone);
    expect([pageOf(phone).now, slugsOn(phone)]).toEqual([intended, []]);
  }),
);
