import { expect, test } from "vitest";
import { makeApi } from "../../../src/api/http/handler/api.ts";
import { makeRoutes } from "../../../src/api/http/routes.ts";
import { makeNode } from "./harness.ts";

// What stands between clients and a node keeps what nobody forbids it to keep, and holds back what looks small.

test("no cache may answer for a node: each call says so, also where there is nothing yet", async () => {
  const node = makeNode();
  await node.call("PUT", "/v1/kv/b/k", { body: "x" });
  const paths = makeRoutes(makeApi(node.app.parts))
    .filter(({ method }) => method === "get")
    .map(({ path }) => path.replace("{bucket}", "b").replace("{key}", "k").replace("{id}", "none"));
  for (const path of [...paths, "/v1/kv/b/none", "/no/such/call", "/openapi.json", "/metrics"]) {
    const { headers } = await node.call("GET", path);
    expect([path, headers.get("cache-control")]).toEqual([path, expect.stringMatching(/^no-(cache|store)$/)]);
  }
  expect((await node.call("GET", "/v1/kv/b/k")).headers.get("cache-control")).toBe("no-cache");
});

test.each([
  [{ authorization: "Basic eDp5", origin: "http://localhost" }, "no-store"],
  [{ authorization: "Basic eDp5", "sec-fetch-site": "same-origin" }, "no-store"],
  [{ authorization: "Basic eDp5" }, "no-cache"],
  [{ "sec-fetch-site": "same-origin" }, "no-cache"],
])("a browser keeps nothing that it has read with credentials: %j", async (headers, expected) => {
  for (const shards of [0, 4]) {
    const node = makeNode(0, { shards });
    await node.call("PUT", "/v1/kv/b/k", { body: "x" });
    for (const path of ["/v1/kv/b/k", "/v1/kv/b", "/v1/conflicts"]) {
      const answer = await node.call("GET", path, { headers });
      expect([answer.status, answer.headers.get("cache-control")], `${path}, ${shards} shards`).toEqual([
        200,
        expected,
      ]);
    }
  }
});

test("what one session has seen is kept nowhere", async () => {
  const node = makeNode();
  const { headers } = await node.call("PUT", "/v1/kv/b/k", { body: "x" });
  const using = { headers: { "starling-session": headers.get("starling-session") ?? "" } };
  for (const path of ["/v1/kv/b/k", "/v1/kv/b/none", "/v1/kv/b"])
    expect((await node.call("GET", path, using)).headers.get("cache-control")).toBe("no-store");
});

test("streams of events ask a proxy to pass each on as it comes", async () => {
  for (const path of ["/cluster/events", "/v1/config?watch"])
    expect((await makeNode().call("GET", path)).headers.get("x-accel-buffering")).toBe("no");
});
