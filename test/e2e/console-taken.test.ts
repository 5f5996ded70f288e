import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { describe, expect, test } from "vitest";
import { CHROMIUM, openBrowser, violationsOf } from "./browser.ts";
import { RealCluster } from "./cluster.ts";
import { browsing } from "./secured.ts";

const SLOW = { timeout: 30_000, interval: 150 };
const inRoot = (path: string): string => fileURLToPath(new URL(`../../${path}`, import.meta.url));

describe.skipIf(CHROMIUM === "")("the console in a browser (skipped without chromium)", () => {
  test("shows what the delete of a bounded counter took, and offers no undo", async () => {
    if (!existsSync(inRoot("dist/pages/console/index.html")))
      spawnSync(process.execPath, [inRoot("bin/setup.mjs")], { stdio: "inherit" });
    const [cluster, browser] = [await RealCluster.make(["eu"]), await openBrowser()];
    try {
      const { url } = await cluster.start("eu");
      const record = `${url}/v1/kv/shop/lamp`;
      const write = async (op: object): Promise<number> => {
        const body = JSON.stringify({ ops: [{ op: "update", field: "stock", ops: [op] }] });
        const headers = { "content-type": "application/json" };
        return (await fetch(`${url}/v1/ops/shop/lamp`, { method: "POST", headers, body })).status;
      };
      await expect.poll(() => write({ op: "bound", value: 10, min: 0 }), SLOW).toBe(200);
      const context = (await fetch(record)).headers.get("starling-context") ?? "";
      expect(await write({ op: "take", by: 3 })).toBe(200);
      expect((await fetch(record, { method: "DELETE", headers: { "starling-context": context } })).ok).toBe(true);
      const page = await browser.newPage((await browsing(url)) ?? {});
      await page.goto(`${url}/console/#/data/shop/lamp`);
      const row = await page.getByRole("row", { name: /taken with a delete/ }).innerText();
      expect(row).toMatch(/stock Changes of -3 in total\. The delete saw 10\.\s+No undo/);
      expect(await violationsOf(page)).toEqual([]);
    } finally {
      await browser.close();
      await cluster.stopAll();
    }
  });
});
