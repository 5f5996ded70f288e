import { describe, expect, test } from "vitest";
import { type Json, type Node, slugOf } from "./harness.ts";
import { realNode } from "./real-node.ts";

type Caller = Pick<Node, "call" | "json">;

const put = (key: string, value: unknown, more: object = {}): object => ({
  action: "put",
  bucket: "b",
  key,
  value,
  ...more,
});
const add = (key: string, by: number): object => ({
  action: "ops",
  bucket: "b",
  key,
  ops: [{ op: "increment", by }],
});
const get = (key: string): object => ({ action: "get", bucket: "b", key });

function send(node: Caller, items: readonly object[], headers: Record<string, string> = {}): Promise<Response> {
  return node.call("POST", "/v1/batch?atomic", {
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify({ items }),
  });
}

describe("an atomic batch", () => {
  test("is refused whole, as its first refused item is, which it names", async () => {
    const node = await realNode();
    await node.call("PUT", "/v1/kv/b/text", { body: '"x"', headers: { "content-type": "application/json" } });
    const cases: readonly (readonly [object, number, string])[] = [
      [add("text", 1), 409, "wrong-type"],
      [put("text", 1, { ifMatch: '"nope"' }), 412, "precondition-failed"],
      [put("text", 1, { context: "forged" }), 400, "bad-context"],
      [put("large", "x".repeat(2 ** 16 + 1)), 413, "value-too-large"],
      [get(""), 400, "bad-key"],
    ];
    for (const [item, status, type] of cases) {
      const response = await send(node, [add("a", -1), get("a"), item, add("b", 1)]);
      const problem: Json = await response.json();
      expect([response.status, problem.type, problem.item]).toEqual([status, type, 2]);
      expect(problem.detail).toMatch(/^nothing was written, for item 2 \(b\//);
      expect(problem.detail.split(" was refused: ")[1]).toBe(problem.itemDetail);
    }
    expect((await node.call("GET", "/v1/kv/b/a")).status).toBe(404);
    expect((await node.call("GET", "/v1/kv/b/b")).status).toBe(404);
  });

  test("is written whole, and its gets see all of it", async () => {
    const node = await realNode();
    const { results }: Json = await (
      await send(node, [get("a"), add("a", -3), add("b", 3), put("c", 1), put("c", 2)])
    ).json();
    expect(results.map(({ status, value }: Json) => [status, value])).toEqual([
      [200, -3],
      [200, -3],
      [200, 3],
      [204, undefined],
      [204, undefined],
    ]);
    expect(await node.json("GET", "/v1/kv/b/c")).toBe(2);
  });

  test("has as many writes as any node can hold back, and one more is refused", async () => {
    const node = await realNode({ batchItems: 1_000 });
    const items = Array.from({ length: 257 }, (_, i) => put(`k${i}`, i));
    const response = await send(node, items);
    expect([response.status, await slugOf(response)]).toEqual([413, "too-many-items"]);
    expect((await node.call("GET", "/v1/kv/b/k0")).status).toBe(404);
    expect((await send(node, items.slice(1))).status).toBe(200);
    expect(await node.json("GET", "/v1/kv/b/k256")).toBe(256);
  });

  test("counts once under an Idempotency-Key, which is for all of it", async () => {
    const node = await realNode();
    const name = { "idempotency-key": "transfer-1" };
    const items = [add("a", -3), add("b", 3)];
    for (let times = 0; times < 2; times++) {
      const { results }: Json = await (await send(node, items, name)).json();
      expect(results.map(({ value }: Json) => value)).toEqual([-3, 3]);
    }
    const other = await send(node, [add("a", -3), add("b", 4)], name);
    expect([other.status, await slugOf(other)]).toEqual([422, "other-body"]);
  });

  test("is refused under its Idempotency-Key if its records have other places", async () => {
    const node = await realNode();
    const name = { "idempotency-key": "water-all" };
    const [a, b, c] = [add("a", 1), add("b", 1), add("c", 1)];
    await send(node, [a, b], name);
    for (const items of [
      [b, a],
      [c, a, b],
      [c, b],
    ])
      expect(await slugOf(await send(node, items, name))).toBe("other-body");
    expect([await node.json("GET", "/v1/kv/b/a"), await node.json("GET", "/v1/kv/b/b")]).toEqual([1, 1]);
  });

  test("may write its first record twice under an Idempotency-Key", async () => {
    const node = await realNode();
    for (let times = 0; times < 2; times++)
      await send(node, [add("a", 1), add("a", 10)], { "idempotency-key": "twice" });
    expect(await node.json("GET", "/v1/kv/b/a")).toBe(11);
  });
});

test("a reader of changes gets what was written together between two tokens", async () => {
  const node = await realNode();
  const response = await node.call("GET", "/v1/changes?bucket=b&since=now", {
    headers: { accept: "application/x-ndjson" },
  });
  const reader = response.body?.getReader();
  const told: Json[] = [];
  const readUntil = async (isEnough: () => boolean): Promise<void> => {
    while (!isEnough()) {
      const { value } = (await reader?.read()) ?? {};
      const lines = new TextDecoder().decode(value).split("\n");
      told.push(...lines.filter((line) => line !== "").map((line): Json => JSON.parse(line)));
    }
  };
  await readUntil(() => told.length > 0);
  // One of them changed before, and another record between.
  const writes = [put("a", 0), put("z", 0), put("a", 1), put("b", 1)];
  await node.json("POST", "/v1/batch", { items: writes.slice(0, 2) });
  await send(node, writes.slice(2));
  await readUntil(() => told.at(-1).kind === "token" && told.some(({ data }) => data?.key === "b"));
  const parts = told.map(({ kind, data }) => (kind === "token" ? "|" : `${data.key}${data.value}`)).join(" ");
  expect(parts).toMatch(/\| (z0 \| )?(z0 )?a1 b1 \|$/);
  await reader?.cancel();
});
