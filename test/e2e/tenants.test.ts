import { readFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "starlingdb/client";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import * as backend from "../../examples/tenants/backend.ts";
import app from "../../examples/tenants/starling.config.ts";
import { startCluster, type TestCluster } from "../../src/testing/index.ts";
import { ROOT } from "../tidy/tree.ts";

// The example of docs/build/tenants.md, on real nodes.

const REGIONS = ["eu", "us", "ap"] as const;
const read = (path: string): string => readFileSync(join(ROOT, path), "utf8");
let cluster: TestCluster;
const at = (region: (typeof REGIONS)[number]) => connect({ nodes: [cluster.urls[region]], timeoutMs: 20_000 });
const keysAt = async (region: (typeof REGIONS)[number]): Promise<string[]> =>
  (await Array.fromAsync(at(region).bucket("support").entries())).map(([key]) => key);
const stateOf = async (path: string): Promise<string> =>
  ((await (await at("us").send({ method: "GET", path })).json()) as { state: string }).state;
const replyTo = (tenant: string, text: string) => ({ tenant, ticket: "1", author: "ada", text, to: "bob@example.com" });

beforeAll(async () => {
  cluster = await startCluster(app);
});
afterEach(() => cluster.heal());
afterAll(() => cluster.stop());

async function tenantWithTicket(tenant: string): Promise<void> {
  const eu = at("eu");
  await backend.signUp(eu, tenant, tenant, 5);
  await backend.openTicket(eu, tenant, "1", "Printer");
  await cluster.synced();
}

test("the guide shows the example's code", () => {
  const code = read("examples/tenants/starling.config.ts") + read("examples/tenants/backend.ts");
  const blocks = [...read("docs/build/tenants.md").matchAll(/```ts\n(.*?)```/gs)].map(([, block]) => block);
  expect(blocks.length).toBeGreaterThan(5);
  for (const block of blocks) expect(code).toContain(block);
});

test("one of three regions gets a site's name, and each repetition has the same result", async () => {
  const race = () => Promise.all(REGIONS.map((region) => backend.signUp(at(region), `of-${region}`, "Birds", 1)));
  const results = await race();
  expect(results.toSorted()).toEqual([false, false, true]);
  expect(await race()).toEqual(results);
});

test("the inbox has the client's own tickets at once, up to the plan's limit, while another region is cut off", async () => {
  const us = at("us");
  await backend.signUp(us, "inbox", "inbox", 3);
  await cluster.partition("ap");
  const opened: boolean[] = [];
  for (const [id, subject] of ["Überweisung", "Printer", "Login", "One too many"].entries())
    opened.push(await backend.openTicket(us, "inbox", String(id), subject));
  expect(opened).toEqual([true, true, true, false]);
  const first = await backend.inbox(us, "inbox", "", undefined, 2);
  const second = await backend.inbox(us, "inbox", "", first.at(-1), 2);
  expect([first, second].map((page) => page.map(({ subject }) => subject))).toEqual([
    ["Login", "Printer"],
    ["Überweisung"],
  ]);
  expect(await backend.inbox(us, "inbox", "überw")).toEqual(second);
});

test("each region mails its own jobs during a partition, and a repeated mail has the same key", async () => {
  await tenantWithTicket("jobs");
  await cluster.partition("ap");
  const [eu, ap] = [at("eu"), at("ap")];
  await backend.reply(eu, "eu", replyTo("jobs", "from eu"));
  await backend.reply(ap, "ap", replyTo("jobs", "from ap"));
  const mails: backend.Mail[] = [];
  const send = async (mail: backend.Mail): Promise<void> => void mails.push(mail);
  const crash = (mail: backend.Mail) => send(mail).then(() => Promise.reject(new Error("crashed")));
  await expect(backend.runJobs(ap, "ap", crash)).rejects.toThrow("crashed");
  for (const [db, region] of [
    [ap, "ap"],
    [eu, "eu"],
    [ap, "ap"],
  ] as const)
    await backend.runJobs(db, region, send);
  expect(mails.map(({ text }) => text)).toEqual(["from ap", "from ap", "from eu"]);
  expect(new Set(mails.map(({ idempotencyKey }) => idempotencyKey)).size).toBe(2);
  await cluster.heal();
  await cluster.synced();
  expect(await backend.newestComments(eu, "jobs", "1")).toEqual(["from ap", "from eu"]);
  await expect.poll(async () => (await eu.bucket("support").at("ticket/jobs/1").read()).conflict).toBe(null);
});

test("a deleted tenant leaves no record, although a region that was cut off has written to it", async () => {
  for (const tenant of ["gone", "gone2"]) await tenantWithTicket(tenant);
  await cluster.partition("ap");
  const path = await backend.deleteTenant(at("eu"), "gone", "gone");
  await backend.reply(at("ap"), "ap", replyTo("gone", "too late"));
  await expect.poll(() => stateOf(path)).toBe("running");
  await cluster.heal();
  await expect.poll(() => stateOf(path)).toBe("done");
  for (const region of REGIONS)
    expect((await keysAt(region)).filter((key) => key.includes("/gone"))).toEqual(["tenant/gone2", "ticket/gone2/1"]);
  expect(await backend.signUp(at("ap"), "next", "gone", 1)).toBe(true);
  expect(await backend.signUp(at("us"), "gone", "gone", 5), "a late repetition").toBe(false);
});

test("a tenant that is deleted while all regions write to it leaves no record", async () => {
  await tenantWithTicket("busy");
  const writeUntilRefused = async (region: (typeof REGIONS)[number]): Promise<void> => {
    const db = at(region);
    for (let isRefused = false; !isRefused;)
      isRefused = await backend.reply(db, region, replyTo("busy", "again")).then(
        () => false,
        () => true,
      );
  };
  const writers = [...REGIONS, ...REGIONS].map(writeUntilRefused);
  await expect
    .poll(async () => (await keysAt("eu")).filter((key) => key.includes("/busy/")).length)
    .toBeGreaterThan(20);
  const path = await backend.deleteTenant(at("eu"), "busy", "busy");
  await Promise.all(writers);
  await expect.poll(() => stateOf(path)).toBe("done");
  for (const region of REGIONS) expect((await keysAt(region)).filter((key) => key.includes("/busy"))).toEqual([]);
});
