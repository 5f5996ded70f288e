import { describe, expect, test } from "vitest";
import { TEXT_BYTES_MAX, TEXT_VERSIONS_MAX } from "../../../src/core/metadata/texts.ts";
import { type Json, makeNode, type Node, slugOf, until } from "./harness.ts";

const ACCESS = "/v1/config/texts/access";

function put(node: Node, body: string, headers: Record<string, string> = {}, path = ACCESS): Promise<Response> {
  return node.call("PUT", path, { body, headers: { "content-type": "application/yaml", ...headers } });
}

describe("a text of an application", () => {
  test("comes back as it was sent, with its format; versions guard it, and its history says who and why", async () => {
    const node = makeNode();
    const text = "# Who may enter\nadmins: [ada]   \n\n";
    const first = await put(node, text, { "if-match": '"0"', "starling-reason": "the new shop" });
    expect([first.status, await first.json()]).toEqual([200, { name: "access", version: 2, format: "yaml" }]);
    const read = await node.call("GET", ACCESS);
    expect([read.headers.get("content-type"), read.headers.get("etag")]).toEqual(["application/yaml", '"2"']);
    expect(await read.text()).toBe(text);
    expect((await node.call("GET", ACCESS, { headers: { "if-none-match": '"2"' } })).status).toBe(304);
    expect(await slugOf(await put(node, "{}", { "if-match": '"0"' }))).toBe("version-mismatch");
    await put(node, "{}", { "if-match": '"2"', "content-type": "application/json" });
    expect(await node.json("GET", `${ACCESS}/history`)).toEqual({
      name: "access",
      history: [
        expect.objectContaining({ version: 4, format: "json", bytes: 2, by: "anonymous", reason: null }),
        expect.objectContaining({ version: 2, format: "yaml", bytes: text.length, reason: "the new shop" }),
      ],
    });
    expect(await (await node.call("GET", `${ACCESS}?version=2`)).text()).toBe(text);
    // The configuration names the text, and leaves out what it says.
    expect((await node.json("GET", "/v1/config")).config.texts.access).toMatchObject({ version: 4, format: "json" });
  });

  test("can be deleted and set again; the last 16 versions stay", async () => {
    const node = makeNode();
    for (let i = 0; i < TEXT_VERSIONS_MAX; i++) await put(node, `a: ${i}`);
    expect((await node.call("DELETE", ACCESS)).status).toBe(204);
    for (const [method, path] of [["GET", ACCESS] as const, ["DELETE", ACCESS] as const])
      expect(await slugOf(await node.call(method, path))).toBe("no-such-text");
    expect((await node.json("GET", "/v1/config/texts")).texts).toEqual([]);
    const { history } = await node.json("GET", `${ACCESS}/history`);
    expect(history.map(({ version }: Json) => version)).toEqual(Array.from({ length: 16 }, (_, i) => 18 - i));
    expect((await put(node, "b: 1", { "if-match": '"0"' })).status).toBe(200);
  });

  test.each([
    ["YAML", "application/yaml", "a: 1\nb: [1, 2\nc: 3\n", { line: 3, column: 1 }],
    ["YAML with a key twice", "text/yaml", "a: 1\na: 2\n", { line: 2, column: 1 }],
    ["JSON", "application/json", '{\n  "a": 1,\n  "b": }\n', { line: 3, column: 8 }],
    ["JSON without an end", "application/json", '{"a": 1', { line: 1, column: 8 }],
  ])("that is no %s is refused with its line and column", async (_, type, text, place) => {
    const node = makeNode();
    const response = await put(node, text, { "content-type": type });
    expect([response.status, await response.json()]).toEqual([
      400,
      expect.objectContaining({ type: "bad-text", ...place }),
    ]);
    expect(node.plane.state?.texts.size).toBe(0);
  });

  test("is refused if it is too long, nested too deeply, no text, or has no proper name", async () => {
    const node = makeNode();
    const json = { "content-type": "application/json" };
    const slugs = [
      put(node, "x".repeat(TEXT_BYTES_MAX + 1)),
      put(node, "[".repeat(TEXT_BYTES_MAX)),
      put(node, "[".repeat(100), json),
      put(node, "a: \u0007"),
      put(node, "a", { "content-type": "text/html" }),
      put(node, "a", {}, "/v1/config/texts/Access%20List"),
      put(node, "a", { "if-match": "*" }),
      node.call("GET", `${ACCESS}?version=x`),
    ].map(async (response) => slugOf(await response));
    expect(await Promise.all(slugs)).toEqual([
      "body-too-large",
      "too-deep",
      "too-deep",
      "bad-text",
      "unsupported-type",
      "bad-text-name",
      "bad-etag",
      "bad-parameter",
    ]);
    expect(node.plane.state?.texts.size).toBe(0);
  });

  test.each(["", " \n\t\r\n", "\ufeff\n"])("is not replaced by the empty text %j", async (text) => {
    const node = makeNode();
    await put(node, "a: 1");
    expect(await slugOf(await put(node, text))).toBe("bad-text");
    expect(await (await node.call("GET", ACCESS)).text()).toBe("a: 1");
  });

  test("tells those who follow it each version once, and that it was deleted, also after they were away", async () => {
    const node = makeNode();
    await put(node, "a: 1");
    const events = async (query: string): Promise<() => Promise<unknown[]>> => {
      const reader = (await node.call("GET", `${ACCESS}?watch${query}`)).body?.getReader();
      return async () => {
        const text = new TextDecoder().decode((await reader?.read())?.value);
        return [...text.matchAll(/^id: (\d+)\nevent: (\w+)\ndata: (.*)$/gm)].map(([, id, name, data = ""]) => [
          Number(id),
          name,
          (JSON.parse(data) as Json).text,
        ]);
      };
    };
    const next = await events("");
    expect(await next()).toEqual([[2, "text", "a: 1"]]);
    const waiting = next();
    await node.json("PUT", "/v1/policies/b", { show: "max" }); // nothing for them
    await put(node, "a: 2");
    expect(await waiting).toEqual([[4, "text", "a: 2"]]);
    await put(node, "a: 3");
    await node.call("DELETE", ACCESS);
    await until(() => node.plane.state?.version === 6);
    expect(await (await events("&since=2"))()).toEqual([
      [4, "text", "a: 2"],
      [5, "text", "a: 3"],
      [6, "deleted", undefined],
    ]);
  });
});
