import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Browser, Locator, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { CHROMIUM, openBrowser } from "./browser.ts";
import { MAIN } from "./cluster.ts";
import { type DevCluster, freeBase, startDev } from "./dev-cluster.ts";

// People touch the pages that `npm start` serves: on both sides of a cut, and after it.

const PHOTO = fileURLToPath(new URL("../../docs/images/shop-cut.png", import.meta.url));
const SLOW = { timeout: 60_000, interval: 150 };

describe.skipIf(CHROMIUM === "")("in a browser (skipped without chromium)", () => {
  const folder = mkdtempSync(join(tmpdir(), "starling-examples-"));
  let cluster: DevCluster | undefined;
  let browser: Browser | undefined;
  let page: Page;
  /** What the browser complained of: scripts that fail, and what the page's policy refused. */
  const complaints: string[] = [];

  beforeAll(async () => {
    const root = fileURLToPath(new URL("../..", import.meta.url));
    if (!existsSync(join(root, "dist/pages/examples/index.html")))
      spawnSync(process.execPath, [join(root, "bin/setup.mjs")], { stdio: "inherit" });
    const ports = String(await freeBase());
    cluster = await startDev(process.execPath, [MAIN, "dev", "--data", join(folder, "data"), "--ports", ports]);
    browser = await openBrowser();
    page = await browser.newPage();
    page.setDefaultTimeout(SLOW.timeout);
    page.on("pageerror", (error) => complaints.push(String(error)));
    page.on("console", (message) => {
      if (message.type() === "error") complaints.push(`${message.text()} (${message.location().url})`);
    });
  });
  afterAll(async () => {
    await browser?.close();
    cluster?.child.kill("SIGTERM");
    await cluster?.ended;
    rmSync(folder, { recursive: true, force: true });
  });

  const open = (path: string): Promise<unknown> => page.goto(`${cluster?.urls[0]}${path}`);
  const hasLoadedZod = (): Promise<boolean> => page.evaluate(() => "__zod_globalRegistry" in globalThis);
  const status = (): Promise<string | null> => page.textContent("#status");
  const cut = async (): Promise<void> => {
    await page.click("#cut");
    await expect.poll(status, SLOW).toMatch(/cut off/i);
  };
  const heal = async (): Promise<void> => {
    await page.click("#cut");
    await expect.poll(status, SLOW).toMatch(/^Healed: both sides have everything/);
  };

  test("a text that was written on both sides of a cut is the same on both when it heals, and has all of it", async () => {
    // Other people's cursors stand between the letters.
    const textOf = async (side: number): Promise<string> => {
      const lines = await page.locator(`#side-${side} .cm-line`).allTextContents();
      const names = await page.locator(`#side-${side} .cm-ySelectionCaret`).allTextContents();
      return names.reduce((text, name) => text.replace(name, ""), lines.join("\n"));
    };
    const write = async (side: number, text: string): Promise<void> => {
      await page.click(`#side-${side} .cm-content`);
      await page.keyboard.press("Control+End");
      await page.keyboard.type(text);
    };
    await open("/examples/");
    expect(await hasLoadedZod()).toBe(false);
    await expect.poll(() => textOf(1), SLOW).toContain("A day by the sea");
    await write(0, "tea for two\n");
    await expect.poll(() => textOf(1), SLOW).toContain("tea for two");
    await expect
      .poll(() => page.locator("#side-1 .cm-ySelectionInfo").allTextContents(), SLOW)
      .toEqual([expect.stringMatching(/ in eu$/)]);
    await cut();
    await write(0, "boats at noon\n");
    await write(1, "the lighthouse\n");
    await expect
      .poll(() => page.locator(".news").allTextContents(), SLOW)
      .toEqual(["14 characters only here", "15 characters only here"]);
    expect(await textOf(0)).not.toContain("lighthouse");
    expect(await textOf(1)).not.toContain("boats");
    await heal();
    expect(await textOf(0)).toBe(await textOf(1));
    expect(await textOf(0)).toMatch(/boats at noon\n/);
    expect(await textOf(0)).toMatch(/the lighthouse\n/);
  });

  test("a cart that was filled on both sides of a cut has everything when it heals, and the stock knows", async () => {
    const side = (at: number, name: string): Promise<string> =>
      page.locator(`#side-${at} li`, { hasText: name }).innerText();
    const take = (at: number, name: string): Promise<void> => page.click(`#side-${at} [aria-label="One ${name} more"]`);
    await open("/examples/shop");
    expect(await hasLoadedZod()).toBe(true);
    await take(0, "Nest box");
    await expect.poll(() => side(1, "Nest box"), SLOW).toMatch(/4 left\s+−\s+1\s+\+/);
    await cut();
    await take(0, "Nest box");
    await take(1, "Nest box");
    await take(1, "Field guide");
    await expect.poll(() => side(0, "Nest box"), SLOW).toMatch(/3 left\s+−\s+2/);
    await expect.poll(() => side(1, "Field guide"), SLOW).toMatch(/6 left\s+−\s+1/);
    expect(await side(0, "Field guide")).toMatch(/7 left\s+−\s+0/);
    await heal();
    for (const at of [0, 1]) {
      expect(await side(at, "Nest box")).toMatch(/2 left\s+−\s+3/);
      expect(await page.innerText(`#side-${at} .cart`)).toMatch(/4 things in the cart\s+€ 90\.00/);
    }
  });

  test("a person invites another, attaches a photo offline, settles a conflict that names both, and removes him", async () => {
    const [ada, bob] = [page.locator("#side-0"), page.locator("#side-1")];
    const enter = async (side: Locator, label: string, text: string): Promise<void> => {
      await side.getByLabel(label).fill(text);
      await side.getByLabel(label).press("Enter");
    };
    await open("/examples/teams");
    await enter(ada, "Your name", "ada");
    await enter(bob, "Your name", "bob");
    await ada.getByText("Found a team").click();
    // A batch that founds a team and also writes in it gets a 403 and is split, which the browser would report.
    await ada.getByText("The team of ada").waitFor();
    await ada.getByText("ada is connected", { exact: true }).waitFor();
    await enter(ada, "A bird that you saw", "blackbird");
    await enter(ada, "Name of a new member", "bob");
    await bob.getByText("Seen by ada").waitFor();

    await page.click("#cut");
    await ada.getByText("ada is offline").waitFor();
    await ada.locator("[type=file]").setInputFiles(PHOTO);
    await ada.locator(".photo img").waitFor();
    await enter(ada, "Species", "starling");
    await enter(bob, "Species", "thrush");
    await ada.getByText("2 changes wait").waitFor();
    await page.click("#cut");
    const widthOfPhoto = (): Promise<number> =>
      bob.locator(".photo img").evaluate((image) => Number(Reflect.get(image, "naturalWidth")));
    await expect.poll(widthOfPhoto, SLOW).toBe(readFileSync(PHOTO).readUInt32BE(16));
    for (const side of [ada, bob])
      await expect
        .poll(async () => (await side.locator(".conflict button").allTextContents()).sort(), SLOW)
        .toEqual([
          expect.stringMatching(/^starling, says ada at \d/),
          expect.stringMatching(/^thrush, says bob at \d/),
        ]);
    if (process.env.E2E_SCREENSHOT) await page.screenshot({ path: process.env.E2E_SCREENSHOT, fullPage: true });
    await bob.getByText("starling, says ada").click();
    await expect.poll(() => page.locator(".conflict").count(), SLOW).toBe(0);
    expect(await ada.getByLabel("Species").inputValue()).toBe("starling");

    // The browser reports each refusal that follows.
    expect(complaints).toEqual([]);
    await bob.getByText("Delete").click();
    await expect.poll(() => bob.locator(".refused").innerText(), SLOW).toContain("author");
    await ada.getByText("Remove bob").click();
    await bob.getByText("Nobody has invited you yet").waitFor();
    expect(complaints.splice(0).filter((text) => !text.includes("status of 422"))).toEqual([]);
  });

  test("the browser had nothing to complain of", () => {
    expect(complaints).toEqual([]);
  });
});
