import { describe, expect, test, vi } from "vitest";
import { RequestMemory } from "../../../src/db/request-budget.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { AMPLE_MEMORY_BYTES, memorySizes, sizesOf } from "../../../src/kernel/memory-sizes.ts";
import { MemoryAccount } from "../../../src/runtime/env/memory-account.ts";
import { MIB, manyFields, times, tinyContainers } from "../../e2e/costliest-input/shapes.ts";
import { type Json, makeNode, type Node, slugOf, testConfig } from "./harness.ts";

const LIMITS = { bodyBytes: 16 * MIB, lineBytes: 16 * MIB };
const headersOf = (type = "application/json"): Record<string, string> => ({ "content-type": type });
const LINES = headersOf("application/x-ndjson");
const setItem = (n: number, elements: number): string =>
  `{"action":"ops","bucket":"b","key":"s${n}","ops":[{"op":"add","elements":[${times(elements, String)}]}]}`;
const batchOf = (items: number, elements: number): string => `{"items":[${times(items, (n) => setItem(n, elements))}]}`;
const post = (node: Node, path: string, body: string, headers = headersOf()): Promise<Response> =>
  node.call("POST", path, { headers, body });

describe.each([
  ["without homes", { shards: 0 }],
  ["outside a home", { shards: 4 }],
  ["at a holder", { shards: 4, holds: true }],
])("%s", (_, options) => {
  test("the items of a batch share one budget, and none is written if it is exceeded", async () => {
    const node = makeNode(0, { ...options, limits: LIMITS });
    const response = await post(node, "/v1/batch", batchOf(8, 30_000));
    expect([response.status, await slugOf(response)]).toEqual([413, "body-too-large"]);
    expect((await node.call("GET", "/v1/kv/b/s0")).status).toBe(404);
  });

  test("the fields of a patch are counted before their operations are built", async () => {
    const node = makeNode(0, { ...options, limits: LIMITS });
    // Building the first operation would fail with `bad-base64`.
    const body = `{"a":{"$b64":"?"},${manyFields(4_096).slice(1)}`;
    const headers = headersOf("application/merge-patch+json");
    expect(await slugOf(await node.call("PATCH", "/v1/kv/b/k", { headers, body }))).toBe("too-many-ops");
  });

  test("each request returns all its memory, however it ends", async ({ onTestFinished }) => {
    const node = makeNode(0, { ...options, limits: LIMITS });
    const claims = vi.spyOn(node.deps.env.account, "claim");
    onTestFinished(() => claims.mockRestore());
    const line = '{"bucket":"b","key":"k","value":1}\n';
    const chunks = [utf8(line)];
    const broken = new ReadableStream({
      pull: (stream) => (chunks.length > 0 ? stream.enqueue(chunks.pop()) : stream.error(new Error("reset"))),
    });
    const responses = [
      await post(node, "/v1/batch", batchOf(3, 10)),
      await post(node, "/v1/batch?atomic", batchOf(1, 10)),
      await post(node, "/v1/batch", "[".repeat(MIB)),
      await post(node, "/v1/ops/b/n", '{"ops":[{"op":"increment"}]}'),
      await post(node, "/v1/ops/b/n", '{"ops":[{"op":"enable"}]}'),
      await post(node, "/v1/import", `${line}{}\n${line}`, LINES),
      await node.call("POST", "/v1/import", { headers: LINES, body: broken, duplex: "half" } as RequestInit),
    ];
    expect(responses.map(({ status }) => status)).toEqual([200, 200, 400, 200, 409, 200, 400]);
    expect(claims).toHaveBeenCalledWith("requests");
    expect(node.deps.env.account.usage().filter(({ bytes }) => bytes !== 0)).toEqual([]);
  });
});

test("heavy JSON is refused before it is parsed", async ({ onTestFinished }) => {
  const node = makeNode(0, { limits: LIMITS });
  const parse = vi.spyOn(JSON, "parse");
  onTestFinished(() => parse.mockRestore());
  const response = await post(node, "/v1/ops/b/k", `{"ops":[{"op":"assign","value":${tinyContainers(8 * MIB)}}]}`);
  expect(parse.mock.calls.filter(([text]) => text.length > MIB)).toEqual([]);
  expect([response.status, await slugOf(response)]).toEqual([413, "body-too-large"]);
});

test("while other work fills the memory, a large request gets 503, a small one is served, and an import waits", async ({
  onTestFinished,
}) => {
  const node = makeNode(0, { limits: LIMITS, shards: 0 });
  const { account } = node.deps.env;
  const others = account.claim("uploads");
  others.resize(account.bytesMax);

  const refused = await post(node, "/v1/batch", batchOf(1, 2_000));
  expect([refused.status, refused.headers.get("retry-after"), await slugOf(refused)]).toEqual([503, "1", "overloaded"]);
  expect((await post(node, "/v1/batch", batchOf(1, 10))).status).toBe(200);

  const pause = vi.spyOn(node.deps.env.timers, "after").mockImplementation((_, wake) => {
    others.release();
    queueMicrotask(wake);
    return { cancel: () => {} };
  });
  onTestFinished(() => pause.mockRestore());
  const line = `{"bucket":"b","key":"k","type":"set","value":[${times(2_000, String)}]}`;
  const summary: Json = await (await post(node, "/v1/import", line, LINES)).json();
  expect([summary.written, others.bytes]).toEqual([1, 0]);
});

test("the bodies that a node holds count in its account", () => {
  const sizes = memorySizes(AMPLE_MEMORY_BYTES, 256 * MIB);
  const memory = new RequestMemory(testConfig(), sizes, new MemoryAccount(sizes));
  const [first, second] = [memory.forRequest(), memory.forRequest()];
  first.receive(sizes.accountBytes);
  expect(() => second.receive(2 * MIB)).toThrow("retry shortly");
  first.release();
  second.receive(2 * MIB);
});

test("a larger limits.body_bytes or a larger heap allows heavier requests and lines", () => {
  const memoryOf = (bodyBytes: number, heapBytes: number): RequestMemory =>
    new RequestMemory(
      testConfig(0, { bodyBytes }),
      memorySizes(AMPLE_MEMORY_BYTES, heapBytes),
      new MemoryAccount(sizesOf()),
    );
  const allowed = (memory: RequestMemory): boolean[] =>
    [memory.forRequest(), memory.forLine()].map((budget) => budget.allows(256 * MIB));
  expect(allowed(memoryOf(16 * MIB, 352 * MIB))).toEqual([false, false]);
  expect(allowed(memoryOf(16 * MIB, 1_024 * MIB))).toEqual([true, true]);
  expect(allowed(memoryOf(32 * MIB, 352 * MIB))).toEqual([true, true]);
});
