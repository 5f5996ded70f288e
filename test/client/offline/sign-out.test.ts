import { readFileSync } from "node:fs";
import { expect, onTestFinished, test, vi } from "vitest";
import { connect, type OpenOptions, openOffline } from "../../../src/client/offline/index.ts";
import { removeCopies } from "../../../src/client/offline/sign-out.ts";
import { openSqlite } from "../../../src/client/offline/sqlite/index.ts";
import { served } from "../served.ts";
import { deviceKit, problem, type Shop } from "./kit.ts";
import { connectionTo, newFile } from "./sqlite-files.ts";

async function device() {
  const file = newFile();
  const storage = await openSqlite(connectionTo(file));
  onTestFinished(() => storage.close());
  const away = connect({ nodes: ["http://eu"], fetch: () => Promise.reject(new TypeError("fetch failed")) });
  const open = (options: OpenOptions, bucket = away.bucket<Shop>("shop")) =>
    openOffline(bucket, { ...options, storage });
  return { file, storage, open };
}

test("a sign-out deletes all copies of the person or none, and leaves no trace in the file", async () => {
  const { file, storage, open } = await device();
  const counts = await open({ person: "ada", prefix: "count/" });
  const notes = await open({ person: "ada", prefix: "note/", issuer: "work" });
  const others = [await open({ person: "bob" }), await open({ person: "ada", issuer: "school" })];
  await notes.at("note/1").set("a secret");
  notes.close();
  expect(readFileSync(file).includes("a secret")).toBe(true);
  const whose = { person: "ada", issuer: "work", storage };
  await expect(removeCopies({ ...whose, person: "work:ada" })).rejects.toMatchObject({ slug: "bad-option" });
  await expect(removeCopies(whose)).rejects.toMatchObject({
    slug: "unsent",
    problem: { copies: [{ bucket: "shop", prefix: "note/", edits: 1 }] },
  });
  await counts.at("count/1").edit((it) => it.increment());
  expect(await storage.names()).toHaveLength(4);
  expect((await removeCopies({ ...whose, evenIfUnsent: true })).map(({ prefix }) => prefix)).toEqual([
    "count/",
    "note/",
  ]);
  await expect.poll(() => [counts, ...others].map(({ status }) => status)).toEqual(["closed", "offline", "offline"]);
  expect([readFileSync(file).includes("a secret"), readFileSync(`${file}-journal`).length]).toEqual([false, 0]);
  expect(await removeCopies({ person: "ada", storage })).toHaveLength(1);
  await expect(removeCopies({ person: "", storage })).rejects.toMatchObject({ slug: "bad-value" });
});

test("two opens of a copy share their edits, without the globals of browsers; after that, a sign-out needs no force", async () => {
  const { storage, open } = await device();
  const shop = (await served()).starling.bucket<Shop>("shop");
  for (const name of ["navigator", "BroadcastChannel"]) vi.stubGlobal(name, undefined);
  onTestFinished(() => void vi.unstubAllGlobals());
  const [first, second] = [await open({ person: "ada" }, shop), await open({ person: "ada" }, shop)];
  await Promise.all([first, second].map((copy) => copy.at("count/1").edit((it) => it.increment())));
  first.close();
  await second.at("count/1").edit((it) => it.increment());
  await second.arrived();
  expect([await shop.at("count/1").get(), second.at("count/1").now]).toEqual([3, 3]);
  expect(await removeCopies({ person: "ada", storage })).toEqual([{ bucket: "shop", prefix: "" }]);
});

test("a mistake in the options opens no copy, and deletes none", async () => {
  const { storage, open } = await device();
  const person = "ada";
  for (const wrong of [{ verison: 2 }, { prefx: "note/" }, { prefix: {} }, { upgrade: () => [] }])
    await expect(open({ person, ...wrong } as never)).rejects.toMatchObject({ slug: "bad-option" });
  const copy = await open({ person });
  await copy.at("note/1").set("unsent");
  const evenIfUnsent = "false" as never;
  await expect(copy.remove({ evenIfUnsent })).rejects.toMatchObject({ slug: "unsent" });
  await expect(removeCopies({ person, storage, evenIfUnsent })).rejects.toMatchObject({ slug: "unsent" });
  await expect(removeCopies({ person, storage, isuer: "work" } as never)).rejects.toMatchObject({ slug: "bad-option" });
  expect(() => copy.entries({ prefix: "note/" } as never)).toThrow("a prefix must be a string");
  expect(copy.unsent).toHaveLength(1);
});

test("a sign-out with a name that is almost hers is refused, since it would leave the copies", async () => {
  const { storage, open } = await device();
  const issuer = "https://id.example";
  (await open({ person: "ada", issuer })).close();
  for (const almost of [{ issuer: "work" }, { issuer: `${issuer}/` }, { person: "Ada" }, { person: "work:ada" }])
    await expect(removeCopies({ person: "ada", ...almost, storage })).rejects.toMatchObject({ slug: "bad-option" });
  expect(await removeCopies({ person: "ada", issuer: "https://other.example", storage })).toEqual([]);
  expect(await removeCopies({ person: "ada", issuer, storage })).toEqual([{ bucket: "shop", prefix: "" }]);
  expect(await removeCopies({ person: "ada", issuer: "work", storage })).toEqual([]);
});

test("arrived() asks a node if the connection has been silent, and so learns of a restore", async () => {
  const kit = await deviceKit();
  const copy = await kit.opened();
  await copy.at("note/a").set("after the backup");
  await kit.settled(copy);
  kit.time.nowMs += 2_000;
  const asked = kit.asked.length;
  const stop = copy.onChange(() => void copy.arrived());
  await Promise.all([copy.arrived(), copy.arrived()]);
  stop();
  expect(kit.asked).toHaveLength(asked + 1);
  // The stream of the old cluster stays open, as a connection does that has died in the device's sleep.
  const { node } = await deviceKit();
  Object.assign(kit.node, { call: node.call });
  kit.fate = ({ path }) => (path.includes("since=") ? problem(400, "bad-feed") : undefined);
  kit.time.nowMs += 2_000;
  expect(copy.status).toBe("live");
  await expect(copy.arrived()).rejects.toMatchObject({ slug: "restored" });
  await kit.settled(copy);
  for (const edit of copy.refused) await edit.dismiss();
  kit.fate = () => "down";
  kit.time.nowMs += 2_000;
  const arrival = copy.arrived();
  await kit.until(copy, () => copy.status === "offline");
  await arrival;
});
