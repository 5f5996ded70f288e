import { describe, expect, onTestFinished, test } from "vitest";
import { CHROMIUM, openBrowser } from "./browser.ts";
import { RealCluster } from "./cluster.ts";
import { browsing } from "./secured.ts";

describe.skipIf(CHROMIUM === "")("the console in a browser (skipped without chromium)", () => {
  test("the form for a policy keeps what the user hasn't edited, and doesn't replace a newer policy; the inbox counts by field", async () => {
    const [cluster, browser] = [await RealCluster.make(["eu"]), await openBrowser()];
    onTestFinished(() => browser.close().then(() => cluster.stopAll()));
    const { url } = await cluster.start("eu");
    const path = `${url}/v1/policies/carts`;
    const put = async (policy: object) =>
      (
        await fetch(path, {
          method: "PUT",
          headers: { "content-type": "application/json" },
          body: JSON.stringify(policy),
        })
      ).status;
    const stored = async () => ((await (await fetch(path)).json()) as { policy: object }).policy;
    await expect.poll(() => put({ show: "union", settle: true, fields: { seen: "min" }, w: "quorum" })).toBe(200);

    const page = await browser.newPage((await browsing(url)) ?? {});
    const button = (name: string) => page.getByRole("button", { name });
    await page.goto(`${url}/console/#/policies`);
    await page.getByLabel("Bucket").fill("carts");
    await page.getByRole("combobox", { name: "Show" }).selectOption("max");
    await button("Add a field").click();
    await page.getByRole("textbox", { name: "Field" }).last().fill("at");
    await button("Try it").click();
    await button("Set it").click();
    await expect.poll(stored).toEqual({ show: "max", settle: true, fields: { seen: "min", at: "max" }, w: "quorum" });

    await page.reload();
    await page.getByLabel("Bucket").fill("carts");
    await page.getByRole("combobox", { name: "Show" }).selectOption("lww");
    await button("Try it").click();
    // Another operator's change arrives between the click and the page's request.
    await page.route("**/v1/policies/carts", async (route) => {
      if (route.request().method() === "PUT") await put({ show: "union", w: "all" });
      await route.continue();
    });
    const response = page.waitForResponse((candidate) => candidate.request().method() === "PUT");
    await button("Set it").click();
    expect((await response).status()).toBe(412);
    expect(await stored()).toEqual({ show: "union", w: "all" });

    const line = { bucket: "shop", key: "ticket/1", type: "map", value: { owner: { type: "register", value: "bob" } } };
    const body = JSON.stringify({ ...line, siblings: [{ path: ["owner"], value: "zoe" }] });
    await fetch(`${url}/v1/import`, { method: "POST", headers: { "content-type": "application/x-ndjson" }, body });
    await page.goto(`${url}/console/#/conflicts`);
    await button("Count by field").click();
    expect(await page.getByLabel("By field").innerText()).toMatch(/shop\/ticket\/\s+owner\s+1/);
  });
});
