import { startCluster } from "starlingdb/testing";
import { afterAll, expect, test } from "vitest";
import app from "../starling.config.ts";

// Three real nodes, in the regions eu, us and ap.
const cluster = await startCluster(app);
afterAll(() => cluster.stop());

test("edits on both sides of a network partition are merged", async () => {
  const ada = await cluster.user("ada", { region: "eu" });
  const bob = await cluster.user("bob", { region: "us" });
  const phone = await ada.device(app.buckets.work, { prefix: "task/" });
  const laptop = await bob.device(app.buckets.work, { prefix: "task/" });
  await phone.at("task/1").edit((it) => [it.title.set("Fix the roof"), it.createdAt.set(Date.now())]);
  await cluster.synced();

  await cluster.partition("eu");
  await phone.at("task/1").edit((it) => it.done.enable());
  await laptop.at("task/1").edit((it) => it.assignee.set("bob"));
  await cluster.synced();
  expect(laptop.at("task/1").now).toMatchObject({ assignee: "bob", done: false });

  await cluster.heal();
  await cluster.synced();
  for (const device of [phone, laptop]) {
    expect(device.at("task/1").now).toMatchObject({ title: "Fix the roof", assignee: "bob", done: true });
    expect(device.refused).toEqual([]);
  }
});
