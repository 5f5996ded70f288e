import { expect, it } from "vitest";
import { seededRng } from "../../../src/core/kernel/rng.ts";
import { backUpNow } from "../../homes/backups-kit.ts";
import { Phone } from "../phone.ts";
import { withPhone } from "./phone-restore-kit.ts";

// A restore loses a phone's edit, and a laptop's later removal. They send their work again in the other order.

const pageOf = ({ copy }: Phone) => copy.at("dev-page-1");
type Step = (page: ReturnType<typeof pageOf>) => Promise<void>;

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
  withPhone(async ({ c, phone, request, reconnectAfterRestore }) => {
    const laptop = new Phone({ cluster: c, bucket: "b", nodes: ["eu1"], rng: seededRng(2), request });
    const told = async (done: unknown): Promise<void> => {
      await done;
      await c.kernel.sleep(3_000);
    };
    for (const one of [phone, laptop]) {
      one.connect();
      await told(one.load());
    }
    await told(pageOf(phone).edit((it) => [it.tags.add("ada", "dan"), it.note.set("old"), it.e1?.increment()]));
    await backUpNow(c, "eu1");
    await told(first(pageOf(phone)));
    await told(removal(pageOf(laptop)));
    const meant = pageOf(laptop).now;
    laptop.disconnect();
    await reconnectAfterRestore();
    await told(laptop.connect());
    for (const { copy } of [laptop, phone]) await told(copy.refused[0]?.again());
    const slugs = [laptop, phone].map(({ copy }) => copy.refused.map(({ slug }) => slug));
    expect(slugs).toEqual(name === "reset" ? [[], ["seen-lost"]] : [["outcome-unknown"], []]);
    await told(laptop.copy.refused[0]?.again());
    expect([pageOf(laptop).now, laptop.copy.refused]).toEqual([meant, []]);
    laptop.kill();
  }),
);
