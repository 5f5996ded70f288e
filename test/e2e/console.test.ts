import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LEVEL_KNOWN } from "../../src/kernel/features.ts";
import { CHROMIUM, openBrowser, violationsOf } from "./browser.ts";
import { RealCluster, until } from "./cluster.ts";
import { ALL_SECURED, browsing } from "./secured.ts";
import { tries } from "./tried-clients.ts";

// An operator settles what two regions wrote at once, in a browser, at a third one.

const { works } = tries("Chromium");

const SLOW = { timeout: 30_000, interval: 150 };
const CUT = {
  cut: [
    ["eu", "us"],
    ["eu", "ap"],
    ["us", "ap"],
  ] as [string, string][],
};
/** Whatever people store is text. The last one turns the rest of its line around. */
const HOSTILE = [
  '<img src=x onerror="document.title=1">',
  "__proto__",
  "=1+1",
  "\u202Eright to left",
  "a".repeat(1_000),
];

/** Requests get no answer from a node that is killed on purpose. */
const NO_ANSWER =
  /net::ERR_(?:CONNECTION|EMPTY_RESPONSE|INCOMPLETE_CHUNKED|CONTENT_LENGTH|SOCKET)|^WebSocket connection .* failed/;

type Json = Record<string, unknown>;
const ONE_CONFLICT = /\/v1\/conflicts\/[\w-]{30,}$/;

describe.skipIf(CHROMIUM === "")("the console in a browser (skipped without chromium)", () => {
  let cluster: RealCluster;
  let browser: Browser;
  let page: Page;
  /** What the browser complained of: scripts that fail, and what the page's policy refused. */
  const complaints: string[] = [];
  /** A node that has just started answers 503 until it has caught up. */
  let isRestarting = false;

  beforeAll(async () => {
    const root = fileURLToPath(new URL("../..", import.meta.url));
    if (!existsSync(join(root, "dist/pages/console/index.html")))
      spawnSync(process.execPath, [join(root, "bin/setup.mjs")], { stdio: "inherit" });
    cluster = await RealCluster.make(["eu", "us", "ap"]);
    await cluster.startAll();
    browser = await openBrowser();
    const { url } = cluster.node("eu");
    page = await browser.newPage((await browsing(url)) ?? {});
    page.setDefaultTimeout(SLOW.timeout);
    page.on("pageerror", (error) => complaints.push(String(error)));
    page.on("console", (message) => {
      if (message.type() !== "error" || NO_ANSWER.test(message.text())) return;
      if (isRestarting && message.text().includes("status of 503")) return;
      // The page of a conflict polls it, and a poll that is under way can come after the conflict was settled.
      if (message.text().includes("status of 404") && ONE_CONFLICT.test(message.location().url)) return;
      complaints.push(`${expect.getState().currentTestName}: ${message.text()} (${message.location().url})`);
    });
  });
  afterAll(async () => {
    await browser?.close();
    await cluster?.stopAll();
  });

  const open = (node: string, place = ""): Promise<unknown> => page.goto(`${cluster.node(node).url}/console/${place}`);
  const put = async (node: string, key: string, value: unknown): Promise<void> => {
    const path = `/v1/kv/shop/${encodeURIComponent(key)}`;
    const headers = { "content-type": "application/json" };
    const { status } = await fetch(cluster.node(node).url + path, {
      method: "PUT",
      headers,
      body: JSON.stringify(value),
    });
    expect(status).toBe(204);
  };
  const shown = async (node: string, key: string): Promise<unknown> =>
    (await fetch(`${cluster.node(node).url}/v1/kv/shop/${encodeURIComponent(key)}`)).json();
  const main = (): Promise<string> => page.innerText("main");
  const newer = (before: Json, change: Json): Json => ({ ...before, ...change });

  /** Each region writes its value while none knows of the others. */
  async function apart(key: string, before: Json, changes: Readonly<Record<string, Json>>): Promise<void> {
    await put("eu", key, before);
    await cluster.converged();
    await cluster.network(CUT);
    for (const [node, change] of Object.entries(changes)) await put(node, key, newer(before, change));
  }

  test("a conflict shows without a reload, and is settled field by field with the keyboard", async () => {
    const before = { name: "Teapot", price: 30, stock: 12 };
    await open("ap", "#/conflicts");
    await expect.poll(main, SLOW).toContain("Nothing to settle");
    await apart("teapot", before, { eu: { price: 32 }, us: { price: 35, stock: 7 } });
    await cluster.network({ cut: [] });
    const record = page.getByRole("link", { name: "shop/teapot" });
    await record.focus();
    await page.keyboard.press("Enter");
    // One side alone changed the stock: it is picked already.
    const price = page.getByRole("row", { name: /^price/ });
    await price.getByRole("radio", { checked: true }).focus();
    await page.keyboard.press("ArrowRight");
    await page.getByLabel("Reason").focus();
    await page.keyboard.type("asked the shop");
    const willBe = JSON.parse(await page.innerText(".decision pre")) as Json;
    expect([32, 35]).toContain(willBe.price);
    expect(willBe).toEqual({ ...before, price: willBe.price, stock: 7 });
    await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");
    await expect.poll(main, SLOW).toContain("Every reader would then see");
    await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");
    await expect.poll(main, SLOW).toContain("is settled");
    for (const { name } of cluster.nodes) await expect.poll(() => shown(name, "teapot"), SLOW).toEqual(willBe);
    works("settles conflicts in the console with the keyboard alone");
  });

  test("a value that arrives while the page is open is told, and the picks stay", async () => {
    await apart("cup", { size: 1, colour: "white" }, { eu: { size: 2 }, us: { size: 3 } });
    await cluster.network({ cut: CUT.cut.slice(1) });
    await open("us", "#/conflicts");
    await page.getByRole("link", { name: "shop/cup" }).click();
    await page.getByRole("row", { name: /^size/ }).getByRole("radio", { name: "2, from eu" }).check();
    await put("ap", "cup", { size: 4, colour: "white" });
    await cluster.network({ cut: [] });
    await expect.poll(main, SLOW).toContain("ap wrote another value while this page was open");
    const size = page.getByRole("row", { name: /^size/ });
    expect(await size.getByRole("radio").count()).toBe(3);
    expect(await size.getByRole("radio", { name: "2, from eu" }).isChecked()).toBe(true);
    await page.getByRole("button", { name: "Settle" }).click();
    await expect.poll(main, SLOW).toContain("is settled");
    for (const { name } of cluster.nodes)
      await expect.poll(() => shown(name, "cup"), SLOW).toEqual({ size: 2, colour: "white" });
    // Its id changed with the third value: what was settled is undone by the id that it had then.
    await page.getByRole("button", { name: "Undo" }).click();
    await page.getByRole("link", { name: "It is in conflict again" }).click();
    await expect.poll(() => size.getByRole("radio").count(), SLOW).toBe(3);
    await page.getByRole("button", { name: "Settle" }).click();
    await expect.poll(main, SLOW).toContain("is settled");
  });

  test("what was settled in bulk is undone at another node, and a record is changed in its folder", async () => {
    await apart("sets/tea", { pots: 1 }, { eu: { pots: 2 }, us: { pots: 3 } });
    await cluster.network({ cut: [] });
    await cluster.converged();
    await open("eu", "#/conflicts");
    await page.getByRole("link", { name: "shop/sets/tea" }).waitFor();
    await page.getByLabel("Keep").selectOption("what eu wrote");
    await page.getByRole("button", { name: "Preview" }).click();
    await page.getByRole("button", { name: "Settle 1" }).click();
    await expect.poll(main, SLOW).toContain("1 is settled");
    await cluster.converged();
    await open("ap", "#/data/shop");
    await page.getByRole("link", { name: "sets/" }).click();
    await page.getByRole("link", { name: "tea", exact: true }).click();
    await page.getByRole("button", { name: "Undo" }).click();
    await page.getByRole("link", { name: "It is in conflict again" }).waitFor();
    await page.getByRole("button", { name: "Change it" }).click();
    await page.getByLabel("New value").fill('{"pots":4');
    await page.getByRole("button", { name: "Write" }).click();
    await expect.poll(() => page.getByRole("alert").innerText(), SLOW).toContain("This is not valid JSON");
    await page.getByLabel("New value").fill('{"pots":4}');
    await page.getByRole("button", { name: "Write" }).click();
    for (const { name } of cluster.nodes) await expect.poll(() => shown(name, "sets/tea"), SLOW).toEqual({ pots: 4 });
    // The edit has replaced the value that the page showed. The other side's value is still in the conflict.
    const siblings = await (await fetch(`${cluster.node("ap").url}/v1/kv/shop/sets/tea?siblings`)).json();
    expect(siblings).toMatchObject({ siblings: { length: 2 } });
    await put("ap", "sets/tea", { pots: 4 });
    works("changes records in the console");
  });

  test("records that fail their schema show below the conflicts, until they are mended", async () => {
    const schema = `${cluster.node("eu").url}/v1/schemas/shop?prefix=lamp`;
    await put("eu", "lamp", { price: "low" });
    const body = JSON.stringify({ properties: { price: { type: "number" } } });
    await fetch(schema, { method: "PUT", headers: { "content-type": "application/json" }, body });
    await page.goto("about:blank");
    await open("eu", "#/conflicts");
    const row = page.getByRole("row", { name: /shop\/lamp/ });
    expect(await row.innerText()).toContain("field price must be number");
    await put("eu", "lamp", { price: 9 });
    await page.getByRole("button", { name: "Check again" }).click();
    await expect.poll(main, SLOW).toContain("Checked 1 record against its schema: none is invalid.");
    await fetch(schema, { method: "DELETE" });
  });

  test("the list of nodes shows each node's version and highest feature level", async () => {
    await open("us", "#/nodes");
    const name = new RegExp(String.raw`^\d+\.\d+\.\d+\S* supports level ${LEVEL_KNOWN}$`);
    await expect.poll(() => page.getByRole("cell", { name }).count(), SLOW).toBe(cluster.nodes.length);
  });

  test("each node shows the last hour of all nodes", async () => {
    await open("us", "#/nodes");
    const curve = (name: string): Promise<number> => page.getByRole("img", { name }).count();
    for (const { name } of cluster.nodes) await expect.poll(() => curve(`writes a second, ${name}: `), SLOW).toBe(1);
    // The others report it every few seconds.
    await expect.poll(() => page.getByRole("img", { name: /^free on disk, eu: .*iB now/ }).count(), SLOW).toBe(1);
  });

  // Such a page asks other nodes, which in a secured cluster don't answer pages of another origin.
  test.skipIf(ALL_SECURED)(
    "in dev mode links are cut and joined from the console (skipped where nodes are secured)",
    async () => {
      await open("eu", "#/nodes");
      await page.getByRole("button", { name: "Cut eu – us" }).click();
      const rules = async (node: string): Promise<unknown> =>
        ((await (await fetch(`${cluster.node(node).url}/v1/dev/network`)).json()) as Json).cut;
      for (const { name } of cluster.nodes) await expect.poll(() => rules(name), SLOW).toEqual([["eu", "us"]]);
      await page.getByRole("button", { name: "Join eu – us" }).click();
      for (const { name } of cluster.nodes) await expect.poll(() => rules(name), SLOW).toEqual([]);
    },
  );

  test("a region that is cut off is never green, and a stopped node is noticed", async () => {
    await open("eu");
    const region = page.getByRole("region", { name: "Regions" }).getByRole("row", { name: /^ap/ });
    await expect.poll(() => region.innerText(), SLOW).toContain("same");
    await cluster.network(CUT);
    await expect.poll(() => region.innerText(), SLOW).toContain("not known");
    expect(await region.locator(".good").count()).toBe(0);
    await cluster.network({ cut: [] });
    await expect.poll(() => region.innerText(), SLOW).toContain("same");
    await cluster.kill("eu");
    await expect.poll(() => page.innerText("body"), SLOW).toContain("This node hasn't responded since");
    expect(await main()).toContain("Regions");
    expect(await violationsOf(page), "stale data stays readable").toEqual([]);
    isRestarting = true;
    await cluster.start("eu");
    await expect.poll(() => page.innerText("body"), SLOW).not.toContain("hasn't responded");
    await until("eu is ready", async () => (await fetch(`${cluster.node("eu").url}/health/ready`)).ok, SLOW.timeout);
    await page.goto("about:blank");
    isRestarting = false;
    works("the console shows which regions are cut off and which nodes stopped");
  });

  test("what people store is text on every screen, and nobody is kept out", async () => {
    await cluster.network(CUT);
    for (const [i, text] of HOSTILE.entries())
      for (const node of ["eu", "us"]) await put(node, text, { [text]: `${text}${node}`, i });
    await put("eu", "big", { text: "x".repeat(1_000_000) });
    await cluster.network({ cut: [] });
    // As many values side by side as a record takes: each of a writer who had seen nothing.
    const at = `${cluster.node("eu").url}/v1/kv/shop/many`;
    const context = (await fetch(at)).headers.get("starling-context") ?? "";
    for (let i = 0; i < 64; i++)
      await fetch(at, { method: "PUT", headers: { "starling-context": context }, body: `value ${i}` });
    await cluster.converged();
    const { conflicts } = (await (await fetch(`${cluster.node("eu").url}/v1/conflicts`)).json()) as {
      conflicts: { id: string; key: string }[];
    };
    expect(conflicts.map(({ key }) => key).sort()).toEqual([...HOSTILE, "many"].sort());
    const places = [
      "",
      "#/nodes",
      "#/homes",
      "#/buckets",
      "#/buckets/shop",
      "#/backups",
      "#/conflicts",
      "#/policies",
      "#/data",
      "#/data/shop",
      "#/data/shop/big",
      "#/query",
      "#/roles",
      "#/services",
      "#/services/web",
      "#/activity",
    ];
    const ofEach = conflicts.flatMap(({ id, key }) => [`#/conflicts/${id}`, `#/data/shop/${encodeURIComponent(key)}`]);
    for (const place of [...places, ...ofEach]) {
      await open("eu", place);
      await expect.poll(() => page.locator("main h1").count(), SLOW).toBe(1);
      await page.waitForLoadState("networkidle").catch(() => {});
      expect(await page.locator("main img").count()).toBe(0);
      expect(await violationsOf(page), place).toEqual([]);
    }
  });

  test("a node that asks who looks lets in who has a token, until they log out", async () => {
    const guarded = await RealCluster.make(["eu"], '[security]\nclients = "tokens"');
    const visitor = await browser.newPage({ ignoreHTTPSErrors: true });
    visitor.setDefaultTimeout(SLOW.timeout);
    try {
      const { url, dataDir } = await guarded.start("eu");
      await visitor.goto(`${url}/console/`);
      await visitor.getByLabel("Token").fill("disk.nobody-has-this-one");
      // Asked again: right after its start a node doesn't know yet who may ask.
      const refusal = async (): Promise<string> => {
        await visitor.getByRole("button", { name: "Log in" }).click();
        return visitor.getByRole("alert").innerText();
      };
      await expect.poll(refusal, SLOW).toContain("unknown here");
      await visitor.getByLabel("Token").fill(readFileSync(join(dataDir, "admin-token"), "utf8").trim());
      await visitor.getByRole("button", { name: "Log in" }).click();
      await expect.poll(() => visitor.innerText("main"), SLOW).toContain("Regions");
      expect(await visitor.evaluate("document.cookie")).toBe("");
      await visitor.getByRole("button", { name: "Log out (disk)" }).click();
      await visitor.getByLabel("Token").waitFor();
      works("logs in to the console with a token");
    } finally {
      await visitor.close();
      await guarded.stopAll();
    }
  });

  test("the browser had nothing to complain of", () => {
    expect(complaints, complaints.join("\n")).toEqual([]);
  });
});
