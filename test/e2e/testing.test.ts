import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { z } from "zod";
import { defineApp, map, setOf } from "../../src/client/app/index.ts";
import { startCluster, type TestCluster, type TestDevice } from "../../src/testing/index.ts";

// `starlingdb/testing` on real nodes. No test here waits or polls: each reads at once after `synced()`.

const records = { "members/": setOf(z.string()), "team/": map({ title: z.string() }), "open/": z.int() };
const rightsIn = (bucket: string): string[] => [`write:${bucket}/team/{sub in members/}/`, `write:${bucket}/open/`];
const app = defineApp({
  buckets: { work: { records }, homed: { records }, groups: {} },
  homes: { west: { regions: ["us=1", "ap=1"], buckets: ["homed"], shards: 2 } },
  roles: { member: [...rightsIn("work"), ...rightsIn("homed"), "write:groups/{groups}/"] },
  issuers: { login: { url: "https://login.example.com/", audiences: ["work"], roles: ["member"] } },
});
const { work } = app.buckets;

let cluster: TestCluster;
const devices: Pick<TestDevice<unknown>, "close">[] = [];

async function deviceOf(name: string, region: "eu" | "us" | "ap", bucket = work, prefix = "") {
  const device = await (await cluster.user(name, { region })).device(bucket, { prefix });
  devices.push(device);
  return device;
}

beforeAll(async () => {
  cluster = await startCluster(app);
});
afterEach(async () => {
  for (const device of devices.splice(0)) device.close();
  await cluster.heal();
});
afterAll(() => cluster?.stop());

test("after `synced`, each edit has reached the devices in other regions", async () => {
  const [phone, laptop] = [await deviceOf("ada", "eu"), await deviceOf("bob", "ap")];
  for (let round = 0; round < 10; round++) {
    await (round % 2 ? phone : laptop).at("open/round").set(round);
    await cluster.synced();
    for (const device of [phone, laptop])
      expect(device.at("open/round").shown).toEqual({ value: round, siblings: [], isUnsent: false });
  }
});

test("a partition holds at once, each side syncs by itself, and one broken link has a detour", async () => {
  const all = [await deviceOf("ada", "eu"), await deviceOf("bob", "us"), await deviceOf("eve", "ap")];
  const shown = (key: `open/${string}`): unknown[] => all.map((device) => device.at(key).now);
  await cluster.partition("eu", "us");
  await all[0]?.at("open/detour").set(1);
  await cluster.synced();
  expect(shown("open/detour")).toEqual([1, 1, 1]);

  await cluster.partition("eu");
  await Promise.all([all[0]?.at("open/sides").set(1), all[1]?.at("open/sides").set(2)]);
  await cluster.synced();
  expect(shown("open/sides")).toEqual([1, 2, 2]);

  await cluster.heal();
  await cluster.synced();
  expect(all.map((device) => device.at("open/sides").siblings.length)).toEqual([1, 1, 1]);
});

test.each(["work", "homed"] as const)(
  "`synced` waits for rights that come from sets, in the bucket %s",
  async (name) => {
    const bucket = app.buckets[name];
    const fixtures = cluster.admin.bucket(bucket);
    const phone = await deviceOf("ada", "eu", bucket);
    await fixtures.at("team/red/1").edit((it) => it.title.set("Roof"));
    for (let round = 0; round < 2; round++) {
      await fixtures.at("members/red").edit((it) => it.add("ada"));
      await cluster.synced();
      expect(phone.entries("team/")).toEqual([["team/red/1", { title: "Roof" }]]);
      await fixtures.at("members/red").edit((it) => it.remove("ada"));
      await cluster.synced();
      expect(phone.entries("team/")).toEqual([]);
    }
    await phone.at("team/red/2").edit((it) => it.title.set("Door"));
    await cluster.synced();
    expect(phone.refused).toMatchObject([{ key: "team/red/2", slug: "forbidden" }]);
  },
);

test("a device without rights is forbidden, and loads once its user has some", async () => {
  const phone = await deviceOf("new", "us", work, "team/");
  expect(phone.status).toBe("forbidden");
  await cluster.synced();
  await cluster.admin
    .bucket(work)
    .at("members/blue")
    .edit((it) => it.add("new"));
  await cluster.synced();
  expect(phone.status).toBe("live");
});

test("an offline device neither sends nor receives, also after a restart", async () => {
  const [phone, fixtures] = [await deviceOf("ada", "eu"), cluster.admin.bucket(work)];
  phone.goOffline();
  await fixtures.at("open/theirs").set(1);
  await phone.at("open/mine").set(2);
  await cluster.synced();
  expect(phone.status).toBe("offline");
  const again = await phone.restart();
  devices.push(again);
  await cluster.synced();
  expect([phone.status, again.unsent.length, again.at("open/theirs").now]).toEqual(["closed", 1, undefined]);
  expect(await fixtures.at("open/mine").get()).toBeUndefined();

  again.goOnline();
  await cluster.synced();
  expect([again.at("open/theirs").now, await fixtures.at("open/mine").get()]).toEqual([1, 2]);
});

test("a timeout names the device that is behind", async () => {
  const phone = await deviceOf("ada", "eu", app.buckets.homed);
  await cluster.partition("eu");
  await phone.at("open/far").set(1);
  await expect(cluster.synced({ timeoutMs: 500 })).rejects.toThrow(
    "not synced after 0.5 s: device 1 of ada at eu has 1 unsent edit",
  );
});

test("a user's client has the user's claims, and no other rights", async () => {
  const groups = (await cluster.user("ada", { region: "us", claims: { groups: ["red"] } })).client.bucket("groups");
  await groups.at("red/1").set(1);
  await expect(groups.at("blue/1").set(1)).rejects.toMatchObject({ slug: "forbidden" });
});

test("unknown regions and options are errors", async () => {
  const ada = await cluster.user("ada");
  const phone = await deviceOf("ada", "eu");
  const mistakes: [() => Promise<unknown>, string][] = [
    [() => cluster.user("bob", { region: "asia" as never }), 'there is no region "asia": the regions are eu, us, ap'],
    [() => cluster.user("bob", "us" as never), "user takes its options as an object"],
    [() => cluster.user("bob", { roles: [] } as never), "user has no option roles"],
    [() => cluster.user("bob", { claims: { sub: "ada" } }), "without sub"],
    [() => cluster.partition("eu", "asia" as never), "there is no region"],
    [() => cluster.partition("eu", "eu"), "two different ones"],
    [() => cluster.synced({ timeout: 1 } as never), "synced has no option timeout"],
    [() => cluster.synced({ timeoutMs: 2 ** 31 }), "timeoutMs must be"],
    [() => cluster.apply(app, { force: true } as never), "apply has no option force"],
    [() => cluster.apply({ bukets: {} } as never), "bukets"],
    [() => ada.device(undefined as never), "expected a bucket"],
    [() => ada.device(work, { offline: true } as never), "device has no option offline"],
    [() => phone.restart(app.buckets.homed), "can't restart with homed"],
    [() => startCluster(app, { regions: 5 } as never), "takes no options"],
  ];
  for (const [call, message] of mistakes) await expect(call()).rejects.toThrow(message);
  expect(phone.status).toBe("live");
});

test("a stopped cluster has no nodes and no open devices", async () => {
  const other = await startCluster({ buckets: { shop: {} } });
  const phone = await (await other.user("ada")).device("shop");
  await other[Symbol.asyncDispose]();
  expect(phone.status).toBe("closed");
  for (const url of [...Object.values(other.urls), other.issuerUrl]) await expect(fetch(url)).rejects.toThrow();
  await expect(other.synced()).rejects.toThrow("this cluster is stopped");
});
