import { expect, test } from "vitest";
import { valueSchema } from "../../../src/api/http/handler/op-schemas.ts";
import { batchSchema } from "../../../src/api/http/handler/schemas.ts";
import { withRequiredMembers } from "../../../src/api/http/required-members.ts";
import { SimCluster } from "../../sim/cluster.ts";
import { makeNode } from "./harness.ts";
import { type Exchange, type Message, traffic } from "./traffic/exchanges.ts";
import { publishedChecker } from "./traffic/published.ts";

// Tests the check of all other tests' traffic against /openapi.json (traffic/each-file.setup.ts).

const json = (value: unknown, type = "application/json"): Message => ({ type, body: JSON.stringify(value) });
const problem = (type: string): Message =>
  json({ type, title: "", status: 404, detail: "" }, "application/problem+json");
const EMPTY = { type: "", body: "" };
const OPS = { ops: [{ op: "increment" }] };
const GOOD: Exchange = { method: "POST", target: "/v1/ops/b/k/1", request: json(OPS), status: 200, response: json(1) };
const LISTING = { method: "GET", target: "/v1/kv/b", request: EMPTY, status: 304, response: EMPTY };
const PUT = { method: "PUT", status: 412, response: problem("version-mismatch") };

async function mismatchesOf(changes: Partial<Exchange>): Promise<string> {
  return (await publishedChecker()).check({ ...GOOD, ...changes }).mismatches.join();
}

test.each<[string, Partial<Exchange>]>([
  ["no such operation", { target: "/v1/nothing" }],
  ["status is not declared", { status: 201 }],
  ["response has a body", { status: 204 }],
  ['response\'s content type "text/html"', { status: 500, response: { type: "text/html" } }],
  ["response/type must be equal to one of the allowed values", { status: 404, response: problem("unheard-of") }],
  ["response must have required property", { ...LISTING, status: 200, response: json({}) }],
  ["response's body is not JSON", { ...LISTING, status: 200, response: { type: "application/json", body: "{" } }],
  ["?colour is not declared", { target: "/v1/ops/b/k?colour=red" }],
  ["?timeoutMs doesn't fit", { target: "/v1/ops/b/k?timeoutMs=soon" }],
  ["?w doesn't fit", { target: "/v1/ops/b/k?w=1&w=2" }],
  ["?bucket is missing", { ...LISTING, target: "/v1/changes", status: 200, response: { type: "text/event-stream" } }],
  ['request\'s content type "text/plain"', { request: { type: "text/plain" } }],
  ["request/ops/0", { request: json({ ops: [{ op: "square" }] }) }],
  ["request has a body", { target: "/cluster/sync" }],
])("the checker reports: %s", async (message, changes) => {
  expect(await mismatchesOf(changes)).toContain(message);
});

test("the checker accepts a good exchange, and a bad request that was refused", async () => {
  for (const changes of [{}, LISTING, { ...PUT, target: "/v1/limits/ci?colour" }])
    expect(await mismatchesOf(changes)).toBe("");
});

test("the harness and a simulated cluster record each exchange with its bodies", async () => {
  const [path, headers, body] = [GOOD.target, { "content-type": "application/json" }, JSON.stringify(OPS)];
  const request = { method: "POST", headers, body };
  await makeNode().call("POST", path, request);
  await makeNode().app.answer({
    ...request,
    target: path,
    headers: new Headers({ ...headers, host: "localhost" }),
    body: Buffer.from(body),
  });
  const c = new SimCluster({ seed: 1, nodes: [{ name: "eu", region: "eu" }] });
  await c.kernel.run(async () => {
    await c.startAll();
    await c.request("eu", { ...request, path });
  });
  expect(traffic.exchanges).toMatchObject([GOOD, GOOD, GOOD]);
});

test("the document requires the members that the node requires, and no others", async () => {
  const { paths, components } = await makeNode().json("GET", "/openapi.json");
  const { $ref } = paths["/v1/issuers/{id}"].put.requestBody.content["application/json"].schema;
  const schema = components.schemas[$ref.split("/").at(-1)];
  expect(schema.properties).toHaveProperty("rolesClaim");
  expect(schema.required).not.toContain("rolesClaim");
  expect(components.schemas.PutBatchItem.required).toContain("value");
});

test("making the document leaves the schemas as they were", () => {
  const acceptsUndefined = (): boolean => valueSchema.safeParse(undefined).success;
  expect([withRequiredMembers([batchSchema], acceptsUndefined), acceptsUndefined()]).toEqual([false, true]);
});

test("no pattern of the document ends with the flags of a regular expression", async () => {
  const text = await (await makeNode().call("GET", "/openapi.json")).text();
  expect(text.match(/"pattern":"[^"]*[^\\]\/[a-z]+"/g)).toBeNull();
});

test("the deletions of the configuration's entries match the document", async () => {
  const node = makeNode();
  for (const [path, body] of Object.entries({
    "/v1/roles/till": { grants: [{ verb: "write", bucketPrefix: "shop" }] },
    "/v1/limits/ci": { reads: 100 },
    "/v1/issuers/shop": { url: "https://a.test", audiences: ["a"], roles: ["reader"] },
    "/v1/schemas/b": { type: "object" },
  })) {
    await node.json("PUT", path, body);
    expect([path, (await node.call("DELETE", path)).ok]).toEqual([path, true]);
  }
});
