import { createHash } from "node:crypto";
import { describe, expect, test } from "vitest";
import type { Route } from "../../../src/api/http/handler/route.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { DECLARED } from "./declared-routes.ts";
import { type Json, makeNode, type Node } from "./harness.ts";

// Rules of HTTP that hold for every route, so these tests run over the route table.

const ROUTES = Object.values(DECLARED);
const SAMPLES: Readonly<Record<string, string>> = {
  bucket: "b",
  cluster: "test",
  lease: "a".repeat(32),
  node: "us-1",
  part: "0",
  to: "us-1",
  upload: "a".repeat(16),
};

function pathOf({ path, required = [] }: Route, leftOut?: string): string {
  const query = required.filter((name) => name !== leftOut).map((name) => `${name}=${SAMPLES[name]}`);
  return `${path
    .replace("{bucket}", "b")
    .replace("{key}", "k")
    .replace("{id}", path.includes("tables") ? "t" : "us-1")}?${query.join("&")}`;
}

async function outcomeOf(answering: Promise<Response>): Promise<string> {
  const response = await answering;
  if (response.headers.get("content-type") === "application/problem+json")
    return `${response.status} ${((await response.json()) as Json).type}`;
  await response.body?.cancel();
  return `${response.status}`;
}

const hashOf = (name: string, text: string): string => createHash(name).update(text).digest("base64");
const sha256 = (text: string): string => `sha-256=:${hashOf("sha256", text)}:`;

/** As the real server does it when the body has arrived with the headers. */
function sendWhole(node: Node, route: Route, body: string, more: Record<string, string>): Promise<string> {
  const [type = ""] = Object.keys(route.body ?? {});
  const headers = { "content-type": type.replace("*/*", "a/b"), ...more };
  const request = new Request(`http://localhost${pathOf(route)}`, {
    method: route.method.toUpperCase(),
    headers,
    body,
  });
  return outcomeOf(node.app.fetch(request, utf8(body)));
}

describe("headers about a body", () => {
  test.each([
    ["content-encoding", "gzip", "415 unsupported-encoding"],
    ["transfer-encoding", "gzip, chunked", "501 unsupported-transfer-encoding"],
    ["content-range", "bytes 2-3/4", "400 partial-put"],
    ["content-type", "Multipart/Form-Data; boundary=b", "415 unsupported-type"],
    ["content-type", "multipart/byteranges; boundary=b", "415 unsupported-type"],
    ["content-digest", sha256("other"), "400 digest-mismatch"],
    ["trailer", "Content-Digest", "400 bad-digest"],
  ])("each route that takes a body refuses %s: %s", async (name, value, expected) => {
    const node = makeNode();
    const taking = ROUTES.filter(({ body, method }) => body && (name !== "content-range" || method === "put"));
    expect(taking.length).toBeGreaterThan(10);
    for (const route of taking)
      expect([route.id, await sendWhole(node, route, "{}", { [name]: value })]).toEqual([route.id, expected]);
    expect(node.replica.log).toEqual([]);
  });

  test("each route that decodes text refuses a charset in which the bytes mean another text", async () => {
    const node = makeNode();
    const outcomes = new Set<string>();
    for (const route of ROUTES)
      for (const type of Object.keys(route.body ?? {}).filter((one) => one.startsWith("text/"))) {
        const send = (text: string, charset: string): Promise<string> =>
          sendWhole(node, route, text, { "content-type": `${type}; charset=${charset}` });
        outcomes.add(await send("é", "ISO-8859-1")).add(await send("a\0", '"utf-16le"'));
        expect([await send("a", "ISO-8859-1"), await send("é", "UTF-8")].join()).not.toContain("415");
      }
    expect([...outcomes]).toEqual(["415 unsupported-type"]);
  });

  test.each([
    [{ "content-digest": sha256("new") }, "204"],
    [{ "repr-digest": `unixsum=30637, sha-512=:${hashOf("sha512", "new")}:;a=1` }, "204"],
    [{ digest: `SHA-256=${hashOf("sha256", "new")}`, "content-md5": hashOf("md5", "new") }, "204"],
    [{ "content-encoding": "Identity" }, "204"],
    [{ "content-digest": sha256("new"), "repr-digest": sha256("other") }, "400 digest-mismatch"],
    [{ digest: `sha=${hashOf("sha1", "other")}` }, "400 digest-mismatch"],
    [{ "content-md5": hashOf("md5", "other") }, "400 digest-mismatch"],
    [{ "content-digest": "unixsum=30637" }, "400 bad-digest"],
    [{ "content-digest": "sha-256=::" }, "400 bad-digest"],
    [{ "content-range": "bytes 3-5/6" }, "400 partial-put"],
    [{ "content-type": "multipart/form-data; boundary=b" }, "415 unsupported-type"],
    [{ "content-type": "multipart/related; boundary=b" }, "204"],
    [{ "content-type": "application/x-www-form-urlencoded" }, "204"],
  ])("a PUT with %j gets %s on the fast path, as a stream, and through to a holder", async (more, expected) => {
    const headers = { ...more, host: "localhost" };
    for (const node of [makeNode(), makeNode(0, { shards: 1 })]) {
      const whole = { method: "PUT", target: "/v1/kv/b/fast", headers: new Headers(headers), body: utf8("new") };
      expect((await node.app.answer(whole))?.status).toBe(Number.parseInt(expected, 10));
      for (const [key, length] of Object.entries({ sized: { "content-length": "3" }, chunked: {} })) {
        const init = { headers: { ...headers, ...length }, body: "new" };
        expect(await outcomeOf(node.call("PUT", `/v1/kv/b/${key}`, init))).toBe(expected);
      }
      expect((await node.json("GET", "/v1/kv/b")).items).toHaveLength(expected === "204" ? 3 : 0);
    }
  });

  test("the refusal of a form shows the right calls, and a value that has the type of a form can be imported", async () => {
    const node = makeNode();
    const form = new FormData();
    form.set("file", new Blob(["x"]));
    const { detail }: Json = await (await node.call("PUT", "/v1/files/b/k", { body: form })).json();
    expect(detail).toMatch(/curl -X PUT --data-binary @FILE.*fetch\(url, \{ method: "PUT", body: file \}\)/);
    const contentType = "multipart/form-data; boundary=b";
    const body = JSON.stringify({ bucket: "b", key: "k", value: { $b64: "eA==", contentType } });
    await node.call("POST", "/v1/import", { headers: { "content-type": "application/x-ndjson" }, body });
    expect((await node.call("GET", "/v1/kv/b/k")).headers.get("content-type")).toBe(contentType);
  });

  test("an import with a digest writes nothing until all of it is verified", async () => {
    const node = makeNode();
    const lines = `{"bucket":"b","key":"k","value":"${"v".repeat(1_000)}"}\n`;
    const send = (body: string, digest: string): Promise<string> => {
      const headers = { "content-type": "application/x-ndjson", "content-digest": digest };
      return outcomeOf(node.call("POST", "/v1/import", { headers, body }));
    };
    expect(await send(lines, sha256("other"))).toBe("400 digest-mismatch");
    expect(await send(lines.repeat(300), sha256(lines.repeat(300)))).toBe("413 body-too-large");
    expect(node.replica.log).toEqual([]);
    expect([await send(lines, sha256(lines)), node.replica.log.length]).toEqual(["200", 1]);
  });
});

test.each(["If-Match", "If-None-Match"])("each write whose route doesn't list %s refuses it", async (name) => {
  for (const node of [makeNode(), makeNode(0, { shards: 1 })]) {
    const writes = ROUTES.filter(({ method, headers }) => method !== "get" && !headers?.includes(name));
    expect(writes.map(({ id }) => id)).toEqual(
      expect.arrayContaining(["putUploadPart", "takeSnapshot", "syncNow", "reloadSettings"]),
    );
    for (const route of writes) {
      const expected = route.headers?.includes("If-Match") ? "400 bad-etag" : "400 precondition-not-offered";
      expect([route.id, await sendWhole(node, route, "{}", { [name]: '"1"' })]).toEqual([route.id, expected]);
    }
  }
});

test("each write whose route takes no body refuses one, except for that of a single key", async () => {
  const node = makeNode();
  const writes = ROUTES.filter(({ method, body, id }) => method !== "get" && !body && id !== "deleteRecord");
  expect(writes.map(({ id }) => id)).toEqual(expect.arrayContaining(["dropBucket", "deleteKeys"]));
  for (const route of writes) {
    const request = { headers: { "content-type": "application/json" }, body: '{"dryRun":true}' };
    const response = node.call(route.method.toUpperCase(), pathOf(route), request);
    expect([route.id, await outcomeOf(response)]).toEqual([route.id, "400 unexpected-body"]);
  }
});

describe("conditions on reads", () => {
  test("each route obeys those on tags, and ignores those on dates", async () => {
    const node = makeNode();
    await node.call("PUT", "/v1/kv/b/k", { body: "x" });
    let tagged = 0;
    for (const route of ROUTES.filter(({ method }) => method === "get")) {
      const ask = (headers: Record<string, string>): Promise<Response> => node.call("GET", pathOf(route), { headers });
      const plain = await ask({ "if-unmodified-since": new Date(0).toUTCString() });
      const etag = plain.headers.get("etag");
      const usual = await outcomeOf(Promise.resolve(plain));
      expect(usual).not.toContain("412");
      const table: [Record<string, string>, string][] = [
        [{ "if-match": '"other"', "if-none-match": "*" }, "412 precondition-failed"],
        [{ "if-none-match": "*" }, "304"],
      ];
      if (etag !== null) {
        tagged += 1;
        table.push([{ "if-match": `"other", ${etag}`, "if-none-match": '"other"' }, usual]);
        table.push([{ "if-match": `W/${etag}` }, "412 precondition-failed"], [{ "if-none-match": `W/${etag}` }, "304"]);
      }
      for (const [headers, expected] of table)
        expect([route.id, headers, await outcomeOf(ask(headers))]).toEqual([
          route.id,
          headers,
          plain.ok ? expected : usual,
        ]);
    }
    expect(tagged).toBeGreaterThan(2);
  });

  test("they hold for the response of a holder", async () => {
    const node = makeNode(0, { shards: 1 });
    const etag = (await node.call("PUT", "/v1/kv/b/k", { body: "x" })).headers.get("etag") ?? "";
    const read = async (): Promise<number> =>
      (await node.call("HEAD", "/v1/kv/b/k", { headers: { "if-match": etag } })).status;
    expect(await read()).toBe(200);
    await node.call("PUT", "/v1/kv/b/k", { body: "y" });
    expect(await read()).toBe(412);
  });
});

test("no route succeeds if the name at the end of its path is empty", async () => {
  const node = makeNode();
  await node.call("PUT", "/v1/kv/b/k", { body: "x" });
  for (const { method, path } of ROUTES.filter((route) => route.path.endsWith("}"))) {
    const empty = path.replace(/\{\w+\}$/, "").replace("{bucket}", "b");
    const { status } = await node.call(method.toUpperCase(), empty);
    expect([method, empty, status >= 400 && status < 500]).toEqual([method, empty, true]);
  }
});

/** Some requests wait for other members, which this node doesn't have. */
async function whileTimePasses(node: Node, answering: Promise<string>): Promise<string> {
  let isDone = false;
  const outcome = answering.finally(() => {
    isDone = true;
  });
  for (let turns = 1; turns <= 10_000 && !isDone; turns++) {
    await Promise.resolve();
    if (turns % 500 === 0) node.advance(1_000);
  }
  return outcome;
}

test("OpenAPI calls a body or a parameter required if a request without it is refused", async () => {
  const node = makeNode();
  const { paths } = await node.json("GET", "/openapi.json");
  const wrong: string[] = [];
  // The first needs one of two parameters, which OpenAPI can't express. The second gives strangers 404, whatever they send.
  for (const route of ROUTES.filter(({ id }) => id !== "deleteKeys" && id !== "inviteNode")) {
    const { requestBody, parameters = [] } = paths[route.path]?.[route.method] ?? {};
    const ask = (leftOut?: string): Promise<string> =>
      whileTimePasses(node, outcomeOf(node.call(route.method.toUpperCase(), pathOf(route, leftOut))));
    const least = await ask();
    if (/^400 bad-(?:parameter|bucket|upload|node-id)/.test(least)) wrong.push(`${route.id} needs more: ${least}`);
    if (requestBody && requestBody.required !== least.startsWith("415")) wrong.push(`${route.id}, no body: ${least}`);
    for (const { name } of parameters.filter((one: Json) => one.in !== "path" && one.required)) {
      const without = await ask(name);
      if (without === least || !without.startsWith("4")) wrong.push(`${route.id}, no ${name}: ${without}`);
    }
  }
  expect(wrong).toEqual([]);
  expect(paths["/v1/changes"].get.parameters).toContainEqual(
    expect.objectContaining({ name: "bucket", required: true }),
  );
});
