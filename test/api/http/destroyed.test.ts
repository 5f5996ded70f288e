import { expect, test } from "vitest";
import { makeNode, slugOf } from "./harness.ts";

test("a request that is repeated gets no value of a bucket whose key was destroyed meanwhile", async () => {
  const node = makeNode();
  const add = (): Promise<Response> =>
    node.call("POST", "/v1/ops/health/notes", {
      headers: { "content-type": "application/json", "idempotency-key": "one" },
      body: '{"ops":[{"op":"add","elements":["diabetes"]}]}',
    });
  expect(await (await add()).json()).toEqual(["diabetes"]);
  expect((await add()).headers.get("idempotent-replayed")).toBe("true");
  node.replica.owners.destroyed = new Set(["health"]);
  const refused = await add();
  expect([refused.status, await slugOf(refused)]).toEqual([410, "key-destroyed"]);
});

test("an export leaves out buckets whose key was destroyed", async () => {
  const node = makeNode();
  for (const bucket of ["health", "shop"]) await node.call("PUT", `/v1/kv/${bucket}/k`, { body: "x" });
  const exported = async (): Promise<string[]> =>
    (await (await node.call("GET", "/v1/export")).text())
      .trimEnd()
      .split("\n")
      .map((line) => JSON.parse(line).bucket);
  expect((await exported()).sort()).toEqual(["health", "shop"]);
  node.replica.owners.destroyed = new Set(["health"]);
  expect(await exported()).toEqual(["shop"]);
});
