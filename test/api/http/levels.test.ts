import { expect, test } from "vitest";
import { type Json, makeNode, type Node, until } from "./harness.ts";

// On nodes whose peers never answer; with real ones: test/e2e/faults-processes.test.ts.

/** Sends it, and lets all its time pass. */
async function late(node: Node, method: string, path: string, body?: unknown, name?: string): Promise<Json> {
  const timers = node.timers;
  const headers: Record<string, string> = name === undefined ? {} : { "idempotency-key": name };
  const answer = node.json(method, path, body, { headers });
  await until(() => node.timers > timers);
  node.advance(3_000);
  return answer;
}

test("a write whose level isn't met in time is kept, and a repetition waits again without writing again", async () => {
  const node = makeNode();
  const ops = { ops: [{ op: "increment" }] };
  for (const _ of ["first", "again"])
    expect(await late(node, "POST", "/v1/ops/b/n?w=quorum", ops, "one")).toMatchObject({
      type: "level-not-met",
      status: 504,
      written: true,
      durable: { eu: 1, us: 0 },
      have: ["eu-1"],
      missing: ["us-1"],
    });
  expect(await node.json("GET", "/v1/kv/b/n")).toBe(1);
  const other = await node.call("POST", "/v1/ops/b/n?w=node", {
    headers: { "idempotency-key": "one", "content-type": "application/json" },
    body: JSON.stringify(ops),
  });
  expect([other.status, other.headers.get("idempotent-replayed")]).toEqual([200, "true"]);
});

test("a batch that is late says of each item what became of it", async () => {
  const node = makeNode();
  const items = [
    { action: "put", bucket: "b", key: "k", value: 2 ** 53 - 1 },
    { action: "get", bucket: "b", key: "k" },
  ];
  const answer = await late(node, "POST", "/v1/batch?w=all", { items });
  expect(answer).toMatchObject({ type: "level-not-met", status: 504, missing: ["us-1"] });
  expect(answer.results.map(({ status, value }: Json) => [status, value])).toEqual([
    [204, undefined],
    [200, 2 ** 53 - 1],
  ]);
});

test("a bucket's policy says what its writes wait for that don't say it", async () => {
  const node = makeNode();
  await node.json("PUT", "/v1/policies/orders", { show: "lww", w: "QUORUM" });
  expect((await node.json("GET", "/v1/policies/orders")).policy).toEqual({ show: "lww", w: "quorum" });
  expect(await late(node, "PUT", "/v1/kv/orders/1", "x")).toMatchObject({ type: "level-not-met" });
  expect((await node.call("PUT", "/v1/kv/orders/1?w=node", { body: "x" })).status).toBe(204);
  expect((await node.call("PUT", "/v1/kv/others/1", { body: "x" })).status).toBe(204);
  expect(await node.json("PUT", "/v1/policies/orders", { show: "lww", w: "7" })).toMatchObject({
    type: "level-impossible",
  });
});

test("a bucket's policy says what its reads wait for that don't say it, and the settings say it for all other buckets", async () => {
  const node = makeNode();
  const levels = { "consistency.write": "quorum", "consistency.read": "all" } as const;
  await node.call("PUT", "/v1/kv/orders/1", { body: "x" });
  await node.json("PUT", "/v1/policies/orders", { show: "lww", r: "LOCAL_ONE", w: "node" });
  expect((await node.json("GET", "/v1/policies/orders")).policy).toEqual({ show: "lww", r: "node", w: "node" });
  Object.assign(node.config.settings, levels); // as a reload does
  expect((await node.call("GET", "/v1/kv/orders/1")).status).toBe(200);
  expect((await node.call("PUT", "/v1/kv/orders/1", { body: "y" })).status).toBe(204);
  for (const path of ["/v1/kv/others/1", "/v1/kv/others"])
    expect(await late(node, "GET", path)).toMatchObject({
      type: "level-not-met",
      detail: expect.stringContaining("r=all"),
    });
  expect(await late(node, "PUT", "/v1/kv/others/1", "x")).toMatchObject({ type: "level-not-met", written: true });
  expect((await node.call("GET", "/v1/kv/others/1?r=node")).status).toBe(200);
  const gets = (...buckets: string[]) => ({ items: buckets.map((bucket) => ({ action: "get", bucket, key: "1" })) });
  expect(await node.json("POST", "/v1/batch", gets("orders"))).toMatchObject({ results: [{ status: 200 }] });
  expect(await late(node, "POST", "/v1/batch", gets("orders", "others"))).toMatchObject({ type: "level-not-met" });
});

test("with r=session as the default, a read without a session reads what is here", async () => {
  const node = makeNode();
  await node.json("PUT", "/v1/policies/b", { show: "lww", r: "session" });
  const session = (await node.call("PUT", "/v1/kv/b/k", { body: "x" })).headers.get("starling-session") ?? "";
  expect((await node.call("GET", "/v1/kv/b/k")).status).toBe(200);
  expect((await node.call("GET", "/v1/kv/b/k", { headers: { "starling-session": session } })).status).toBe(200);
  expect(await node.json("GET", "/v1/kv/b/k?r=session")).toMatchObject({ type: "no-session" });
});
