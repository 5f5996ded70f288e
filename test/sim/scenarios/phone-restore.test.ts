import { expect, it } from "vitest";
import { RESTORED } from "../../../src/core/kernel/restore-reason.ts";
import { seededRng } from "../../../src/core/kernel/rng.ts";
import { archiveIn, backUpNow, withBackups } from "../../cluster/placement/backups-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { setHome } from "../homes.ts";
import { moved } from "../moves.ts";
import { Phone } from "../phone.ts";
import { withRealLayout } from "../real-layout.ts";
import { restoredNode } from "../twins.ts";
import { ops, put } from "./kit.ts";
import { withPhone } from "./phone-restore-kit.ts";

withRealLayout();

it("work that nodes confirmed after the backup stands among the refused edits, and only the device's own counts again", () =>
  withPhone(async ({ c, phone, restoreCluster }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    await copy.edit((at) => [at("dev-status").set("kept"), at("dev-title").increment(2)]);
    await c.kernel.sleep(2_000);
    await backUpNow(c, "eu1");
    await copy.edit((at) => [at("dev-page-1").note.set("new"), at("dev-title").increment(3)]);
    await put(c, "eu1", "dev-status", "of somebody else");
    await ops(c, "eu1", "dev-title", [{ op: "increment", by: 10 }]);
    await copy.edit((at) => [at("dev-page-2").note.set("older"), at("dev-page-2").tags.add("a", "b")]);
    await c.kernel.sleep(2_000);
    phone.disconnect();
    await copy.edit((at) => [at("dev-page-2").note.set("newer"), at("dev-page-2").tags.remove("a")]);

    await restoreCluster();
    phone.connect();
    await c.until(() => copy.at("dev-status").now === "kept", 60_000, "the snapshot of the restored cluster");
    await c.until(() => copy.unsent.length === 0, 120_000, "the edit that waited has its answer");
    await phone.load();
    const { refused } = phone.copy;
    expect(refused.map(({ key, slug }) => `${key} ${slug}`).sort()).toEqual([
      "dev-page-1 restored",
      "dev-page-2 restored",
      "dev-page-2 restored",
      "dev-title restored",
    ]);
    expect(phone.copy.unsent).toEqual([]);
    for (const edit of refused) await edit.again();
    await phone.copy.arrived();
    await c.kernel.sleep(2_000);
    expect(phone.copy.entries()).toEqual([
      ["dev-page-1", { note: "new" }],
      ["dev-page-2", { note: "newer", tags: ["b"] }],
      ["dev-status", "kept"],
      ["dev-title", 5],
    ]);
  }));

it.each([
  { confirmedBy: "feed", lostPercent: 100, isDeaf: false, counted: 5, offered: 1 },
  { confirmedBy: "answer", lostPercent: 0, isDeaf: true, counted: 25, offered: 0 },
])("a lost edit that only its $confirmedBy has confirmed is either offered or sent at once", (one) =>
  withPhone(async ({ c, phone, request, restoreCluster }) => {
    const count = (by: number): Promise<void> => phone.copy.at("dev-title").edit((it) => it.increment(by));
    const counted = async (): Promise<unknown> =>
      (await request("eu1", { method: "GET", path: "/v1/kv/b/dev-title" })).json();
    phone.connect();
    await phone.load();
    await count(5);
    await c.kernel.sleep(2_000);
    await backUpNow(c, "eu1");
    Object.assign(phone, { lostPercent: one.lostPercent, isDeaf: one.isDeaf });
    await count(20);
    await phone.copy.arrived();
    phone.kill();

    await restoreCluster();
    Object.assign(phone, { lostPercent: 0, isDeaf: false });
    await phone.load();
    await c.kernel.sleep(5_000);
    expect([await counted(), phone.copy.refused.length]).toEqual([one.counted, one.offered]);
    await phone.copy.refused[0]?.again();
    await c.kernel.sleep(60_000);
    expect([await counted(), phone.copy.at("dev-title").now]).toEqual([25, 25]);
  }),
);

it("arrived() on a copy that has just opened waits for a node, which tells of lost work", () =>
  withPhone(async ({ c, phone, restoreCluster }) => {
    phone.connect();
    await phone.load();
    await backUpNow(c, "eu1");
    await phone.copy.at("dev-title").edit((it) => it.increment());
    await c.kernel.sleep(2_000);
    const arrivedAfterOpening = async (): Promise<unknown> => {
      await phone.load();
      const slug = await phone.copy.arrived().catch((error) => error.slug);
      phone.kill();
      return slug;
    };
    phone.kill();
    await restoreCluster();
    phone.disconnect();
    expect(await arrivedAfterOpening()).toBeUndefined();
    phone.connect();
    expect(await arrivedAfterOpening()).toBe("restored");
  }));

it("arrived() on a copy in its backoff asks the nodes again", () =>
  withPhone(async ({ c, phone, restoreCluster }) => {
    phone.connect();
    await phone.load();
    await backUpNow(c, "eu1");
    await phone.copy.at("dev-title").edit((it) => it.increment());
    await c.kernel.sleep(2_000);
    phone.disconnect();
    await c.kernel.sleep(60_000);
    await phone.copy.arrived();
    await restoreCluster();
    phone.connect();
    await expect(phone.copy.arrived()).rejects.toMatchObject({ slug: "restored" });
  }));

it("arrived() after each change tries the nodes once a second at most", () =>
  withPhone(async ({ c, phone }) => {
    await phone.load();
    let changes = 0;
    const stop = phone.copy.onChange(() => ++changes < 1_000 && void phone.copy.arrived());
    phone.copy.retry();
    await c.kernel.sleep(10_000);
    stop();
    expect(changes).toBeGreaterThan(5);
    expect(changes).toBeLessThan(40);
  }));

it("a lost count that a restore of the bucket may have brought back needs a second decision", () =>
  withPhone(async ({ c, phone, request, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    await backUpNow(c, "eu1");
    const count = phone.copy.at("dev-title");
    await count.edit((it) => it.increment(10));
    await c.kernel.sleep(2_000);
    await reconnectAfterRestore();
    const headers = { "content-type": "application/json", "starling-reason": `${RESTORED}today` };
    const body = JSON.stringify({ ops: [{ op: "increment", by: 10 }] });
    await request("eu1", { method: "POST", path: "/v1/ops/b/dev-title", headers, body });
    for (const after of [[10, "seen-lost"], [20]]) {
      await phone.copy.refused[0]?.again();
      await c.kernel.sleep(2_000);
      expect([count.now, ...phone.copy.refused.map(({ slug }) => slug)]).toEqual(after);
    }
  }));

it("through restores of older and newer backups, a device offers exactly the work that each one lacks", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    const told = (): Promise<void> => c.kernel.sleep(3_000);
    const count = (by: number): Promise<void> => copy.at("dev-title").edit((it) => it.increment(by));
    let restores = 0;
    /** Returns the operations that the device offers afterwards. */
    const restore = async (atMs: number): Promise<unknown[]> => {
      await reconnectAfterRestore(atMs, `restorer${++restores}`);
      return copy.refused.flatMap(({ ops }) => ops.map(({ op, by }) => by ?? op)).sort();
    };
    const repeatAll = async (): Promise<void> => {
      for (const edit of copy.refused) await edit.again();
      await told();
    };
    // These edits have the same time, and the mark names only the last one.
    await Promise.all([
      count(1),
      copy.at("dev-status").set("draft"),
      copy.at("dev-page-1").edit((it) => it.e1?.increment(5)),
    ]);
    await told();
    const olderMs = c.member("eu1").node?.clock.wallMs() ?? 0;
    await told();
    await count(10);
    await copy.at("dev-status").delete();
    await copy.at("dev-page-1").delete();
    await told();
    await copy.at("dev-page-1").edit((it) => it.e1?.increment(2));
    await told();
    await backUpNow(c, "eu1");

    expect(await restore(olderMs)).toEqual([10, "delete", "delete", "update"]);
    await count(100);
    await told();
    expect(await restore(olderMs)).toEqual([10, 100, "delete", "delete", "update"]);
    expect(await restore(Infinity)).toEqual([100]);
    expect(await restore(olderMs)).toEqual([10, 100, "delete", "delete", "update"]);
    await repeatAll();
    const all = [
      ["dev-page-1", { e1: 2 }],
      ["dev-title", 111],
    ];
    expect(copy.entries()).toEqual(all);
    expect(await restore(olderMs)).toEqual([10, 100, "delete", "delete", "update"]);
    await repeatAll();
    expect(await restore(Infinity)).toEqual([100]);
    await repeatAll();
    expect(copy.entries()).toEqual(all);
  }));

it.each([
  { isHealed: false, offered: ["dev-page-1 outcome-unknown", "dev-title outcome-unknown"] },
  { isHealed: true, offered: [] },
  { isHealed: false, isRepeated: true, offered: ["dev-page-1 outcome-unknown", "dev-title outcome-unknown"] },
  { isHealed: true, isRepeated: true, offered: [] },
])(
  "a later batch at another node doesn't vouch for an earlier one behind a cut: %j",
  ({ isHealed, isRepeated, offered }) =>
    withBackups(
      1,
      { eu: 1, us: 1 },
      async (c) => {
        let request: SimCluster["request"] = (node, ...rest) =>
          node === reachable ? c.request(node, ...rest) : Promise.reject(new TypeError("no route"));
        let reachable = "us1";
        const way: typeof request = (...asked) => request(...asked);
        const phone = new Phone({ cluster: c, bucket: "b", nodes: ["us1", "eu1"], rng: seededRng(1), request: way });
        await ops(c, "eu1", "dev-title", [{ op: "increment", by: 1 }]);
        await c.converged();
        c.cutRegion("us");
        phone.connect();
        await phone.load();
        let { copy } = phone;
        const reconnect = async (): Promise<void> => {
          phone.disconnect();
          await c.until(() => copy.status === "offline", 10_000, "the phone is offline");
          phone.connect();
          await c.until(() => copy.status === "live" && copy.unsent.length === 0, 300_000, "all is sent");
          await c.kernel.sleep(3_000);
        };
        await copy.edit((at) => [at("dev-title").increment(10), at("dev-page-1").note.set("new")]);
        await reconnect();
        const later = () => copy.at("dev-status").set("later");
        if (isRepeated) {
          await phone.unanswered(later);
          await phone.kill();
          await phone.load();
          ({ copy } = phone);
        }
        reachable = "eu1";
        phone.disconnect();
        if (!isRepeated) await later();
        await reconnect();
        if (isHealed) {
          c.heal();
          await c.converged();
          await c.kernel.sleep(3_000);
          await copy.at("dev-status").set("last");
          await c.kernel.sleep(3_000);
        }
        await backUpNow(c, "eu1");
        await ops(c, "eu1", "dev-title", [{ op: "increment", by: 100 }]);
        await c.kernel.sleep(3_000);
        request = await restoredNode(c);
        await reconnect();
        expect(copy.refused.map(({ key, slug }) => `${key} ${slug}`).sort()).toEqual(offered);
        phone.kill();
      },
      { everyMs: 3_600_000, tuning: () => ({}) },
    ),
);

it("without a mark in the backup, work is offered as unsure, also that on a record which others have deleted since", () =>
  withPhone(async ({ c, phone, restoreCluster }) => {
    await ops(c, "eu1", "dev-title", [{ op: "increment", by: 1 }]);
    await c.kernel.sleep(5_000);
    await backUpNow(c, "eu1");
    phone.connect();
    await phone.load();
    const { copy } = phone;
    await copy.edit((at) => [at("dev-title").increment(10), at("dev-status").set("new")]);
    await c.kernel.sleep(3_000);
    await c.request("eu1", { method: "DELETE", path: "/v1/kv/b/dev-title" });
    await c.until(() => copy.at("dev-title").now === undefined, 10_000, "the delete is told");
    phone.disconnect();
    await c.until(() => copy.status === "offline", 10_000, "the phone is offline");
    await restoreCluster();
    phone.connect();
    await c.until(() => copy.at("dev-title").now === 1, 60_000, "the snapshot of the restored cluster");
    expect(copy.refused.map(({ key, slug }) => `${key} ${slug}`).sort()).toEqual([
      "dev-status restored",
      "dev-title outcome-unknown",
    ]);
  }));

it("lost work that is queued again doesn't count twice if a newer backup is restored before it is sent", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const counter = phone.copy.at("dev-title");
    const countUntil = async (by: number): Promise<number> => {
      await counter.edit((it) => it.increment(by));
      await c.kernel.sleep(3_000);
      return c.member("eu1").node?.clock.wallMs() ?? 0;
    };
    const olderMs = await countUntil(1);
    await c.kernel.sleep(3_000);
    await countUntil(10);
    await backUpNow(c, "eu1");
    await reconnectAfterRestore(olderMs, "restorer1");
    phone.disconnect();
    await phone.copy.refused[0]?.again();
    expect(phone.copy.unsent).toHaveLength(1);
    await reconnectAfterRestore(undefined, "restorer2");
    await c.kernel.sleep(10_000);
    expect([counter.now, phone.copy.refused.map(({ slug }) => slug)]).toEqual([11, ["outcome-unknown"]]);
  }));

it("an edit that waits goes after the lost work of its record, and hides none of it", () =>
  withPhone(async ({ c, phone, restoreCluster }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    const [count, page] = [copy.at("dev-title"), copy.at("dev-page-1")];
    await copy.edit((at) => [at("dev-title").increment(5), at("dev-page-1").tags.add("old")]);
    await c.kernel.sleep(5_000);
    await backUpNow(c, "eu1");
    await count.edit((it) => it.increment(10));
    await page.delete();
    await c.kernel.sleep(3_000);
    phone.disconnect();
    await c.until(() => copy.status === "offline", 10_000, "the phone is offline");
    await count.delete();
    await page.edit((it) => it.note.set("new"));
    const arrived = copy.arrived().catch(({ slug }) => slug);
    await restoreCluster();
    phone.connect();
    await c.until(
      () => copy.status === "live" && copy.unsent.length === 0,
      60_000,
      "the snapshot of the restored cluster",
    );
    expect([await arrived, ...copy.refused.map(({ key, ops }) => `${key} ${ops[0]?.op}`)]).toEqual([
      "restored",
      "dev-title increment",
      "dev-page-1 delete",
      "dev-title delete",
      "dev-page-1 update",
    ]);
    for (const [at, edit] of copy.refused.entries()) await (at === 2 ? edit.dismiss() : edit.again());
    await c.kernel.sleep(5_000);
    expect(copy.entries()).toEqual([
      ["dev-page-1", { note: "new" }],
      ["dev-title", 15],
    ]);
  }));

it("work on a record that has expired is not offered with that on a new record at its key", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    await c.kernel.sleep(5_000);
    await backUpNow(c, "eu1");
    phone.connect();
    await phone.load();
    const { copy } = phone;
    await copy.at("dev-title").edit((it) => it.increment(10), { ttl: "2s" });
    await c.kernel.sleep(5_000);
    await copy.at("dev-title").edit((it) => it.increment(1));
    await c.kernel.sleep(3_000);
    await reconnectAfterRestore();
    for (const edit of copy.refused) await edit.again();
    await c.kernel.sleep(10_000);
    expect(copy.entries()).toEqual([["dev-title", 1]]);
  }));

it("a delete is offered however many operations have followed it", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    await c.kernel.sleep(5_000);
    phone.connect();
    await phone.load();
    const { copy } = phone;
    await copy.at("dev-title").edit((it) => it.increment(1_000));
    await c.kernel.sleep(3_000);
    await backUpNow(c, "eu1");
    await copy.at("dev-title").delete();
    for (let i = 0; i < 200; i++) await copy.at("dev-title").edit((it) => it.increment(1));
    await c.kernel.sleep(5_000);
    await reconnectAfterRestore();
    expect(copy.refused.map(({ ops }) => [ops[0]?.op, ops.length])).toEqual([
      ["delete", 1],
      ["increment", 199],
    ]);
    expect(copy.refused[1]?.detail).toContain("only the last 200 operations");
  }));

it("a lost delete of a record that the backup lacks is offered when somebody else brings the record back", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore, request }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    await copy.at("dev-title").edit((it) => it.increment(1));
    await c.kernel.sleep(3_000);
    await backUpNow(c, "eu1");
    for (const key of ["dev-status", "dev-page-1"]) await put(c, "eu1", key, "of somebody else");
    await c.kernel.sleep(3_000);
    for (const key of ["dev-status", "dev-page-1"] as const) await copy.at(key).delete();
    await c.kernel.sleep(3_000);
    await reconnectAfterRestore();
    expect(copy.refused).toEqual([]);

    await copy.at("dev-page-1").edit((it) => it.note.set("its own"));
    await request("eu1", { method: "PUT", path: "/v1/kv/b/dev-status", body: "again" });
    await c.kernel.sleep(3_000);
    expect(copy.refused.map(({ key, slug, ops }) => [key, slug, ops])).toEqual([
      ["dev-status", "outcome-unknown", [{ op: "delete" }]],
    ]);
    await copy.refused[0]?.again();
    await c.kernel.sleep(3_000);
    expect([copy.entries().map(([key]) => key), copy.refused]).toEqual([["dev-page-1", "dev-title"], []]);
  }));

it("a lost removal of a part that the backup lacks is offered when somebody else brings that part back", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore, request }) => {
    const inField = (field: string, op: object): object => ({ op: "update", field, ops: [op] });
    const add = (element: string): object => inField("tags", { op: "add", elements: [element] });
    const assign = (field: string): object => inField(field, { op: "assign", value: "other" });
    const write = async (...all: object[]): Promise<void> => {
      const [headers, body] = [{ "content-type": "application/json" }, JSON.stringify({ ops: all })];
      await request("eu1", { method: "POST", path: "/v1/ops/b/dev-page-1", headers, body });
      await c.kernel.sleep(3_000);
    };
    phone.connect();
    await phone.load();
    const { copy } = phone;
    const page = copy.at("dev-page-1");
    await page.edit((it) => it.tags.add("ada"));
    await c.kernel.sleep(3_000);
    await backUpNow(c, "eu1");
    await write(add("eve"), add("cy"), assign("note"));
    await page.edit((it) => [it.tags.remove("eve"), it.tags.remove("cy"), it.note.drop()]);
    await c.kernel.sleep(3_000);
    await reconnectAfterRestore();
    await page.edit((it) => it.tags.add("cy"));
    await write(add("bob"));
    expect(copy.refused).toEqual([]);

    await write(add("eve"));
    await write(assign("note"));
    expect(copy.refused.map(({ slug, ops }) => [slug, ops])).toEqual([
      ["outcome-unknown", [inField("tags", { op: "remove", elements: ["eve"] })]],
      ["outcome-unknown", [{ op: "removeField", field: "note" }]],
    ]);
    for (const edit of copy.refused) await edit.again();
    await c.kernel.sleep(3_000);
    expect([page.now, copy.refused]).toEqual([{ tags: ["ada", "bob", "cy"] }, []]);
  }));

it("a record that a lost ttl had ended is offered as a delete", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    await copy.at("dev-title").edit((it) => it.increment(1));
    await c.kernel.sleep(3_000);
    await backUpNow(c, "eu1");
    await copy.at("dev-title").edit((it) => it.increment(1), { ttl: "5s" });
    await c.kernel.sleep(12_000);
    await reconnectAfterRestore();
    expect(copy.refused.map(({ key, slug, ops }) => [key, slug, ops])).toEqual([
      ["dev-title", "restored", [{ op: "delete" }]],
    ]);
  }));

it("work on a record that has expired by another's ttl is offered if the backup has the record", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    await ops(c, "eu1", "dev-title", [{ op: "increment", by: 11 }]);
    await c.kernel.sleep(3_000);
    await backUpNow(c, "eu1");
    await copy.edit((at) => [at("dev-title").increment(5), at("dev-status").set("new")]);
    await c.kernel.sleep(3_000);
    await ops(c, "eu1", "dev-title", [{ op: "increment", by: 1 }], "?ttl=2s");
    await put(c, "eu1", "dev-status", "last", "?ttl=2s");
    await c.kernel.sleep(12_000);
    await reconnectAfterRestore();
    expect(copy.refused.map(({ key, ops }) => [key, ops])).toEqual([["dev-title", [{ op: "increment", by: 5 }]]]);
  }));

it("lost work that would undo what the device has done since is repeated only after a second decision", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    const told = (): Promise<void> => c.kernel.sleep(3_000);
    const pages = [1, 2, 3, 4, 5].map((n) => copy.at(`dev-page-${n}`));
    for (const page of pages) await page.edit((it) => it.note.set("first"));
    await told();
    await backUpNow(c, "eu1");
    await pages[0]?.edit((it) => it.note.set("lost"));
    await pages[1]?.delete();
    await pages[2]?.edit((it) => it.tags.add("dan"));
    await pages[3]?.edit((it) => it.e1?.increment());
    await pages[4]?.edit((it) => it.tags.add("lost"));
    await told();
    await reconnectAfterRestore();

    for (const page of pages.slice(0, 2)) await page.edit((it) => it.note.set("since"));
    await pages[2]?.edit((it) => it.tags.add("dan"));
    await pages[2]?.edit((it) => it.tags.remove("dan"));
    await pages[3]?.delete();
    await pages[4]?.edit((it) => [it.tags.add("since", "gone"), it.tags.remove("gone")]);
    await told();
    const repeatAll = async (): Promise<unknown[]> => {
      for (const edit of copy.refused) await edit.again();
      await told();
      return pages.map(({ now }) => now);
    };
    const last = { note: "first", tags: ["lost", "since"] };
    expect(await repeatAll()).toEqual([{ note: "since" }, { note: "since" }, { note: "first" }, undefined, last]);
    expect(copy.refused.map(({ slug }) => slug)).toEqual(Array(4).fill("seen-lost"));
    expect(await repeatAll()).toEqual([{ note: "lost" }, undefined, { note: "first", tags: ["dan"] }, { e1: 1 }, last]);
    expect(copy.refused).toEqual([]);
  }));

it.each([
  { shard: "home.0", is: "older" },
  { shard: "home.1", is: "older" },
  { shard: "home.0", is: "left out" },
  { shard: "home.1", is: "left out" },
])("the marks of other shards don't vouch for $shard, which is $is", ({ shard, is }) =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    await setHome(c, "home", { regions: { eu: 1 }, shards: 2 });
    phone.connect();
    await phone.load();
    const { copy } = phone;
    const pages = Array.from({ length: 12 }, (_, n) => copy.at(`dev-page-${n}`));
    const countAndBackUp = async (): Promise<void> => {
      for (const page of pages) await page.edit((it) => it.e1?.increment());
      await c.kernel.sleep(60_000);
      await backUpNow(c, "eu1");
    };
    // The marks of this work move with the bucket, and still vouch for it.
    await countAndBackUp();
    await moved(c, "eu1", "home");
    await countAndBackUp();
    await countAndBackUp();
    const archive = archiveIn(c, "eu");
    for (const one of is === "older" ? (await archive.shards()).map((name) => archive.ofShard(name)) : [])
      if (one.replica === shard)
        for (const { name } of (await one.manifests()).slice(-1))
          c.kernel.places.get("/eu")?.delete(one.pathOfManifest(name));
    await reconnectAfterRestore(Infinity, "restorer", is === "left out" ? shard : undefined);

    const slug = is === "older" ? "restored" : "outcome-unknown";
    const behind = pages.flatMap(({ now }, n) => (now?.e1 === 3 ? [] : `dev-page-${n} ${slug}`));
    expect(behind.length).toBeGreaterThan(0);
    expect(copy.refused.map(({ key, slug }) => `${key} ${slug}`).sort()).toEqual(behind.sort());
    for (const edit of copy.refused) await edit.again();
    await c.kernel.sleep(60_000);
    expect(pages.map(({ now }) => now)).toEqual(pages.map(() => ({ e1: 3 })));
  }),
);

it("repeated work gives each record the TTL that it had, also if the edit with that TTL has left no value", () =>
  withPhone(async ({ c, phone, request, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    const names = ["kept", "unchanged", "passing", "absent"] as const;
    const edit = async (name: (typeof names)[number], note: string | null, ttl?: string): Promise<void> => {
      await copy.at(`dev-page-${name}`).edit((it) => (note ? it.note.set(note) : it.tags.clear()), ttl ? { ttl } : {});
      await c.kernel.sleep(2_000);
    };
    const haveTtl = async (): Promise<unknown[]> => {
      const answers = await Promise.all(
        names.map((name) => request("eu1", { method: "GET", path: `/v1/kv/b/dev-page-${name}` })),
      );
      return answers.map(({ status, headers }) => [status, headers.has("starling-expires")]);
    };
    await edit("kept", "draft", "1h");
    await edit("unchanged", "draft", "1h");
    await backUpNow(c, "eu1");
    await edit("kept", "final", "none");
    await edit("unchanged", null, "none");
    await edit("passing", "first", "1h");
    await edit("absent", null, "1h");
    for (const name of ["kept", "passing", "absent"] as const) await edit(name, "last");
    const before = await haveTtl();
    expect(before).toEqual([false, false, true, false].map((hasTtl) => [200, hasTtl]));

    await reconnectAfterRestore();
    for (const lost of copy.refused) await lost.again();
    await c.kernel.sleep(5_000);
    expect([await haveTtl(), copy.refused]).toEqual([before, []]);
    expect(copy.entries().map(([, page]) => page)).toEqual(["last", "last", "last", "draft"].map((note) => ({ note })));
  }));

it.each([false, true])(
  "a second restore puts lost work in doubt if its mark names an unanswered batch (repeated: %s)",
  (isRepeated) =>
    withPhone(async ({ c, phone, reconnectAfterRestore }) => {
      phone.connect();
      await phone.load();
      const count = async (by: number): Promise<void> => {
        await phone.copy.at("dev-title").edit((it) => it.increment(by));
        await c.kernel.sleep(500);
      };
      await count(1);
      await backUpNow(c, "eu1");
      await c.kernel.sleep(5_000);
      const earlyMs = c.member("eu1").node?.clock.wallMs();
      await c.kernel.sleep(5_000);
      await count(10);
      [phone.isDeaf, phone.lostPercent] = [true, 100];
      await count(100);
      phone.disconnect();
      [phone.isDeaf, phone.lostPercent] = [false, 0];
      await phone.load();
      await backUpNow(c, "eu1");

      await reconnectAfterRestore(earlyMs, "first");
      expect(phone.copy.refused.map(({ slug }) => slug)).toEqual(["restored", "restored"]);
      for (const lost of isRepeated ? phone.copy.refused : []) await lost.again();
      await c.kernel.sleep(5_000);
      await reconnectAfterRestore(Infinity, "second");
      expect([phone.copy.at("dev-title").now, new Set(phone.copy.refused.map(({ slug }) => slug))]).toEqual([
        111,
        new Set(["outcome-unknown"]),
      ]);
    }),
);

it("lost work that a listener repeats as soon as it is listed counts once", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    await copy.edit((at) => [at("dev-title").increment(10), at("dev-status").set("old")]);
    await c.kernel.sleep(2_000);
    await backUpNow(c, "eu1");
    await copy.edit((at) => [at("dev-title").increment(5), at("dev-status").set("new")]);
    await c.kernel.sleep(2_000);
    const slugs = new Set<string>();
    copy.onChange(() => {
      for (const lost of copy.refused) lost.again().catch(({ slug }) => slugs.add(slug));
    });
    await reconnectAfterRestore();
    await c.kernel.sleep(5_000);
    expect([Object.fromEntries(copy.entries()), copy.refused, [...slugs]]).toEqual([
      { "dev-status": "new", "dev-title": 15 },
      [],
      ["not-loaded"],
    ]);
  }));

it("repeated work doesn't bring back a TTL that the device or another writer has removed", () =>
  withPhone(async ({ c, phone, request, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    await backUpNow(c, "eu1");
    await copy.at("dev-status").set("draft", { ttl: "1h" });
    await copy.at("dev-status").set("final");
    await copy.at("dev-title").edit((it) => it.increment(), { ttl: "1h" });
    await c.kernel.sleep(5_000);
    await ops(c, "eu1", "dev-title", [{ op: "increment" }], "?ttl=none");
    await c.kernel.sleep(5_000);
    await reconnectAfterRestore();
    for (const lost of copy.refused) await lost.again();
    await c.kernel.sleep(5_000);
    for (const [key, text] of Object.entries({ "dev-status": '"final"', "dev-title": "1" })) {
      const answer = await request("eu1", { method: "GET", path: `/v1/kv/b/${key}` });
      expect([await answer.text(), answer.headers.get("starling-expires")]).toEqual([text, null]);
    }
  }));

it("a device that has deleted more records than it remembers says that a restore has lost more than it lists", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    const pages = Array.from({ length: 201 }, (_, n) => copy.at(`dev-page-${n}`));
    for (const page of pages) await page.edit((it) => it.note.set("old"));
    await c.kernel.sleep(10_000);
    await backUpNow(c, "eu1");
    for (const page of pages) await page.delete();
    await c.kernel.sleep(10_000);
    await reconnectAfterRestore();
    expect(copy.refused.map(({ ops }) => ops.length)).toEqual([...Array(200).fill(1), 0]);
  }));

it("lost work keeps its condition, unless the creation of its record is lost, too", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const write = async (key: `dev-page-${string}`, note: string, options = {}): Promise<void> => {
      await phone.copy.at(key).edit((it) => it.note.set(note), options);
      await c.kernel.sleep(2_000);
    };
    await write("dev-page-kept", "new");
    await backUpNow(c, "eu1");
    await write("dev-page-lost", "new");
    for (const key of ["dev-page-kept", "dev-page-lost"] as const)
      for (const note of ["second", "third"]) await write(key, note, { onlyIf: "present" });
    await reconnectAfterRestore();
    expect(phone.copy.refused.map(({ key, parts }) => [key, parts[0]?.onlyIf])).toEqual([
      ["dev-page-kept", "present"],
      ["dev-page-lost", undefined],
    ]);
  }));

it.each([
  ["its device", "1h", "none"],
  ["its device", "none", "30d"],
  ["another writer", "1h", "none"],
  ["another writer", "none", "30d"],
])("lost work needs a second decision if %s has written since (TTL %s after %s)", (writer, ttl, laterTtl) =>
  withPhone(async ({ c, phone, request, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    await backUpNow(c, "eu1");
    const page = phone.copy.at("dev-page-1");
    await page.edit((it) => it.tags.add("bin"), { ttl });
    await c.kernel.sleep(2_000);
    await reconnectAfterRestore();
    const body = JSON.stringify({ ops: [{ op: "update", field: "note", ops: [{ op: "assign", value: "later" }] }] });
    const headers = { "content-type": "application/json" };
    if (writer === "its device") await page.edit((it) => it.note.set("later"), { ttl: laterTtl });
    else await request("eu1", { method: "POST", path: `/v1/ops/b/dev-page-1?ttl=${laterTtl}`, headers, body });
    await c.kernel.sleep(2_000);
    for (const after of [[undefined, "seen-lost"], [["bin"]]]) {
      await phone.copy.refused[0]?.again();
      await c.kernel.sleep(2_000);
      expect([page.now?.tags, ...phone.copy.refused.map(({ slug }) => slug)]).toEqual(after);
    }
  }),
);

it.each([0, 1])("arrived() waits for a lost edit that the feed had not told, after %i earlier ones", (earlier) =>
  withPhone(async ({ c, phone, request, restoreCluster }) => {
    const count = () => phone.copy.at("dev-title").edit((it) => it.increment());
    phone.connect();
    await phone.load();
    if (earlier) await count();
    await c.kernel.sleep(3_000);
    await backUpNow(c, "eu1");
    phone.isDeaf = true;
    await count();
    await phone.copy.arrived();
    phone.kill();
    await restoreCluster();
    phone.isDeaf = false;
    await phone.load();
    await phone.copy.arrived();
    expect([phone.copy.status, phone.copy.unsent]).toEqual(["live", []]);
    const stored = await request("eu1", { method: "GET", path: "/v1/kv/b/dev-title" });
    expect(await stored.text()).toBe(`${earlier + 1}`);
  }),
);
