import { join } from "node:path";
import sqlite3 from "sqlite3";
import { expect, onTestFinished, test } from "vitest";
import { connect, type MapOf, type Register, type SetOf } from "../../src/client/index.ts";
import { openOffline } from "../../src/client/offline/index.ts";
import { openSqlite } from "../../src/client/offline/sqlite/index.ts";
import { RealCluster } from "./cluster.ts";
import { starlingWith } from "./command.ts";

// Edits wait on a device while an operator deletes their records by mistake and restores them.

const SLOW = { timeout: 60_000 };

interface Team {
  members: SetOf<string>;
  [key: `task/${string}`]: MapOf<{ title: Register<string>; tags: SetOf<string> }>;
}

test("a removal that would leave a restored value is refused, and `again` removes it", async () => {
  const cluster = await RealCluster.make(["eu"], { secured: false });
  onTestFinished(() => cluster.stopAll());
  const backups = join(cluster.dir, "backups");
  await cluster.startAll({ STARLING_BACKUP_TO: backups });
  await cluster.founded();
  const { url } = cluster.node("eu");
  const starling = async (...args: string[]): Promise<void> =>
    expect(await starlingWith({ STARLING_NODE: url }, args, 120_000)).toMatchObject({ code: 0 });
  const team = connect({ nodes: [url], timeoutMs: 60_000 }).bucket<Team>("team");
  const tasks = ["task/deleted", "task/renamed", "task/tagged"] as const;
  await team.at("members").edit((it) => it.add("ada", "bob"));
  for (const key of tasks) await team.at(key).edit((it) => it.title.set("old"));
  await starling("backup", "now");

  let canSend = false;
  const send: typeof fetch = (address, init) =>
    init?.body && !canSend ? Promise.reject(new TypeError("fetch failed")) : fetch(address, init);
  const storage = await openSqlite(new sqlite3.Database(join(cluster.dir, "copy.db")));
  const bucket = connect({ nodes: [url], timeoutMs: 60_000, fetch: send }).bucket<Team>("team");
  const copy = await openOffline(bucket, { person: "ada", storage });
  onTestFinished(() => copy.close());
  await expect.poll(() => copy.isLoaded, SLOW).toBe(true);
  await copy.at("members").edit((it) => it.remove("bob"));
  await copy.at("task/deleted").delete();
  await copy.at("task/renamed").edit((it) => it.title.set("new"));
  await copy.at("task/tagged").edit((it) => it.tags.add("urgent"));

  for (const key of ["members", ...tasks] as const) await team.at(key).delete();
  await starling("restore", "--from", backups, "--bucket", "team");
  canSend = true;
  copy.retry();
  await expect.poll(() => copy.unsent.length, SLOW).toBe(0);
  expect(copy.refused.map(({ key, slug }) => `${key} ${slug}`)).toEqual([
    "members seen-lost",
    "task/deleted seen-lost",
  ]);

  // The feed is in order, so the copy then has all that the restore wrote.
  await expect.poll(() => copy.at("task/tagged").now?.title, SLOW).toBe("old");
  for (const edit of [...copy.refused]) await edit.again();
  await expect.poll(() => copy.unsent.length, SLOW).toBe(0);
  expect(copy.refused).toEqual([]);
  expect(await team.at("members").get()).toEqual(["ada"]);
  expect(await Promise.all(tasks.map((key) => team.at(key).get()))).toEqual([
    undefined,
    { title: "old" },
    { title: "old", tags: ["urgent"] },
  ]);
  // An assignment is not refused: the restore is the later write, and the device's value is its sibling.
  await expect.poll(() => copy.at("task/renamed").siblings, SLOW).toMatchObject([{ path: ["title"], value: "new" }]);
});
