import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import type { BrowserContext, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { CHROMIUM, openProfile, violationsOf } from "./browser.ts";
import { freePorts } from "./cluster.ts";
import { type DevCluster, freeBase, startDev } from "./dev-cluster.ts";
import { packInto } from "./tarball.ts";

// A newcomer's first hour: from the packed tarball to a project, its test, its page without a network, and its version 2.

const away = mkdtempSync(join(tmpdir(), "starling-project-"));
const project = join(away, "tasks");
const started: ChildProcess[] = [];
const SLOW = { timeout: 60_000 };

async function run(cwd: string, line: readonly string[], env: object = {}): Promise<string> {
  // Vitest sets NODE_ENV to "test", with which Vite would make a development build.
  const options = { cwd, env: { ...process.env, NODE_ENV: undefined, NO_COLOR: "1", ...env } };
  const { stdout } = await promisify(execFile)(line[0] as string, line.slice(1), options).catch((error) => {
    throw new Error(`${error.message}\n${error.stdout}`);
  });
  return stdout;
}

function change(path: string, rewrite: (text: string) => string, to = path): void {
  const before = readFileSync(join(project, path), "utf8");
  expect(rewrite(before)).not.toBe(before);
  writeFileSync(join(project, to), rewrite(before));
}

/** Renames `assignee`, and adds a field that each task has. */
function version2(declaration: string): string {
  return declaration
    .replace("flag, map }", "flag, map, storedAs }")
    .replace(
      /assignee: (z\..*),/,
      'owner: storedAs("assignee", $1),\npriority: z.enum(["low", "normal"]).default("normal"),',
    );
}

beforeAll(async () => {
  const tarball = packInto(away);
  mkdirSync(project);
  const cache = join(away, "cache");
  await run(project, ["npm", "exec", "--yes", `--cache=${cache}`, `--package=${tarball}`, "starling", "new", "."]);
  // The project must depend on nothing outside it.
  for (const path of [tarball, cache]) rmSync(path, { recursive: true });
  await run(project, ["npm", "install", "--prefer-offline", "--no-audit", "--no-fund"]);
}, 600_000);

afterAll(() => {
  for (const child of started) child.kill("SIGKILL");
  rmSync(away, { recursive: true, force: true, maxRetries: 5 });
});

test("`npm test` passes in a new project", async () => {
  expect(readdirSync(project)).toContain(".gitignore");
  expect(await run(project, ["npm", "test"])).toMatch(/Tests +1 passed/);
});

test("with node:test, a version 1 device with unsent edits comes back as version 1 or 2, and loses nothing", async () => {
  // The declarations are JavaScript, too.
  change("starling.config.ts", (text) => `${text}\n`, "v1.mjs");
  change("starling.config.ts", version2, "v2.mjs");
  const program = `
    import assert from "node:assert/strict";
    import test from "node:test";
    import { StarlingError as OnlineError } from "starlingdb/client";
    import { StarlingError } from "starlingdb/client/offline";
    import { startCluster } from "starlingdb/testing";

    const declaration = async (version) => (await import(\`./v\${version}.mjs\`)).default;
    const [v1, v2] = [await declaration(1), await declaration(2)];

    test("version 2", async (t) => {
      const cluster = await startCluster(v1);
      t.after(() => cluster.stop());
      const ada = await cluster.user("ada");
      const phones = [];
      for (const id of [1, 2]) {
        const phone = await ada.device(v1.buckets.work, { prefix: "task/" });
        await phone.at("task/old" + id).edit((it) => [it.title.set("Roof"), it.assignee.set("ada"), it.createdAt.set(1)]);
        await cluster.synced();
        phone.goOffline();
        await phone.at("task/old" + id).edit((it) => it.assignee.set("bob"));
        await phone.at("task/new" + id).edit((it) => [it.title.set("Door"), it.assignee.set("eve"), it.createdAt.set(2)]);
        phones.push(phone);
      }
      await cluster.apply(v2);
      const laptop = await (await cluster.user("bob", { region: "us" })).device(v2.buckets.work, { prefix: "task/" });
      for (const id of [1, 2]) await laptop.at("task/old" + id).edit((it) => it.priority.set("low"));
      await cluster.synced();

      const [as1, as2] = [await phones[0].restart(), await phones[1].restart(v2.buckets.work)];
      assert.deepEqual([as1.unsent.length, as2.unsent.length], [2, 2]);
      for (const phone of [as1, as2]) phone.goOnline();
      await cluster.synced();
      const shown = (device, ...fields) => device.entries().map(([, task]) => fields.map((name) => task[name]).join());
      assert.deepEqual(shown(as1, "assignee"), ["eve", "eve", "bob", "bob"]);
      for (const device of [as2, laptop])
        assert.deepEqual(shown(device, "owner", "priority"), ["eve,normal", "eve,normal", "bob,low", "bob,low"]);
      for (const device of [as1, as2, laptop]) {
        assert.deepEqual(device.refused, []);
        assert.deepEqual(device.entries().flatMap(([key]) => device.at(key).siblings), []);
      }

      await assert.rejects(as2.at("task/old1").edit((it) => it.title.set("")), StarlingError);
      await assert.rejects(ada.client.bucket("other").at("key").set(1), OnlineError);
    });`;
  writeFileSync(join(project, "versions.mjs"), program);
  expect(await run(project, ["node", "--test", "--test-reporter=tap", "versions.mjs"])).toContain("# pass 1");
});

test("the nodes end, and their data is deleted, when their test process is killed", async () => {
  const folder = join(away, "temporary");
  mkdirSync(folder);
  const program = `
    const cluster = await (await import("starlingdb/testing")).startCluster({});
    process.stdout.write(JSON.stringify(Object.values(cluster.urls)), () => process.kill(process.pid, "SIGKILL"));`;
  const env = { ...process.env, TMPDIR: folder };
  const child = spawn("node", ["--input-type=module", "-e", program], { cwd: project, env });
  const [printed] = await Promise.all([child.stdout.toArray(), once(child, "close")]);
  const urls: string[] = JSON.parse(printed.join(""));
  const states = async (): Promise<string[]> =>
    (await Promise.allSettled(urls.map((url) => fetch(url)))).map(({ status }) => status);
  await expect.poll(states, SLOW).toEqual(["rejected", "rejected", "rejected"]);
  await expect.poll(() => readdirSync(folder).filter((file) => file.startsWith("starling")), SLOW).toEqual([]);
});

describe.skipIf(!CHROMIUM)("the built page (skipped without Chromium)", () => {
  let dev: DevCluster;
  let browser: BrowserContext;
  let port = 0;
  let issuer = "";

  const build = (): Promise<string> =>
    run(project, ["npm", "run", "build"], { VITE_NODES: dev.urls.join(), VITE_TRIAL_ISSUER: issuer });

  /** Serves the build until the returned function is called. */
  async function serve(): Promise<() => Promise<unknown>> {
    const args = ["node_modules/vite/bin/vite.js", "preview", "--host", "127.0.0.1", "--port", `${port}`];
    const child = spawn("node", args, { cwd: project, stdio: "ignore" });
    started.push(child);
    await expect.poll(async () => (await fetch(`http://127.0.0.1:${port}`)).ok, SLOW).toBe(true);
    return () => (child.kill("SIGKILL") ? once(child, "exit") : Promise.resolve());
  }

  async function openPage(): Promise<Page> {
    const page = await browser.newPage();
    await page.goto(`http://127.0.0.1:${port}/?node=1`);
    return page;
  }

  const statusIs = (page: Page, text: string): Promise<void> =>
    expect.poll(() => page.getByRole("status").textContent(), SLOW).toBe(text);

  async function type(page: Page, label: string, text: string): Promise<void> {
    await page.getByLabel(label, { exact: true }).first().fill(text);
    await page.keyboard.press("Enter");
  }

  async function rowsAtUs(sql: string): Promise<unknown> {
    const init = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ sql }) };
    return ((await (await fetch(`${dev.urls[1]}/v1/query`, init)).json()) as { rows?: unknown }).rows;
  }

  beforeAll(async () => {
    const base = await freeBase();
    issuer = `http://127.0.0.1:${base + 9}`;
    dev = await startDev(join(project, "node_modules/.bin/starling"), ["dev", "--ports", `${base}`], project);
    [port = 0] = await freePorts(1);
    browser = await openProfile(join(away, "profile"));
  });

  afterAll(async () => {
    await browser?.close();
    dev?.child.kill("SIGINT");
    await dev?.ended;
  });

  test("opens without a network, and its edits arrive in another region under version 2", async () => {
    await build();
    const stopServing = await serve();
    const first = await openPage();
    await type(first, "Your name", "ada");
    await statusIs(first, "live, 0 unsent");
    await type(first, "New task", "Fix the roof");
    await expect.poll(() => rowsAtUs("SELECT title FROM tasks"), SLOW).toEqual([["Fix the roof"]]);
    await first.evaluate("navigator.serviceWorker.ready");
    await first.close();

    await stopServing();
    await browser.setOffline(true);
    const page = await openPage();
    await type(page, "assignee", "bob");
    await type(page, "title", "Fix the roof today");
    await type(page, "New task", "Paint the door");
    // Once an edit is stored, the page clears the field and the last error.
    await expect.poll(() => page.getByLabel("New task").inputValue()).toBe("");
    await type(page, "New task", "x".repeat(201));
    expect(await page.getByRole("alert").textContent()).toContain("field title");
    await statusIs(page, "offline, 3 unsent");
    await page.reload();
    await statusIs(page, "offline, 3 unsent");

    // Meanwhile, `starling dev` applies version 2, and somebody else renames the task.
    change("starling.config.ts", version2);
    const current = "SELECT title, owner, priority FROM tasks ORDER BY created_at";
    await expect.poll(() => rowsAtUs(current), SLOW).toEqual([["Fix the roof", null, "normal"]]);
    const [[key]] = (await rowsAtUs("SELECT key FROM tasks")) as [[string]];
    const ops = [{ op: "update", field: "title", ops: [{ op: "assign", value: "Replace the roof" }] }];
    const init = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ ops }) };
    expect((await fetch(`${dev.urls[1]}/v1/ops/work/${key}`, init)).status).toBe(200);

    await browser.setOffline(false);
    await statusIs(page, "live, 0 unsent");
    await page.getByRole("button", { name: "Replace the roof" }).waitFor();
    expect(await violationsOf(page)).toEqual([]);
    if (process.env.E2E_SCREENSHOT) await page.screenshot({ path: process.env.E2E_SCREENSHOT });
    await page.getByRole("button", { name: "Fix the roof today" }).click();
    await expect
      .poll(() => rowsAtUs(current), SLOW)
      .toEqual([
        ["Fix the roof today", "bob", "normal"],
        ["Paint the door", null, "normal"],
      ]);
    expect(await page.locator(".conflict, [role=alert]").count()).toBe(0);

    await page.getByRole("button", { name: "Delete" }).first().click();
    await page.getByLabel("done").check();
    await expect.poll(() => rowsAtUs("SELECT title FROM tasks WHERE done"), SLOW).toEqual([["Paint the door"]]);
    await statusIs(page, "live, 0 unsent");
    await page.getByRole("button", { name: "Sign out ada" }).click();
    await page.getByLabel("Your name").waitFor();
  });
});
