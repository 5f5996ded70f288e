import { expect, test } from "vitest";
import { RecentLines } from "../../../src/runtime/logging/recent-lines.ts";
import { makeNode, slugOf } from "./harness.ts";

test("a node's debug page has its settings, health, metrics and last log lines; another node passes it on", async () => {
  const [eu, us] = [makeNode(0), makeNode(1)];
  eu.others.askNode = (id, request) => (id === "us-1" ? us : eu).app.read(request);
  const page = await eu.json("GET", "/cluster/debug/us-1");
  expect(page).toMatchObject({ node: "us-1", version: "0.1.0", settings: { "log.level": "info" }, log: [] });
  expect(JSON.parse(page.pages["/cluster/health"])).toHaveProperty("checks");
  expect(page.pages["/metrics"]).toContain('starling_build_info{node="us-1"');
  expect(await slugOf(await eu.call("GET", "/cluster/debug/none"))).toBe("not-found");
});

test("the last lines of the log are kept, up to a number and a size", () => {
  const lines = new RecentLines();
  for (let i = 0; i < 3_000; i++) lines.add(`line ${i}\n`);
  expect([lines.all().length, lines.all().at(-1)]).toEqual([1_000, "line 2999"]);
  for (let i = 0; i < 10; i++) lines.add(`${"x".repeat(200_000)}\n`);
  expect(lines.all()).toHaveLength(2);
});
