import { existsSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { BrowserContext, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { nameDevIssuer } from "../../src/cli/demo/dev-issuer.ts";
import type { DevPlan } from "../../src/cli/demo/dev-plan.ts";
import { type ServedIssuer, serveTrialIssuer } from "../../src/cli/demo/trial-issuer.ts";
import { connect } from "../../src/client/index.ts";
import { CHROMIUM, openProfile } from "./browser.ts";
import { json, RealCluster, until } from "./cluster.ts";
import { bundled, type Served, serveFiles, type Way, wayTo } from "./offline-browser.ts";

// Copies on a device, in a real browser against three real nodes.

const TABS = Number(process.env.E2E_OFFLINE_TABS ?? 4);
const RECORDS = Number(process.env.E2E_OFFLINE_RECORDS ?? 600);
const SLOW = { timeout: 120_000, interval: 100 };
const DAY_MS = 86_400_000;
const REGIONS = ["eu", "us", "ap"];
const FAKETIME = `/usr/lib/${process.arch === "arm64" ? "aarch64" : "x86_64"}-linux-gnu/faketime/libfaketime.so.1`;
const beside = (path: string): string => fileURLToPath(new URL(path, import.meta.url));

describe.skipIf(CHROMIUM === "")("offline in a browser (skipped without chromium)", () => {
  let cluster: RealCluster;
  let browser: BrowserContext;
  let trial: ServedIssuer;
  let site: Served;
  const served: Served[] = [];

  beforeAll(async () => {
    cluster = await RealCluster.make(REGIONS, { secured: false });
    const script = await bundled(beside("offline.child.ts"));
    site = await serveFiles({
      "/": '<!doctype html><script type="module" src="page.js"></script>',
      "/page.js": script,
    });
    trial = await serveTrialIssuer(0, "offline");
    await cluster.startAll();
    browser = await openProfile(join(cluster.dir, "profile"));
    await cluster.founded();
    await nameDevIssuer({ basePort: cluster.node("eu").ports.client } as DevPlan, trial.issuer.url);
  });
  afterEach(async () => {
    for (const page of browser.pages().slice(1)) await page.close();
    for (const one of served.splice(0)) one.close();
  });
  afterAll(async () => {
    await browser?.close();
    site?.close();
    await trial?.close();
    await cluster?.stopAll();
  });

  const urlOf = (region: string): string => cluster.node(region).url;
  const at = (region: string, bucket: string) => connect({ nodes: [urlOf(region)], timeoutMs: 60_000 }).bucket(bucket);
  const ops = (region: string, path: string, ...list: object[]): Promise<Response> =>
    fetch(`${urlOf(region)}/v1/ops/${path}`, json("POST", { ops: list }));
  const way = async (region: string): Promise<Way> => {
    served.push(await wayTo(urlOf(region)));
    return served.at(-1) as Way;
  };
  const open = async (bucket: string, ways: readonly Way[], more: Record<string, string> = {}): Promise<Page> => {
    const query = new URLSearchParams([
      ...Object.entries({ bucket, ...more }),
      ...ways.map(({ url }): [string, string] => ["node", url]),
    ]);
    const page = await browser.newPage();
    await page.goto(`${site.url}/?${query}`);
    await page.evaluate("opened");
    return page;
  };
  /** Asks the page until it gives the expected answer, and ends the copy's pauses meanwhile. */
  const shows = (page: Page, script: string) => expect.poll(() => page.evaluate(`copy.retry(), ${script}`), SLOW);
  const settled = (page: Page) => shows(page, "[copy.status, copy.unsent.length]").toEqual(["live", 0]);
  const cut = async (page: Page, one: Way): Promise<void> => {
    await settled(page);
    one.cut();
    await shows(page, "copy.status").toBe("offline");
  };

  test(
    "tabs are closed while they send, and one answer in five is lost: each edit counts once, in order",
    async () => {
      const ways = [await way("eu"), await way("us")];
      let answers = 0;
      for (const one of ways) one.loses = () => ++answers % 5 === 0;
      let stored = 0;
      for (let tab = 0; tab < TABS; tab++) {
        const page = await open("kill", tab % 2 ? ways : ways.toReversed());
        await shows(page, "copy.status").toBe("live");
        const before = answers;
        await page.evaluate(`void (async () => {
        for (let n = 0; ; n++) {
          await copy.edit((at) => {
            at("all").increment();
            at("tab/${tab}").count.increment();
            at("tab/${tab}").last.set(n + 1);
            at("last").set([${tab}, n + 1]);
          });
          globalThis.stored = n + 1;
          await new Promise((resolve) => setTimeout(resolve, 10));
        }
      })()`);
        await until(
          "it sends",
          async () => answers > before + (tab % 3) && (await page.evaluate("!!globalThis.stored")),
          60_000,
        );
        stored += Number(await page.evaluate("globalThis.stored"));
        await page.close();
      }
      const page = await open("kill", ways);
      // All edits that reached the disk show, whether they were sent or not.
      const all = Number(await page.evaluate(`copy.at("all").now`));
      await settled(page);
      await cluster.converged();
      expect(all).toBeGreaterThanOrEqual(stored);
      expect(answers).toBeGreaterThanOrEqual(5);
      for (const region of REGIONS) {
        const tabs: { count: number; last: number }[] = [];
        for await (const [, value] of at(region, "kill").entries("tab/")) tabs.push(value as (typeof tabs)[0]);
        expect(tabs.map(({ count }) => count)).toEqual(tabs.map(({ last }) => last));
        expect([tabs.length, tabs.reduce((sum, { count }) => sum + count, 0)]).toEqual([TABS, all]);
        expect(await at(region, "kill").at("all").get()).toBe(all);
        expect((await at(region, "kill").at("last").read()).siblings).toEqual([[TABS - 1, expect.any(Number)]]);
        expect(await (await fetch(`${urlOf(region)}/v1/conflicts?bucket=kill`)).json()).toMatchObject({
          conflicts: [],
        });
      }
      console.log(`${TABS} tabs, ${all} edits, ${Math.floor(answers / 5)} of ${answers} answers lost`);
    },
    240_000 + TABS * 15_000,
  );

  test("two tabs without a connection show each other's edits, and the second sends them when the first is gone", async () => {
    const one = await way("eu");
    const [first, second] = [await open("tabs", [one]), await open("tabs", [one])];
    await cut(second, one);
    for (const page of [first, second, first]) await page.evaluate(`copy.at("n").edit((it) => it.increment())`);
    for (const page of [first, second]) await shows(page, `copy.at("n").now`).toBe(3);
    await first.close();
    one.heal();
    await settled(second);
    expect(await at("eu", "tabs").at("n").get()).toBe(3);
    const third = await open("tabs", [one]);
    await second.evaluate("copy.remove()");
    await shows(third, "copy.status").toBe("closed");
    expect(await third.evaluate("indexedDB.databases().then(JSON.stringify)")).not.toContain("tabs");
  });

  /** Lets two tabs begin at the same time. Returns what each one's promise came to. */
  async function race(pages: readonly Page[], scripts: readonly string[]): Promise<unknown[]> {
    const atMs = Date.now() + 200;
    const timed = (script: string): string =>
      `new Promise((go) => setTimeout(go, ${atMs} - Date.now())).then(() => ${script}).then(() => "done", (error) => error.slug)`;
    return Promise.all(pages.map((page, n) => page.evaluate(timed(scripts[n] as string))));
  }

  test("a refused edit that two tabs send again at once is queued once", async () => {
    const one = await way("eu");
    const pages = [await open("again", [one]), await open("again", [one])] as const;
    await pages[0].evaluate(`copy.at("n").edit((it) => it.increment(), { ttl: "no time" })`);
    for (const page of pages) await shows(page, "copy.refused.length").toBe(1);
    await cut(pages[0], one);
    for (const page of pages) await page.evaluate("void (self.entry = copy.refused[0])");
    expect(await race(pages, ["entry.again()", "entry.again()"])).toEqual(["done", "done"]);
    for (const page of pages) await shows(page, "[copy.unsent.length, copy.refused.length]").toEqual([1, 0]);
  });

  test("if one tab removes the copy while another one edits, one of the two is refused", async () => {
    const one = await way("eu");
    for (const laterMs of [0, 3, 10]) {
      one.heal();
      const pages = [await open(`remove${laterMs}`, [one]), await open(`remove${laterMs}`, [one])] as const;
      await cut(pages[0], one);
      const edit = `new Promise((go) => setTimeout(go, ${laterMs})).then(() => copy.at("n").set(1))`;
      expect(["done closed", "unsent done"]).toContain((await race(pages, ["copy.remove()", edit])).join(" "));
      for (const page of pages) await page.close();
    }
  });

  test("three regions, one cut off, and two devices without a connection edit the same records: all values stand", async () => {
    const keys = Array.from({ length: 20 }, (_, n) => `k${n}`);
    const write = (region: string, value: string): Promise<void> =>
      at(region, "five").edit((record) => keys.map((key) => record(key).set(value)));
    await write("eu", "seen by all");
    await cluster.converged();
    const ways = [await way("eu"), await way("ap")];
    const pages = await Promise.all(ways.map((one, n) => open("five", [one], { person: `device ${n}` })));
    for (const [n, page] of pages.entries()) {
      await cut(page, ways[n] as Way);
      await page.evaluate(`Promise.all(${JSON.stringify(keys)}.map((key) => copy.at(key).set("device ${n}")))`);
    }
    await cluster.network({
      cut: [
        ["ap", "eu"],
        ["ap", "us"],
      ],
    });
    await write("ap", "ap");
    // eu and us reach each other, so each says what it has seen.
    const before = await Promise.all(keys.map((key) => at("us", "five").at(key).read()));
    await write("eu", "eu");
    await Promise.all(before.map((read) => read.set("us")));
    for (const one of ways) one.heal();
    for (const page of pages) await settled(page);
    await cluster.network({});
    await cluster.converged();

    const values = ["ap", "device 0", "device 1", "eu", "us"];
    const reads = await Promise.all(
      REGIONS.map((region) => Promise.all(keys.map((key) => at(region, "five").at(key).read()))),
    );
    const expected = reads[0]?.map(({ value }) => [value, values]);
    for (const ofNode of reads)
      expect(ofNode.map(({ value, siblings }) => [value, siblings.toSorted()])).toEqual(expected);
    const script = `${JSON.stringify(keys)}.map((key) => copy.at(key)).map(({ now, siblings }) =>
      [now, [now, ...siblings.map(({ value }) => value)].sort()])`;
    for (const page of pages) await shows(page, script).toEqual(expected);
  });

  test("many records can be read after a reload without a connection, and an edit shows at once", async () => {
    const rows = Array.from({ length: RECORDS }, (_, n) => ({
      bucket: "many",
      key: `product/${n}`,
      type: "map" as const,
      value: {
        name: `Product ${n}`,
        price: n % 97,
        colour: "green",
        size: n % 5,
        stock: { type: "counter", value: 1 },
      },
    }));
    await connect({ nodes: [urlOf("eu")], timeoutMs: 120_000 }).import(rows);
    const one = await way("eu");
    const page = await open("many", [one]);
    await cut(page, one);
    const openedMs: number[] = [];
    for (let reload = 0; reload < (process.env.E2E_OFFLINE_RECORDS ? 7 : 1); reload++) {
      await page.reload();
      openedMs.push(Math.round(Number(await page.evaluate("opened.then(() => openedMs)"))));
    }
    const edit = `(() => {
      const product = copy.at("product/${RECORDS - 1}");
      void product.edit((it) => it.stock.increment());
      return [copy.status, product.now.stock, copy.entries().length];
    })()`;
    expect(await page.evaluate(edit)).toEqual(["offline", 2, RECORDS]);
    console.log(`${RECORDS} records can be read ${openedMs.join(", ")} ms after a reload began`);
  }, 900_000);

  test("another person on the same device has another copy, and her token sends nothing of the first", async () => {
    const one = await way("eu");
    const [ann, bob] = ["ann", "bob"].map((person) => ({ person, token: trial.issuer.token(person) }));
    const first = await open("shop", [one], ann);
    await cut(first, one);
    await first.evaluate(`copy.at("cart/ann/note").set("of ann")`);
    await first.close();
    one.heal();
    const mixed = await open("shop", [one], { person: "ann", token: bob?.token ?? "" });
    await shows(mixed, "[copy.status, copy.unsent.length]").toEqual(["sign-in", 1]);
    await mixed.close();
    const second = await open("shop", [one], bob);
    await settled(second);
    expect([await second.evaluate("copy.entries('cart/')"), one.batches]).toEqual([[], []]);
    await settled(await open("shop", [one], ann));
    expect(await at("eu", "shop").at("cart/ann/note").get()).toBe("of ann");
  });

  test("the example shop works without a network, through a restart of the browser; the last box is sold once", async () => {
    // The page itself comes through the way, so that nothing answers while that is cut.
    const one = await way("eu");
    const visit = async (): Promise<Page> => {
      const page = await browser.newPage();
      page.setDefaultTimeout(SLOW.timeout);
      await page.goto(`${one.url}/examples/offline`);
      return page;
    };
    let page = await visit();
    const text = (selector: string) => expect.poll(() => page.innerText(selector).catch(String), SLOW);
    const take = (side: number, name: string) => page.click(`#side-${side} [aria-label="One ${name} more"]`);
    const note = async (side: number, words: string): Promise<void> => {
      await page.fill(`#side-${side} input`, words);
      await page.click(`#side-${side} form button`);
    };
    await page.click("#side-0 form button");
    await text("#side-0").toMatch(/Nest box\s+€ 24.00 · 1 left/);
    await page.evaluate("navigator.serviceWorker.ready.then(() => {})");
    await page.click("#cut");
    one.cut();
    await page.reload();
    await text("#status").toBe("Offline: the shop still works.");
    for (const name of ["Seed mix", "Nest box", "Field guide"]) await take(0, name);
    await note(0, "ring twice");
    await text("#status").toBe("Offline: 4 changes wait for a connection.");
    // An edit shows before it is on the disk, and edits are written in order.
    const queue = `indexedDB.databases().then((all) => new Promise((resolve) => {
      indexedDB.open(all.find(({ name }) => /"ada","market"/.test(name)).name).onsuccess = ({ target }) => {
        target.result.transaction("queue").objectStore("queue").getAll().onsuccess = (event) => resolve(event.target.result);
      };
    })).then(JSON.stringify)`;
    await expect.poll(() => page.evaluate(queue), SLOW).toContain("ring twice");

    await browser.close();
    browser = await openProfile(join(cluster.dir, "profile"));
    page = await visit();
    await text("#side-0 .cart").toMatch(/3 things in the cart/);
    one.heal();
    await take(1, "Nest box");
    await note(1, "leave it next door");
    await text("#side-1").toMatch(/Nest box\s+€ 24.00 · none left/);
    await expect.poll(() => at("eu", "market").at("note/ada").get(), SLOW).toBe("leave it next door");
    await page.click("#cut");
    await text("#side-0 .refused").toMatch(/^Nest box: sold out while you were away/);
    await text("#side-0 .conflict").toMatch(/(?=.*ring twice)(?=.*leave it next door)/s);
    await expect.poll(() => at("us", "market").at("cart/ada").get(), SLOW).toEqual({ seed: 1, box: 1, guide: 1 });
    await page.click(".conflict >> text=next door");
    const notes = async (): Promise<unknown> => (await at("us", "market").at("note/ada").read()).siblings;
    await expect.poll(notes, SLOW).toEqual(["leave it next door"]);
    await text("#status").toBe("Connected: all changes have arrived.");
  });

  test("after restarts of its node, a device goes on without a new copy", async () => {
    await ops("eu", "restarts/n", { op: "increment" });
    const one = await way("eu");
    const page = await open("restarts", [one]);
    await cut(page, one);
    await page.evaluate(`copy.at("n").edit((it) => it.increment(10))`);
    for (let restart = 0; restart < 2; restart++) {
      await cluster.kill("eu", "SIGTERM");
      await cluster.start("eu");
      await until("eu writes", async () => (await ops("eu", "restarts/n", { op: "increment" })).ok, 30_000);
    }
    expect(one.told).toContain('"snapshot"');
    one.told = "";
    one.heal();
    await settled(page);
    await shows(page, `copy.at("n").now`).toBe(13);
    expect(one.told).not.toContain('"snapshot"');
  });

  // The last test: the clocks stay ahead.
  test.skipIf(!existsSync(FAKETIME))(
    "after a month, an edit whose response was lost counts once (skipped without libfaketime)",
    async () => {
      await ops("eu", "month/n", { op: "increment", by: 10 });
      const one = await way("eu");
      const first = await open("month", [one]);
      await settled(first);
      // The response is lost, and the feed sends nothing more.
      one.tells = false;
      one.loses = () => true;
      await first.evaluate(`copy.at("n").edit((it) => it.increment())`);
      await expect.poll(() => one.batches.length, SLOW).toBeGreaterThan(0);
      await first.close();
      await cluster.converged();
      await Promise.all(REGIONS.map((region) => cluster.kill(region, "SIGTERM")));
      // Nodes reuse their buckets of receipts every ten days, so after exactly 30 they could still find this one.
      const later = {
        LD_PRELOAD: FAKETIME,
        FAKETIME: "+33d",
        DONT_FAKE_MONOTONIC: "1",
        FAKETIME_DONT_FAKE_MONOTONIC: "1",
      };
      // Two of the three nodes are a majority.
      await Promise.all(["eu", "us"].map((region) => cluster.start(region, later)));
      await until(
        "both are ready",
        () => cluster.every(async ({ url }) => (await fetch(`${url}/health/ready`)).ok),
        20_000,
      );
      one.cut();
      const page = await open("month", [one], { laterMs: String(33 * DAY_MS) });
      expect(await page.evaluate("copy.unsent.length")).toBe(1);
      Object.assign(one, { tells: true, loses: () => false });
      one.heal();
      await settled(page);
      expect([await page.evaluate(`copy.at("n").now`), await at("eu", "month").at("n").get()]).toEqual([11, 11]);
      // The edit's receipt has expired, so only the device's mark has kept it from counting twice.
      const batch = JSON.parse(one.batches[0]?.body ?? "") as { edits: object };
      const unmarked = { ...batch, edits: { ...batch.edits, device: "another-device" } };
      const response = await fetch(`${urlOf("eu")}/v1/batch?atomic`, json("POST", unmarked));
      expect(response.status, await response.text()).toBe(200);
      expect(await at("eu", "month").at("n").get()).toBe(12);
    },
  );
});
