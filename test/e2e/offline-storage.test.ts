import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { BrowserContext, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { CHROMIUM, openProfile } from "./browser.ts";
import { FAULTS } from "./indexed-db-faults.ts";
import { bundled, serveFiles } from "./offline-browser.ts";

const OPEN = 'copyOf("ada", "notes").then((copy) => void (self.copy = copy))';
const STATE = "[copy.status, copy.why, copy.unsent.map(({ key }) => key)]";
const ATTACH = 'copy.at("photo").edit((it) => it.attach(new Blob(["x".repeat(5e6), "end"])))';
const FILE_END = 'copy.at("photo").download(copy.at("photo").now, { from: 5e6 }).then((response) => response.text())';

const shows = (page: Page, script: string) => expect.poll(() => page.evaluate(script), { timeout: 30_000 });

describe.skipIf(CHROMIUM === "")("IndexedDB (skipped without chromium)", () => {
  let profile: string;
  let browser: BrowserContext;
  let script: string;

  beforeAll(async () => {
    script = await bundled(fileURLToPath(new URL("offline-storage.child.ts", import.meta.url)));
    profile = mkdtempSync(join(tmpdir(), "starling-profile-"));
    browser = await openProfile(profile);
  });
  afterAll(async () => {
    await browser?.close();
    rmSync(profile, { recursive: true, force: true });
  });

  /** Two tabs of a new origin. */
  async function openTabs(): Promise<readonly [Page, Page]> {
    const site = await serveFiles({
      "/": '<!doctype html><script src="faults.js"></script><script type="module" src="page.js"></script>',
      "/page.js": script,
      "/faults.js": FAULTS,
    });
    const pages = [await browser.newPage(), await browser.newPage()] as const;
    onTestFinished(async () => {
      for (const page of pages) await page.close();
      site.close();
    });
    for (const page of pages) await page.goto(site.url);
    return pages;
  }

  /** Chromium closes all connections to IndexedDB, and keeps the data. */
  async function forceClose(page: Page): Promise<void> {
    await page.evaluate("void connections.at(-1).addEventListener('close', () => (self.wasClosed = true))");
    const internals = await browser.newPage();
    // A click on this page doesn't always close the connection, so it is repeated until one does.
    const isClosed = async (): Promise<unknown> => {
      if (await page.evaluate("self.wasClosed")) return true;
      await internals.goto("chrome://indexeddb-internals");
      const buttons = internals.getByText("Force close");
      await buttons.first().waitFor();
      await buttons.evaluateAll((all) => all.map((button) => (button as unknown as { click(): void }).click()));
      return false;
    };
    await expect.poll(isClosed, { timeout: 30_000, interval: 2_000 }).toBe(true);
    await internals.close();
  }

  test("it passes the test kit, and a sign-out reaches other tabs", async () => {
    const [page, other] = await openTabs();
    expect(await page.evaluate("checkStorage(() => browserStorage)")).toHaveLength(16);

    await other.evaluate(`(async () => {
      indexedDB.open("of the application");
      window.copies = [await copyOf("ada", "carts"), await copyOf("ada", "notes"), await copyOf("bob", "notes")];
      await copies[1].at("a").set(1);
    })()`);
    const states = (): Promise<unknown> => other.evaluate("copies.map((copy) => copy.status)");
    expect(await page.evaluate('removeCopies({ person: "ada" }).catch((error) => error.slug)')).toBe("unsent");
    expect(await states()).toEqual(["offline", "offline", "offline"]);
    expect(await page.evaluate('removeCopies({ person: "ada", evenIfUnsent: true })')).toHaveLength(2);
    expect(await states()).toEqual(["closed", "closed", "offline"]);
    expect(await other.evaluate("copies.slice(0, 2).map((copy) => copy.why)")).toEqual([
      "this copy was removed from the device",
      "this copy was removed from the device (unsent or refused edits: 1)",
    ]);
    const left = (await page.evaluate("browserStorage.names()")) as string[];
    expect(left.sort()).toEqual(['["starling","","bob","notes",""]', "of the application"]);
  });

  test("when the browser closes the connection, tabs keep their edits and files, and waiting writes happen once, in order", async () => {
    const [page, other] = await openTabs();
    for (const one of [page, other]) await one.evaluate(OPEN);
    await page.evaluate(ATTACH);
    await shows(other, "copy.unsent.length").toBe(1);
    await page.evaluate(
      'blockWrites(), void (self.writes = Promise.all([..."abc"].map((key) => copy.at(key).set(1))))',
    );
    await forceClose(page);
    await page.evaluate("writes");
    await other.evaluate('copy.at("d").set(1)');
    const state = ["offline", undefined, ["photo", "a", "b", "c", "d"]];
    for (const one of [page, other]) {
      await shows(one, STATE).toEqual(state);
      expect(await one.evaluate(FILE_END)).toBe("end");
    }
    await page.reload();
    await page.evaluate(OPEN);
    expect(await page.evaluate(STATE)).toEqual(state);
    await page.evaluate('removeCopies({ person: "ada", evenIfUnsent: true })');
    await shows(other, "copy.why").toMatch(/was removed/);
  });

  test("an edit with a file from a closed connection can be queued again", async () => {
    const [page] = await openTabs();
    await page.evaluate(`(async () => {
      self.device = await browserStorage.open("files");
      await device.write([["queue", undefined, { name: "old", files: { a: new Blob(["bytes"]) } }]]);
      [self.old] = await device.queued(0);
    })()`);
    await forceClose(page);
    await page.evaluate(
      'device.write([["queue", undefined, { name: "new", files: old.files }], ["queue", old.n]], old.n)',
    );
    const read = "device.queued(old.n).then(([{ files }]) => files.a.slice(0, 5).arrayBuffer())";
    expect(await page.evaluate(`${read}.then((bytes) => new TextDecoder().decode(bytes))`)).toBe("bytes");
  });

  test("a write that was committed but reported as aborted is not doubled, and a sign-out still counts it", async () => {
    const [page] = await openTabs();
    await page.evaluate(OPEN);
    await shows(page, "browserStorage.open(NAME).then((device) => device.read()).then(([{ length }]) => length)").toBe(
      1,
    );
    await page.evaluate('loseNextCommit(), copy.at("a").set(1)');
    expect(await page.evaluate("lostCommits()")).toBe(1);
    // Safari may drop a connection without an event.
    const signOut = 'dropNextConnection(), removeCopies({ person: "ada" }).catch((error) => error.problem.copies)';
    expect(await page.evaluate(signOut)).toMatchObject([{ edits: 1 }]);
  });

  test("when the site's data is cleared, the copy closes and says why, and creates no database", async () => {
    const [page] = await openTabs();
    await page.evaluate(OPEN);
    await page.evaluate('copy.at("a").set(1)');
    const session = await browser.newCDPSession(page);
    await session.send("Storage.clearDataForOrigin", { origin: new URL(page.url()).origin, storageTypes: "indexeddb" });
    const why = expect.stringMatching(/was deleted.*unsent or refused edits: 1/);
    await shows(page, STATE).toEqual(["closed", why, []]);
    const error = await page.evaluate('copy.at("b").set(1).catch(({ slug, message }) => [slug, message])');
    expect([error, await page.evaluate("browserStorage.names()")]).toEqual([["closed", why], []]);
  });

  test("a disconnected tab doesn't write into a new copy of the same name", async () => {
    const [page, other] = await openTabs();
    await page.evaluate(OPEN);
    await page.evaluate(`(async () => {
      self.device = await browserStorage.open(NAME);
      copy.close();
      connections.at(-1).close();
    })()`);
    await other.evaluate(`removeCopies({ person: "ada" }).then(() => ${OPEN})`);
    const write = 'device.write([["queue", undefined, { name: "a" }]]).catch((error) => error.message)';
    expect(await page.evaluate(write)).toMatch(/was deleted/);
  });

  // This imitates the two errors that were reported of Safari's private windows. Safari itself doesn't run here.
  test.each(["UnknownError", "DataCloneError"])("files are attached where a Blob fails with %s", async (name) => {
    const [page, other] = await openTabs();
    for (const one of [page, other]) await one.evaluate(`refuseBlobs("${name}"), ${OPEN}`);
    await page.evaluate(ATTACH);
    await shows(other, STATE).toEqual(["offline", undefined, ["photo"]]);
    expect(await other.evaluate(FILE_END)).toBe("end");
    await page.reload();
    await page.evaluate(`refuseBlobs("${name}"), ${OPEN}`);
    expect(await page.evaluate(FILE_END)).toBe("end");
    expect(await page.evaluate("checkStorage(() => browserStorage)")).toHaveLength(16);
  });

  test("a database of an earlier release opens and reconnects, and files are stored as in that release", async () => {
    const [page] = await openTabs();
    await page.evaluate(`new Promise((resolve) => {
      const opening = indexedDB.open(NAME, 1);
      opening.onupgradeneeded = () => {
        opening.result.createObjectStore("copy", { autoIncrement: true });
        opening.result.createObjectStore("queue", { keyPath: "n", autoIncrement: true });
      };
      opening.onsuccess = () => resolve(opening.result.close());
    }).then(() => ${OPEN})`);
    await page.evaluate(`connections.at(-1).close(), Blob.prototype.arrayBuffer = undefined, ${ATTACH}`);
    const stored = await page.evaluate(`new Promise((resolve) => {
      connections.at(-1).transaction("queue").objectStore("queue").getAll().onsuccess = ({ target }) =>
        resolve(Object.values(target.result[0].files).map((file) => file instanceof Blob));
    })`);
    expect(stored).toEqual([true]);
    await page.reload();
    await page.evaluate(OPEN);
    expect(await page.evaluate(FILE_END)).toBe("end");
  });
});
