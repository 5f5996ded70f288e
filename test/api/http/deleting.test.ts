import { expect, test } from "vitest";
import { JOBS_MAX } from "../../../src/db/shard/deletions/deletions.ts";
import { importLines, type Json, makeNode, type Node, OWNERS, slugOf, until } from "./harness.ts";

const KEYS = 450;
const BAD_SEGMENTS = ["2", "0&name=a", "17&name=a", "x&name=a", "2&name=a/b", "2&name=a&all", "2&name=a&prefix=o"]
  .map((rest) => `?segment=${rest}`)
  .concat("?name=old");

async function filled(): Promise<Node> {
  const node = makeNode();
  // The other owner of the harness never responds, and a job would wait for it.
  node.replica.owners.set(OWNERS.slice(0, 1));
  const named = (prefix: string): Json[] =>
    Array.from({ length: KEYS }, (_, i) => ({ bucket: "b", key: `${prefix}/${1_000 + i}`, value: i }));
  await importLines(node, [...named("old"), { bucket: "b", key: "other", value: 1 }]);
  return node;
}

/** Lets time pass until the operation has ended. */
async function ended(node: Node, path: string): Promise<Json> {
  for (let turn = 0; turn < 100; turn++) {
    const operation = await node.json("GET", path);
    if (operation.state !== "running") return operation;
    node.advance(100);
    for (let i = 0; i < 1_000; i++) await Promise.resolve();
  }
  throw new Error("it never ended");
}

async function keysOf(node: Node): Promise<string[]> {
  return (await node.json("GET", "/v1/kv/b?limit=1000")).items.map(({ key }: Json) => key);
}

test("a prefix is deleted as it was when that began: what is written meanwhile stays", async () => {
  const node = await filled();
  const trial = await node.json("DELETE", "/v1/kv/b?prefix=old/&dryRun");
  expect(trial).toEqual({ bucket: "b", prefix: "old/", dryRun: true, records: KEYS });
  expect(await keysOf(node)).toHaveLength(KEYS + 1);
  const begun = await node.call("DELETE", "/v1/kv/b?prefix=old/", { headers: { "starling-reason": "moved" } });
  const path = begun.headers.get("location") ?? "";
  expect([begun.status, await begun.json()]).toMatchObject([202, { kind: "delete", state: "running" }]);
  await node.call("PUT", "/v1/kv/b/old/1449", { body: "written meanwhile" });
  await node.call("PUT", "/v1/kv/b/old/new", { body: "came meanwhile" });
  expect(await ended(node, path)).toMatchObject({ state: "done", progress: { done: KEYS - 1 }, problems: [] });
  expect(await keysOf(node)).toEqual(["old/1449", "old/new", "other"]);
  expect(await node.json("GET", "/v1/kv/b/old/1000")).toMatchObject({ type: "deleted", reason: "moved" });
});

test("it can be cancelled, and what was deleted by then stays deleted", async () => {
  const node = await filled();
  let left = KEYS + 1;
  node.replica.subscribe((event) => {
    if (event.kind === "committed" && event.key.key.startsWith("old/")) left -= 1;
  });
  const path = (await node.call("DELETE", "/v1/kv/b?all")).headers.get("location") ?? "";
  node.advance(0);
  await until(() => left < KEYS);
  const conditional = await node.call("DELETE", path, { headers: { "if-match": '"1"' } });
  expect(await slugOf(conditional)).toBe("precondition-not-offered");
  expect(await node.json("DELETE", path)).toMatchObject({ state: "cancelled" });
  expect(await slugOf(await node.call("DELETE", path))).toBe("not-cancellable");
  for (let i = 0; i < 10; i++) {
    node.advance(1_000);
    await node.json("GET", path);
  }
  expect(await keysOf(node)).toHaveLength(KEYS + 1 - 200);
});

test("a whole bucket goes only when that is said, and a key takes no prefix", async () => {
  const node = await filled();
  for (const query of ["", "?prefix=", "?prefix=a&all", "?all=yes", "?limit=3", ...BAD_SEGMENTS])
    expect([query, (await node.call("DELETE", `/v1/kv/b${query}`)).status]).toEqual([query, 400]);
  expect((await node.call("PUT", "/v1/kv/b", { body: "x" })).status).toBe(405);
  expect(await keysOf(node)).toHaveLength(KEYS + 1);
});

test.each([1, 2, 3])("a deletion by segment %i finds exactly the keys that have the name there", async (position) => {
  const node = makeNode();
  node.replica.owners.set(OWNERS.slice(0, 1));
  const names = ["", "a", "a!", "a0", "b", "\u{10ffff}", "\u{10ffff}x"];
  const longer = (keys: string[]): string[] => keys.flatMap((key) => names.map((name) => `${key}/${name}`));
  const keys = [...names.slice(1), ...longer(names), ...longer(longer(names))];
  await importLines(
    node,
    keys.map((key) => ({ bucket: "b", key, value: 1 })),
  );
  const kept = keys.filter((key) => key.split("/")[position - 1] !== "a");
  const path = `/v1/kv/b?segment=${position}&name=a`;
  const trial = await node.json("DELETE", `${path}&dryRun`);
  expect(trial).toMatchObject({ segment: position, name: "a", records: keys.length - kept.length });
  const { id } = await node.json("DELETE", path);
  expect(await ended(node, `/v1/operations/${id}`)).toMatchObject({ state: "done" });
  expect((await keysOf(node)).sort()).toEqual(kept.sort());
});

test("one job too many gets a status that clients retry, until a job has ended", async () => {
  const node = makeNode(0, { shards: 0 });
  const begin = (bucket: number): Promise<Response> => node.call("DELETE", `/v1/kv/b${bucket}?all`);
  const first = (await begin(0)).headers.get("location") ?? "";
  for (let i = 1; i < JOBS_MAX; i++) expect((await begin(i)).status).toBe(202);
  const refused = await begin(0);
  expect([refused.status, await slugOf(refused)]).toEqual([503, "too-many-operations"]);
  await node.call("DELETE", first);
  expect((await begin(0)).status).toBe(202);
});
