import { expect, it, onTestFinished, vi } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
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

// A restore undoes the writes that its backup is missing. The phone lists its own lost edits, and sends them again unchanged.

it("a device lists each of its edits that the backup is missing, and sends only its own writes again", () =>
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
    // The last one had waited, and depends on the edit that created its record.
    expect(refused.map(({ parts, slug }) => `${parts.map(({ key }) => key)} ${slug}`)).toEqual([
      "dev-page-1,dev-title restored",
      "dev-page-2 restored",
      "dev-page-2 restored",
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
  { confirmedBy: "feed", lostPercent: 100, isDeaf: false, counted: 5, listed: 1 },
  { confirmedBy: "response", lostPercent: 0, isDeaf: true, counted: 25, listed: 0 },
])("a lost edit that only its $confirmedBy has confirmed is either listed or sent at once", (one) =>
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
    expect([await counted(), phone.copy.refused.length]).toEqual([one.counted, one.listed]);
    await phone.copy.refused[0]?.again();
    await c.kernel.sleep(60_000);
    expect([await counted(), phone.copy.at("dev-title").now]).toEqual([25, 25]);
  }),
);

it("arrived() on a copy that has just opened waits for a node, which reveals lost edits", () =>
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

it("through restores of older and newer backups, a device lists exactly the edits that each one is missing", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    const told = (): Promise<void> => c.kernel.sleep(3_000);
    const count = (by: number): Promise<void> => copy.at("dev-title").edit((it) => it.increment(by));
    let restores = 0;
    /** Returns the operations that the device lists afterwards. */
    const restore = async (atMs: number): Promise<unknown[]> => {
      await reconnectAfterRestore(atMs, `restorer${++restores}`);
      return copy.refused.flatMap(({ ops }) => ops.map(({ op, by }) => by ?? op)).sort();
    };
    const repeatAll = async (): Promise<void> => {
      for (const edit of copy.refused) await edit.again();
      await told();
    };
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
  { isHealed: false, listed: ["dev-title restored"] },
  { isHealed: true, listed: [] },
  { isHealed: false, isRepeated: true, listed: ["dev-title restored"] },
  { isHealed: true, isRepeated: true, listed: [] },
])(
  "an edit that only the other side of a partition had is listed, although the backup has a later one: %j",
  ({ isHealed, isRepeated, listed }) =>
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
        expect(copy.refused.map(({ key, slug }) => `${key} ${slug}`).sort()).toEqual(listed);
        phone.kill();
      },
      { everyMs: 3_600_000, tuning: () => ({}) },
    ),
);

it("a lost edit that is queued again counts once if a newer backup is restored before it is sent", () =>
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
    expect([counter.now, phone.copy.refused.map(({ slug }) => slug)]).toEqual([11, []]);
  }));

it("waiting edits are listed after a lost delete of their record, and a waiting delete also takes a lost count", () =>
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
      "dev-page-1 update",
    ]);
    for (const edit of copy.refused) await edit.again();
    await c.kernel.sleep(5_000);
    expect([copy.entries(), copy.refused]).toEqual([[["dev-page-1", { note: "new" }]], []]);
  }));

it("a lost count that had expired doesn't add to the record that was created at its key later", () =>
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

it("hundreds of lost edits are all listed in order, and give the same result again", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    await copy.at("dev-title").edit((it) => it.increment(1_000));
    await c.kernel.sleep(3_000);
    await backUpNow(c, "eu1");
    await copy.at("dev-title").delete();
    for (let i = 0; i < 250; i++) await copy.at("dev-title").edit((it) => it.increment(1));
    await c.kernel.sleep(5_000);
    await reconnectAfterRestore();
    expect(copy.refused.map(({ ops }) => ops[0]?.op)).toEqual(["delete", ...Array(250).fill("increment")]);
    for (const edit of copy.refused) await edit.again();
    await c.kernel.sleep(5_000);
    expect([copy.entries(), copy.unsent, copy.refused]).toEqual([[["dev-title", 250]], [], []]);
  }));

it("a lost edit leaves what its device has written since the restore, unless it is a removal that is sent twice", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    const [assigned, deleted] = [copy.at("dev-page-1"), copy.at("dev-page-2")];
    const write = async (note: string): Promise<void> => {
      for (const page of [assigned, deleted]) await page.edit((it) => it.note.set(note));
      await c.kernel.sleep(3_000);
    };
    const sendAgain = async (): Promise<void> => {
      for (const edit of copy.refused) await edit.again();
      await c.kernel.sleep(3_000);
    };
    await write("first");
    await backUpNow(c, "eu1");
    await assigned.edit((it) => it.note.set("lost"));
    await deleted.delete();
    await c.kernel.sleep(3_000);
    await reconnectAfterRestore();
    await write("since");

    await sendAgain();
    expect([assigned.now?.note, ...assigned.siblings.map(({ value }) => value)]).toEqual(["since", "lost"]);
    expect([deleted.now, copy.refused]).toMatchObject([{ note: "since" }, [{ key: "dev-page-2", slug: "seen-lost" }]]);
    await sendAgain();
    expect([deleted.now, copy.refused]).toEqual([undefined, []]);
  }));

it.each([
  { shard: "home.0", is: "older" },
  { shard: "home.1", is: "older" },
  { shard: "home.0", is: "left out" },
  { shard: "home.1", is: "left out" },
])("the edits of $shard, which is $is in the backup, are listed and count once", ({ shard, is }) =>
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
    // The mark of edits from before a move goes to one shard only, so it is missing or wrong if a shard is left out.
    await (is === "older" ? countAndBackUp() : put(c, "eu1", "other", "creates the bucket"));
    await moved(c, "eu1", "home");
    if (is === "left out") await countAndBackUp();
    await countAndBackUp();
    await countAndBackUp();
    const archive = archiveIn(c, "eu");
    for (const one of is === "older" ? (await archive.shards()).map((name) => archive.ofShard(name)) : [])
      if (one.replica === shard)
        for (const { name } of (await one.manifests()).slice(-1))
          c.kernel.places.get("/eu")?.delete(one.pathOfManifest(name));
    await reconnectAfterRestore(Infinity, "restorer", is === "left out" ? shard : undefined);

    const missing = pages.flatMap(({ now }, n) => Array(3 - (now?.e1 ?? 0)).fill(`dev-page-${n}`));
    const listed = copy.refused.map(({ key }) => key);
    expect(missing.length).toBeGreaterThan(0);
    expect(listed.sort()).toEqual(missing.sort());
    for (const edit of copy.refused) await edit.again();
    await c.kernel.sleep(60_000);
    expect(pages.map(({ now }) => now)).toEqual(pages.map(() => ({ e1: 3 })));
  }),
);

it("lost edits that are sent again give each record the TTL that it had, also if the edit with that TTL has left no value", () =>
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
  "a newer backup that has the lost edits takes them off the list (sent again meanwhile: %s)",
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
      expect(phone.copy.refused.map(({ slug }) => slug)).toEqual(["restored"]);
      for (const lost of isRepeated ? phone.copy.refused : []) await lost.again();
      await c.kernel.sleep(5_000);
      await reconnectAfterRestore(Infinity, "second");
      expect([phone.copy.at("dev-title").now, phone.copy.refused]).toEqual([111, []]);
    }),
);

it("a lost edit that a listener sends again as soon as it is listed counts once", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    await copy.edit((at) => [at("dev-title").increment(10), at("dev-status").set("old")]);
    await c.kernel.sleep(2_000);
    await backUpNow(c, "eu1");
    await copy.edit((at) => [at("dev-title").increment(5), at("dev-status").set("new")]);
    await c.kernel.sleep(2_000);
    copy.onChange(() => {
      for (const lost of copy.refused) void lost.again();
    });
    await reconnectAfterRestore();
    await c.kernel.sleep(5_000);
    expect([Object.fromEntries(copy.entries()), copy.refused]).toEqual([{ "dev-status": "new", "dev-title": 15 }, []]);
  }));

it("lost edits with a condition count again, also after the lost creation of their record", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    const { copy } = phone;
    const write = async (key: `dev-page-${string}`, note: string, options = {}): Promise<void> => {
      await copy.at(key).edit((it) => it.note.set(note), options);
      await c.kernel.sleep(2_000);
    };
    const keys = ["dev-page-kept", "dev-page-lost"] as const;
    await write("dev-page-kept", "new");
    await backUpNow(c, "eu1");
    await write("dev-page-lost", "new");
    for (const key of keys) await write(key, "second", { onlyIf: "present" });
    phone.disconnect();
    for (const key of keys) await write(key, "third", { onlyIf: "present" });
    await reconnectAfterRestore();
    expect(copy.refused.map(({ parts }) => parts[0]?.onlyIf)).toEqual([undefined, ...Array(4).fill("present")]);
    for (const edit of copy.refused) await edit.again();
    await c.kernel.sleep(5_000);
    expect(copy.refused).toEqual([]);
    for (const key of keys) expect(copy.at(key).shown).toMatchObject({ value: { note: "third" }, siblings: [] });
  }));

it("the TTL of a lost edit doesn't expire what was written after the restore", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    await backUpNow(c, "eu1");
    const page = phone.copy.at("dev-page-1");
    await page.edit((it) => it.tags.add("bin"), { ttl: "2m" });
    await c.kernel.sleep(2_000);
    await reconnectAfterRestore();
    await page.edit((it) => it.note.set("later"));
    await c.kernel.sleep(2_000);
    await phone.copy.refused[0]?.again();
    await c.kernel.sleep(2_000);
    expect([page.now, phone.copy.refused]).toEqual([{ note: "later", tags: ["bin"] }, []]);
    await c.kernel.sleep(130_000);
    expect(page.now).toEqual({ note: "later" });
  }));

it("a lost edit with a file says that the file is gone, and is refused whole", () =>
  withPhone(async ({ c, phone, reconnectAfterRestore }) => {
    phone.connect();
    await phone.load();
    // A Blob is read by the real event loop, which stands still in a simulation.
    const reading = vi.spyOn(Blob.prototype, "arrayBuffer").mockResolvedValue(Uint8Array.of(1).buffer);
    onTestFinished(() => reading.mockRestore());
    const page = phone.copy.at("dev-page-1");
    await page.edit((it) => Object(it).photo.set("old"));
    await c.kernel.sleep(3_000);
    await backUpNow(c, "eu1");
    await page.edit((it) => [Object(it).photo.drop(), Object(it).scan.attach(Uint8Array.of(1))]);
    await c.kernel.sleep(3_000);
    await reconnectAfterRestore();
    expect(phone.copy.refused).toMatchObject([{ detail: expect.stringContaining("no longer has its file") }]);
    await phone.copy.refused[0]?.again();
    await c.kernel.sleep(3_000);
    expect([page.now, phone.copy.refused]).toMatchObject([{ photo: "old" }, [{ slug: "upload-incomplete" }]]);
  }));

it.each([0, 1])("arrived() waits for a lost edit that the feed had not confirmed, after %i earlier ones", (earlier) =>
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
