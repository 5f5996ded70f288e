import { expect, test } from "vitest";
import type { NodeClient } from "../../src/cli/framework/http-client.ts";
import type { ExportLine } from "../../src/cli/restore/export-diff.ts";
import type { RestoreOptions } from "../../src/cli/restore/options.ts";
import { type Changes, RestorePlan } from "../../src/cli/restore/plan.ts";
import { foreseenRefusals, writeChanges } from "../../src/cli/restore/writes.ts";
import { makeNode } from "../http/harness.ts";

test("a restore says why the node refused a deletion", async () => {
  const node = makeNode();
  const client = { request: node.call } as unknown as NodeClient;
  const changes = { deletions: ["k".repeat(5_000)] } as unknown as Changes;
  await expect(writeChanges(client, { bucket: "b", prefix: "" }, changes, "a test")).rejects.toThrow(
    /^a record can't be deleted: .*\bkey\b/,
  );
});

test("a restore and its dry run name the records that a schema refuses", async () => {
  const node = makeNode();
  const client = { request: node.call } as unknown as NodeClient;
  // So few lines stay in memory.
  const plan = new RestorePlan({} as RestoreOptions, "unused");
  for (const [key, value] of Object.entries({ bad: 1, good: "text" })) {
    const line = { bucket: "b", key, type: "register", value };
    const was: ExportLine = { ...line, text: JSON.stringify(line) };
    plan.add({ key, was, now: null });
  }
  expect(await foreseenRefusals(client, "b", plan)).toBeNull();
  await node.call("PUT", "/v1/schemas/b", {
    body: '{"type":"string"}',
    headers: { "content-type": "application/json" },
  });
  expect(await foreseenRefusals(client, "b", plan)).toMatch(
    /^1 of these records would be refused \(bad\).*must be string/,
  );
  expect((await node.call("GET", "/v1/kv/b/good")).status).toBe(404);
  await expect(writeChanges(client, { bucket: "b", prefix: "" }, plan, "a test")).rejects.toThrow(
    /^1 records were refused \(bad\), 1 are back/,
  );
});
