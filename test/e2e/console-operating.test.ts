import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Browser, Locator, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { grantOf } from "../../src/client/app/grants.ts";
import { CHROMIUM, openBrowser, violationsOf } from "./browser.ts";
import { json, RealCluster } from "./cluster.ts";
import { starlingWith } from "./command.ts";

// An operator ends forgotten states, changes and moves a bucket, and makes a backup, in a browser.

const SLOW = { timeout: 30_000, interval: 150 };
/** At least 1,000. E2E_CONSOLE_BUCKETS=10000 is the acceptance run. */
const BUCKETS = Number(process.env.E2E_CONSOLE_BUCKETS ?? 1_000);
const HOSTILE = "<img src=x onerror=alert(1)>";

describe.skipIf(CHROMIUM === "")("operating from the console (skipped without chromium)", () => {
  let cluster: RealCluster;
  let browser: Browser;
  let page: Page;
  let reader: Page;
  let url: string;
  const crashes: string[] = [];

  async function api(request: string, body?: unknown): Promise<Record<string, unknown>> {
    const [method = "", path = ""] = request.split(" ");
    const response = await fetch(url + path, body === undefined ? { method } : json(method, body));
    const text = await response.text();
    expect(response.ok, `${request}: ${text}`).toBe(true);
    return text === "" ? {} : JSON.parse(text);
  }

  async function pageOf(role: string): Promise<Page> {
    const { secret } = await api("POST /v1/tokens", { roles: [role], label: role });
    const extraHTTPHeaders = { authorization: `Bearer ${secret}` };
    const one = await browser.newPage({ ignoreHTTPSErrors: true, extraHTTPHeaders });
    one.setDefaultTimeout(SLOW.timeout);
    one.on("pageerror", (error) => crashes.push(String(error)));
    return one;
  }

  beforeAll(async () => {
    const root = fileURLToPath(new URL("../..", import.meta.url));
    if (!existsSync(join(root, "dist/pages/console/index.html")))
      spawnSync(process.execPath, [join(root, "bin/setup.mjs")], { stdio: "inherit" });
    // Nodes read `backup.to` anew ten times in this interval.
    cluster = await RealCluster.make(["eu", "us", "ap"], { secured: true, extra: '[backup]\nevery = "5s"' });
    await cluster.startAll();
    await cluster.founded();
    url = cluster.node("eu").url;
    await api("PUT /cluster/homes/europe", { buckets: ["eu-"], regions: { eu: 1 }, shards: 2 });
    for (const bucket of ["orders", "carts"]) await api(`PUT /v1/kv/${bucket}/1?w=all`, { total: 12 });
    browser = await openBrowser();
    [page, reader] = [await pageOf("admin"), await pageOf("reader")];
  });
  afterAll(async () => {
    await browser?.close();
    await cluster?.stopAll();
  });

  const open = (place: string, at: Page = page): Promise<unknown> => at.goto(`${url}/console/#/${place}`);
  const button = (name: string, at: Page = page): Locator => at.getByRole("button", { name, exact: true });
  const shows = (text: string, at: Page = page): Promise<void> =>
    expect.poll(() => at.innerText("main"), SLOW).toContain(text);

  async function expectAccessible(at: Page = page): Promise<void> {
    for (const colorScheme of ["dark", "light"] as const) {
      await at.emulateMedia({ colorScheme });
      // The page renders while axe reads it, and axe may then pair a button's old text with its new background.
      await expect.poll(() => violationsOf(at), SLOW).toEqual([]);
    }
    expect([await at.locator("main img").count(), crashes]).toEqual([0, []]);
  }

  test("a bucket's settings are changed, and a wrong one is refused with its cause", async () => {
    await open("buckets");
    await page.getByRole("link", { name: "orders" }).click();
    await page.getByLabel("Quota").fill(HOSTILE);
    await button("Save").click();
    await shows("expected a size with its unit");
    // What somebody else sets meanwhile stays.
    await api("PUT /v1/buckets/orders", { history: "2d" });
    await page.getByLabel("Quota").fill("1MiB");
    await page.getByLabel("TTL").fill("30d");
    await button("Save").click();
    await shows("B of 1 MiB");
    expect(await api("GET /v1/buckets/orders")).toMatchObject({ quota: "1MiB", ttl: "30d", history: "2d" });
    await page.getByLabel("TTL").fill("");
    await button("Save").click();
    await expect.poll(() => api("GET /v1/buckets/orders"), SLOW).toMatchObject({ quota: "1MiB", ttl: null });
    await expectAccessible();
  });

  test("a move begins after its dry run, and forgotten states stand under Needs you until they are ended there", async () => {
    // A move waits for all members, so this one can't end before it is paused.
    await cluster.kill("ap");
    await open("buckets/orders");
    expect(await button("Move it").isDisabled()).toBe(true);
    await button("Try it").click();
    await shows("1 record would move from everywhere to europe, and be stored in eu. The move would wait for ap.");
    await button("Move it").click();
    await shows("waits: ");
    await button("Pause the move of orders").click();
    await button("Resume the move of orders").waitFor();
    await api("POST /v1/buckets/carts/move", { to: "europe" });
    await open("buckets");
    await button("Cancel the move of carts").click();
    await button("Cancel the move of carts").waitFor({ state: "detached" });
    await cluster.start("ap");
    await expect.poll(() => api("GET /v1/buckets/carts/move"), SLOW).toMatchObject({ state: "cancelled" });
    await api("PUT /cluster/nodes/us/maintenance");
    await api("POST /cluster/rebalance/pause");
    const health = (): unknown => starlingWith({ STARLING_NODE: url }, ["health"], SLOW.timeout);
    const stdout = expect.stringContaining("warning: us is in maintenance: `starling maintenance off us`");
    await expect.poll(health, { ...SLOW, interval: 1_000 }).toMatchObject({ code: 0, stdout });

    await open("homes");
    for (const name of ["Resume rebalancing", "Cancel the move of orders"]) await button(name).waitFor();
    await expectAccessible();
    await open("", reader);
    await button("Resume rebalancing", reader).click();
    await shows('"reader" lacks the right to operate', reader);
    await open("");
    await shows("The move of orders to europe is paused");
    await expectAccessible();
    for (const name of ["End maintenance of us", "Resume rebalancing", "Resume the move of orders"])
      await button(name).click();
    await shows("Nothing.");
    await expect.poll(() => api("GET /v1/buckets/orders/move"), SLOW).toMatchObject({ state: "done" });
  });

  test("a backup is made on request, and each shard shows its own", async () => {
    await open("backups", reader);
    await shows('"reader" lacks the right to admin', reader);
    await expectAccessible(reader);
    await reader.close();
    await open("backups");
    await shows("No backups are made on schedule");
    const place = join(cluster.dir, HOSTILE);
    await page.getByLabel("Place").fill(place);
    await button("Back up now").click();
    await shows("no holder has backed up europe.");
    const file = join(cluster.dir, "eu.toml");
    writeFileSync(file, readFileSync(file, "utf8").replace('every = "5s"', `every = "1h"\nto = "${place}"`));
    await api("POST /v1/reload");
    await shows("every 1h");
    await button("Back up now").click();
    await shows("Backups are up to date");
    for (const name of [/^europe.0/, /^europe.1/])
      await expect.poll(() => page.getByRole("row", { name }).innerText(), SLOW).toContain(`eu stored it in ${place}`);
    await expectAccessible();
  });

  test(`${BUCKETS} buckets are paged and searched`, async () => {
    const lines = Array.from({ length: BUCKETS - 2 }, (_, i) => `{"bucket":"t${10_000 + i}","key":"k","value":1}\n`);
    const headers = { "content-type": "application/x-ndjson" };
    await (await fetch(`${url}/v1/import`, { method: "POST", headers, body: lines.join("") })).text();
    await open("buckets");
    await shows(`${BUCKETS.toLocaleString("en").replaceAll(",", "\u202f")} buckets`);
    const names = (): Promise<string[]> => page.locator('[aria-label="Buckets"] tbody th').allInnerTexts();
    expect(await names()).toHaveLength(100);
    await button("More").click();
    await expect.poll(async () => (await names())[0], SLOW).toBe("t10098");
    await page.getByLabel("Name contains").fill("order");
    await expect.poll(names, SLOW).toEqual(["orders"]);
    await expectAccessible();
  });

  /** The texts of a table's rows, with the heading first. */
  const cellsOf = async (name: string, at: Page = page): Promise<string[][]> => {
    const rows = await at.getByRole("region", { name, exact: true }).getByRole("row").all();
    const texts = await Promise.all(rows.map((row) => row.locator("th, td").allInnerTexts()));
    return texts.map((cells) => cells.map((text) => text.replaceAll(/\s+/g, " ").trim()));
  };

  async function expectNarrowWindowFits(): Promise<void> {
    await page.setViewportSize({ width: 360, height: 800 });
    expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(360);
    await expectAccessible();
    await page.setViewportSize({ width: 1_280, height: 800 });
  }

  test("a folder shows its records' fields as columns, in the order of their schema and with its defaults", async () => {
    const properties = { title: { type: "string" }, status: { default: "open" }, visits: {}, unused: {} };
    await api("PUT /v1/schemas/field?prefix=job/", { properties });
    await api("PUT /v1/schemas/field?prefix=job/other", { type: "object" });
    const update = (field: string, op: object): object => ({ op: "update", field, ops: [op] });
    const ops = [
      update("title", { op: "assign", value: "Roof" }),
      update("visits", { op: "increment", by: 2 }),
      update("urgent", { op: "enable" }),
      update("tags", { op: "add", elements: ["a", "b", "c", "d"] }),
      update("site", update("city", { op: "assign", value: "Oslo" })),
    ];
    await api("POST /v1/ops/field/job/1", { ops });
    const photo = { method: "PUT", headers: { "content-type": "image/png" }, body: "12345" };
    expect((await fetch(`${url}/v1/files/field/job/1?field=photo&name=roof.png`, photo)).ok).toBe(true);
    await api("PUT /v1/kv/field/job/2", { title: "Door", status: null });
    await api("PUT /v1/kv/field/job/3", "only a text");
    await api("PUT /v1/kv/field/job/other", { title: "Gate" });
    await open("folder/field/job%2F");
    await expect
      .poll(async () => (await cellsOf("Records of field")).map((row) => row.slice(0, -1)), SLOW)
      .toEqual([
        ["key", "value", "title", "status", "visits", "photo", "site", "tags", "urgent", "data type"],
        ["1", "", "Roof", "open (default)", "2", "roof.png 5 B", "city: Oslo", "a b c +1", "true", "map"],
        ["2", "", "Door", "null", "–", "–", "–", "–", "–", "register"],
        ["3", "only a text", "", "", "", "", "", "", "", "register"],
        ["other", "", "Gate", "–", "–", "–", "–", "–", "–", "register"],
      ]);
    await expectAccessible();
    await expectNarrowWindowFits();
  });

  test("a folder's columns are bounded, and their names and values stay text", async () => {
    const names = [HOSTILE, "__proto__", "", "\u202Eeltit", "n".repeat(1_000)];
    const odd = Object.fromEntries(names.map((name) => [name, `${name}x`]));
    await api("PUT /v1/kv/odd/a", Object.fromEntries(Array.from({ length: 500 }, (_, i) => [`rare${i}`, i])));
    for (const key of ["b", "c"]) await api(`PUT /v1/kv/odd/${key}`, odd);
    await open("data/odd");
    await shows("The table shows 20 of 505 fields.");
    const [heads = [], , cells = []] = await cellsOf("Records of odd");
    expect(heads).toHaveLength(23);
    expect(heads.slice(1, 6)).toEqual([HOSTILE, "__proto__", '""', '"\\u202eeltit"', `${"n".repeat(30)}…`]);
    expect(cells.slice(1, 6)).toEqual([`${HOSTILE}x`, "__proto__x", "x", "\u202Eeltitx", `${"n".repeat(120)}…`]);
    await expectNarrowWindowFits();
  });

  test("roles, issuers and schemas are listed, and a missing right is explained", async () => {
    const rights = ["read:staff", "create(author={sub}):staff/note/{sub}/"];
    await api("PUT /v1/roles/technician", { grants: rights.map(grantOf) });
    const provider = createServer((_, response) => response.writeHead(404).end());
    await new Promise<void>((resolve) => provider.listen(0, "127.0.0.1", resolve));
    onTestFinished(() => void provider.close());
    const issuer = `http://127.0.0.1:${(provider.address() as AddressInfo).port}`;
    await api("PUT /v1/issuers/staff", { url: issuer, audiences: [HOSTILE], roles: ["technician"] });
    const properties = { text: { type: "string", maxLength: 200 }, [HOSTILE]: { enum: ["a", "b"], default: "a" } };
    const schema = { type: "object", required: ["text"], properties };
    const { version } = await api("PUT /v1/schemas/staff?prefix=note/", schema);
    const fields = [
      ["field", "allows", "presence"],
      ["text", "string (length at most 200)", "required"],
      [HOSTILE, '"a" or "b"', 'default "a"'],
    ];
    await page.goto(`${url}/console/`);
    await page.getByRole("link", { name: "Roles & schemas" }).click();
    await expect.poll(() => cellsOf("Roles"), SLOW).toContainEqual(["technician", rights.join(" ")]);
    await expect
      .poll(() => cellsOf("Issuers"), SLOW)
      .toContainEqual(["staff", issuer, HOSTILE, "technician", expect.stringMatching(/^0 .*404/)]);
    await expect.poll(() => cellsOf("Fields of staff/note/"), SLOW).toEqual(fields);
    await shows(`Version ${version}, set by`);
    await page.getByText("All rules, as JSON Schema").last().click();
    expect(JSON.parse(await page.innerText(".source pre"))).toEqual(schema);
    await expectAccessible();
    await expectNarrowWindowFits();

    const reader = await pageOf("reader");
    onTestFinished(() => reader.close());
    await open("roles", reader);
    await shows("You may not list roles: that needs the right admin.", reader);
    await shows("You may not list issuers: that needs the right admin.", reader);
    await expect.poll(() => cellsOf("Fields of staff/note/", reader), SLOW).toEqual(fields);
    await expectAccessible(reader);
  });

  test("schemas are paged and searched", async () => {
    for (let i = 10; i < 21; i++) await api(`PUT /v1/schemas/many?prefix=${i}/`, { type: "integer" });
    const places = (): Promise<string[]> => page.locator("main h3").allInnerTexts();
    await open("roles");
    await page.getByLabel("Bucket or prefix contains").fill("many/");
    await expect.poll(places, SLOW).toEqual(Array.from({ length: 10 }, (_, i) => `many/${10 + i}/`));
    await button("More").click();
    await expect.poll(places, SLOW).toEqual(["many/20/"]);
    await shows("Each record: integer");
  });

  test("a caller who may read only some keys sees their fields, but no schemas", async () => {
    await api("PUT /v1/roles/guest", { grants: [grantOf("read:public/page/")] });
    await api("PUT /v1/kv/public/page/1", { title: "Welcome" });
    const guest = await pageOf("guest");
    onTestFinished(() => guest.close());
    await open("folder/public/page%2F", guest);
    await expect
      .poll(async () => (await cellsOf("Records of public", guest)).map((row) => row[1]), SLOW)
      .toEqual(["title", "Welcome"]);
    await open("roles", guest);
    await shows("You may not list schemas: that needs the right to read a whole bucket.", guest);
  });

  test.each([1_600, 1_250, 1_024])("the menu has one line at %i pixels", async (width) => {
    await page.setViewportSize({ width, height: 800 });
    const boxes = await Promise.all((await page.locator("nav a").all()).map((link) => link.boundingBox()));
    expect([boxes.length, new Set(boxes.map((box) => box?.y)).size]).toEqual([12, 1]);
    expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(width);
  });
});
