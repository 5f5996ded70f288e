import { expect, test } from "vitest";
import type { NodeClient } from "../../src/cli/framework/http-client.ts";
import type { Changes } from "../../src/cli/restore/plan.ts";
import { writeChanges } from "../../src/cli/restore/writes.ts";
import { makeNode } from "../http/harness.ts";

test("a restore says why the node refused a deletion", async () => {
  const node = makeNode();
  const client = { request: node.call } as unknown as NodeClient;
  const changes = { deletions: ["k".repeat(5_000)] } as unknown as Changes;
  await expect(writeChanges(client, { bucket: "b", prefix: "" }, changes, "a test")).rejects.toThrow(
    /^a record can't be deleted: .*\bkey\b/,
  );
});
