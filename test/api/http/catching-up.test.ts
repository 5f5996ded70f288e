import { expect, test } from "vitest";
import type { ReadRequest } from "../../../src/replica/api.ts";
import { type Json, makeNode, type Node, until } from "./harness.ts";
import { discardTraffic } from "./traffic/exchanges.ts";

// A node that came back with old data: what whole nodes make of it stands in test/sim/scenarios/returning.test.ts.

async function behind(): Promise<Node> {
  const node = makeNode();
  await node.call("PUT", "/v1/kv/b/k", { body: "old" });
  node.replica.catchingUp = "us-1";
  node.others.reports.set("us-1", { ready: true, checks: [], disk: "ample", behindEntries: 0, atMs: node.nowMs });
  return node;
}

/** Lets the time pass that a request waits. */
async function waited(node: Node, asked: Promise<Response>): Promise<Response> {
  let answer: Response | null = null;
  void asked.then((response) => {
    answer = response;
  });
  await until(() => node.timers > 0 || answer !== null);
  while (answer === null) {
    node.advance(100);
    for (let i = 0; i < 100; i++) await Promise.resolve();
  }
  return answer;
}

const READS = [
  "/v1/kv",
  "/v1/kv/b",
  "/v1/kv/b/k",
  "/v1/kv/b/k?view=record",
  "/v1/explain/b/k",
  "/v1/conflicts",
  "/v1/conflicts/summary",
  "/v1/conflicts/summary/fields",
  "/cluster/conflicts/AAAA",
  "/v1/documents/b/k",
  "/v1/documents/b/k?field=text",
  "/v1/documents/b/k/history",
];

test("reads are answered by a node that is ready, as the client asked them, one hop away", async () => {
  const node = await behind();
  const asked: ReadRequest[] = [];
  node.others.read = async (request) => {
    asked.push(request);
    return { status: 200, headers: { "starling-node": "us-1" }, body: "new" };
  };
  const headers = { accept: "text/plain", "if-none-match": '"x"', "starling-session": "y", "x-other": "z" };
  for (const path of READS) {
    const response = await node.call("GET", path, { headers });
    expect([path, response.status, await response.text()]).toEqual([path, 200, "new"]);
  }
  expect(asked.map(({ target }) => target)).toEqual(READS);
  const { "x-other": _, ...sent } = headers;
  expect(asked[0]?.headers).toEqual({ ...sent, "starling-forward": "no" });
  const head = await node.call("HEAD", "/v1/kv/b/k");
  expect([head.status, await head.text()]).toEqual([200, ""]);
  discardTraffic();
});

test("where none can be reached they are refused, with whom to ask; so is what depends on what is here", async () => {
  const node = await behind();
  const merge = { headers: { "content-type": "application/merge-patch+json" }, body: "{}" };
  const json = { "content-type": "application/json" };
  const batch = { headers: json, body: JSON.stringify({ items: [{ action: "get", bucket: "b", key: "k" }] }) };
  const resolve = { headers: json, body: JSON.stringify({ value: 1 }) };
  const cases: readonly (readonly [method: string, path: string, init?: RequestInit])[] = [
    ...READS.map((path) => ["GET", path] as const),
    ["GET", "/v1/export"],
    ["PUT", "/v1/kv/b/k", { headers: { "if-match": "*" }, body: "x" }],
    ["PUT", "/v1/kv/b/new", { headers: { "if-none-match": "*" }, body: "x" }],
    ["PATCH", "/v1/kv/b/k", merge],
    ["POST", "/v1/batch", batch],
    ["POST", "/v1/conflicts/AAAA/resolve", resolve],
    ["PUT", "/v1/documents/b/text", { headers: { "content-type": "text/plain" }, body: "x" }],
    ["POST", "/v1/documents/b/text/undo", { headers: json, body: JSON.stringify({ author: "ann" }) }],
  ];
  for (const [method, path, init] of cases) {
    const response = await waited(node, node.call(method, path, init));
    const { type, ready, detail }: Json = await response.json();
    const told = [response.status, type, ready, response.headers.get("retry-after")];
    expect([method, path, ...told]).toEqual([method, path, 503, "catching-up", "us-1", "1"]);
    expect(detail).toContain("http://127.0.0.1:7011");
  }
  expect((await node.call("PUT", "/v1/kv/b/k", { body: "x" })).status).toBe(204);
  expect((await node.call("GET", "/health/ready?for=read")).status).toBe(503);
});

test("who waits is answered here as soon as this node is ready", async () => {
  const node = await behind();
  const reading = node.call("GET", "/v1/kv/b/k");
  await until(() => node.timers > 0);
  node.replica.catchingUp = null;
  expect(await (await waited(node, reading)).text()).toBe("old");
});
