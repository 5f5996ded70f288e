import { expect, it } from "vitest";
import type { OfflineOptions } from "../../../src/client/offline/types.ts";
import { backUpNow } from "../../cluster/placement/backups-kit.ts";
import { setHome } from "../homes.ts";
import { moved } from "../moves.ts";
import type { Phone } from "../phone.ts";
import { type Scene, withPhone } from "./phone-restore-kit.ts";

// Version 2 of an application has renamed the field `old` to `note`, in which one record has a value already.

const RELEASE: Pick<OfflineOptions, "version" | "upgrade"> = {
  version: 2,
  upgrade: (parts) =>
    parts.map((part) => ({ ...part, ops: part.ops.map((op) => (op.field === "old" ? { ...op, field: "note" } : op)) })),
};
const [TAKEN, FREE] = ["dev-page-1", "dev-page-2"] as const;

async function written({ c, phone }: Scene): Promise<void> {
  phone.connect();
  await phone.load();
  await c.kernel.sleep(3_000);
  await phone.copy.at(TAKEN).edit((it) => it.note.set("do not sail"));
  for (const key of [TAKEN, FREE]) await editOld(phone, key, "first");
  await c.kernel.sleep(3_000);
}

function editOld({ copy }: Phone, key: typeof TAKEN | typeof FREE, value: string | null, ttl?: string): Promise<void> {
  const change = (it: object) => (value ? Reflect.get(it, "old").set(value) : Reflect.get(it, "old").drop());
  return copy.at(key).edit(change, ttl ? { ttl } : {});
}

/** The note of each record, with its siblings. */
const notesOn = ({ copy }: Phone) =>
  [TAKEN, FREE].map((key) => [copy.at(key).now?.note, ...copy.at(key).siblings.map(({ value }) => value)].sort());

it.each([false, true])(
  "after a move, an upgraded edit keeps the value at its new place as a sibling (behind another edit: %s)",
  (isBehind) =>
    withPhone(async (scene) => {
      const { c, phone } = scene;
      await written(scene);
      phone.disconnect();
      if (isBehind) await phone.copy.at(TAKEN).edit((it) => it.tags.add("rust"));
      await editOld(phone, TAKEN, "second");
      for (const ttl of ["1h", "2h"]) await editOld(phone, FREE, ttl, ttl);
      await setHome(c, "home", { buckets: ["h-"], regions: { eu: 1 }, shards: 1 });
      await moved(c, "eu1", "home");
      await phone.load(RELEASE);
      phone.connect();
      await c.kernel.sleep(30_000);
      expect([phone.copy.refused, ...notesOn(phone)]).toEqual([[], ["do not sail", "second"], ["2h"]]);
    }),
);

it.each([
  { value: "second", first: ["do not sail", "second"], refused: [], last: ["do not sail", "second"] },
  { value: null, first: ["do not sail"], refused: ["seen-lost"], last: [undefined] },
])(
  "a lost edit that an upgrade has moved doesn't take an unseen value at its new place ($value)",
  ({ value, first, refused, last }) =>
    withPhone(async (scene) => {
      const { c, phone } = scene;
      await written(scene);
      await backUpNow(c, "eu1");
      await editOld(phone, TAKEN, value);
      await editOld(phone, FREE, "second");
      await c.kernel.sleep(3_000);
      await phone.load(RELEASE);
      await scene.reconnectAfterRestore();
      for (const entry of phone.copy.refused) await entry.again();
      await c.kernel.sleep(3_000);
      expect([phone.copy.refused.map(({ slug }) => slug), ...notesOn(phone)]).toEqual([refused, first, ["second"]]);
      await phone.copy.refused[0]?.again();
      await c.kernel.sleep(3_000);
      expect([phone.copy.refused, ...notesOn(phone)]).toEqual([[], last, ["second"]]);
    }),
);
