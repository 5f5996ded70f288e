// Uses the built site in Chromium.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { HTML, openSite } from "./browser.mjs";

const { browser, page, problems } = await openSite();
after(() => browser.close());

/** Types a question into the search box, and returns the pages of the first three results, such as `build/ttl`. */
async function search(question) {
  const [box, results] = [page.locator("#localsearch-input"), page.locator(".VPLocalSearchBox .result")];
  const answer = page.locator(".VPLocalSearchBox .results li").first();
  await box.fill("");
  await answer.waitFor({ state: "detached" });
  await box.fill(question);
  await results.first().waitFor();
  const links = await results.evaluateAll((all) => all.map((link) => link.pathname));
  return links.slice(0, 3).map((link) => link.replace(/^\/(?:docs\/)?|\.html$/g, ""));
}

// Each line has a question and its right pages. Both lists are older than the search: never adapt them to it.
for (const [file, needed] of [
  ["questions.tsv", 18],
  ["more-questions.tsv", 7],
])
  test(`search has the right page among the first three results for ${needed} questions of ${file}`, async (t) => {
    await page.goto("/", { waitUntil: "networkidle" });
    await page.getByRole("button", { name: "Search" }).click();
    const lines = readFileSync(join(import.meta.dirname, file), "utf8")
      .trim()
      .split("\n");
    let found = 0;
    for (const [question, pages] of lines.map((line) => line.split("\t"))) {
      const results = await search(question);
      if (pages.split(" ").some((right) => results.includes(right))) found++;
      else t.diagnostic(`"${question}" found ${results.join(", ")}, but not ${pages}`);
    }
    t.diagnostic(`${found} of ${lines.length}`);
    assert.ok(found >= needed, `only ${found} of ${lines.length}`);
  });

test("each Mermaid diagram is drawn", async () => {
  const names = readdirSync(HTML, { recursive: true }).filter(
    (name) => name.endsWith(".html") && readFileSync(join(HTML, name), "utf8").includes('<pre class="diagram"'),
  );
  assert.notDeepEqual(names, []);
  for (const name of names) {
    await page.goto(`/${name}`);
    await page.waitForFunction(() => document.querySelector("pre.diagram") === null);
    assert.ok((await page.locator(".diagram svg").count()) > 0, name);
  }
});

test("those pages ran without an error, and requested nothing from another host", () => {
  assert.deepEqual(problems, []);
});
