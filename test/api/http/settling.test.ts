import { describe, expect, test } from "vitest";
import { exchange, type Json, makeNode, type Node, slugOf } from "./harness.ts";

const json = (data: unknown): RequestInit => ({
  headers: { "content-type": "application/json" },
  body: JSON.stringify(data),
});
const put = (node: Node, key: string, value: unknown): Promise<Response> =>
  node.call("PUT", `/v1/kv/b/${key}`, json(value));
const ops = (node: Node, key: string, ...list: unknown[]): Promise<Json> =>
  node.json("POST", `/v1/ops/b/${key}`, { ops: list });
const field = (name: string, value: unknown): unknown => ({
  op: "update",
  field: name,
  ops: [{ op: "assign", value }],
});

function pair(): { eu: Node; us: Node } {
  const [eu, us] = [makeNode(0), makeNode(1)];
  us.nowMs += 1_000;
  return { eu, us };
}

async function idOf(node: Node, key: string): Promise<string> {
  return (await node.call("GET", `/v1/kv/b/${key}`)).headers.get("starling-conflict") ?? "none";
}

const TEAPOT = { name: "Teapot", price: 30, stock: 12 };

/** Two nodes that began with one value and wrote theirs. */
async function apart(
  key: string,
  before: unknown,
  sides: readonly [unknown, unknown],
): Promise<{ eu: Node; us: Node; id: string }> {
  const { eu, us } = pair();
  if (before !== undefined) await put(eu, key, before);
  exchange(eu, us);
  await put(eu, key, sides[0]);
  await put(us, key, sides[1]);
  exchange(eu, us);
  return { eu, us, id: await idOf(eu, key) };
}

describe("what stood there before", () => {
  test("a conflict shows the value that both sides began with, and what one side alone changed", async () => {
    const { eu, us, id } = await apart("k", TEAPOT, [
      { ...TEAPOT, price: 32 },
      { ...TEAPOT, price: 35, stock: 7 },
    ]);
    for (const node of [eu, us]) {
      const [place] = (await node.json("GET", `/v1/conflicts/${id}`)).places;
      expect(place.base).toMatchObject({ value: TEAPOT, region: "eu", author: "anonymous" });
      expect(place.siblings.map(({ dots: [dot] }: Json) => dot.replaced)).toEqual([[place.base.dot], [place.base.dot]]);
      expect(place.proposal).toMatchObject({
        value: { ...TEAPOT, price: 35, stock: 7 },
        taken: [{ path: ["stock"] }],
        contested: [["price"]],
      });
    }
  });

  test("numbers that JSON would round are not joined field by field", async () => {
    const raw = (id: string, more: string): RequestInit => ({
      headers: { "content-type": "application/json" },
      body: `{"id":${id}${more}}`,
    });
    const { eu, us } = pair();
    const large = "12345678901234567890";
    await eu.call("PUT", "/v1/kv/b/k", raw(large, ""));
    exchange(eu, us);
    await eu.call("PUT", "/v1/kv/b/k", raw(large, ',"a":1'));
    await us.call("PUT", "/v1/kv/b/k", raw(large, ',"b":1'));
    exchange(eu, us);
    const [place] = (await eu.json("GET", `/v1/conflicts/${await idOf(eu, "k")}`)).places;
    expect(place.proposal.contested).toEqual([[]]);
  });

  test("a key's history goes back over what each write replaced, and past a deletion", async () => {
    const { eu, us } = pair();
    await put(eu, "k", 1);
    exchange(eu, us);
    us.nowMs += 5;
    await us.call("DELETE", "/v1/kv/b/k", { headers: { "starling-reason": "a mistake" } });
    exchange(eu, us);
    eu.nowMs += 5_000;
    await put(eu, "k", 2);
    const { writes, end } = await eu.json("GET", "/v1/history/b/k");
    expect(end).toBe("beginning");
    expect(
      writes.map(({ values, region, reason }: Json) => [values.map(({ value }: Json) => value), region, reason]),
    ).toEqual([
      [[2], "eu", undefined],
      [[], "us", "a mistake"],
      [[1], "eu", undefined],
    ]);
    expect(writes[1].replaced).toEqual([writes[2].dot]);
  });
});

describe("the list", () => {
  test("goes by age, and is narrowed by who, where, what and since when", async () => {
    const { eu, us } = pair();
    for (const key of ["old", "new"]) {
      for (const node of [eu, us]) await put(node, key, node.replica.node);
      for (const node of [eu, us]) node.nowMs += 60_000;
    }
    await put(eu, "a-clash", 1);
    await ops(us, "a-clash", { op: "increment" });
    exchange(eu, us);
    const list = async (query: string): Promise<string[]> =>
      (await eu.json("GET", `/v1/conflicts?${query}`)).conflicts.map(({ key }: Json) => key);
    expect(await list("order=age")).toEqual(["old", "new", "a-clash"]);
    expect(await list("olderThanMs=58000")).toEqual(["new", "old"]);
    expect(await list("type=counter")).toEqual(["a-clash"]);
    expect(await list("bucket=b&prefix=n&region=us&author=anonymous")).toEqual(["new"]);
    expect(await list("region=ap")).toEqual([]);
    const first = await eu.json("GET", "/v1/conflicts?order=age&limit=1");
    expect(await list(`order=age&limit=1&cursor=${first.cursor}`)).toEqual(["new"]);
    expect(await slugOf(await eu.call("GET", `/v1/conflicts?cursor=${first.cursor}`))).toBe("bad-cursor");
    expect(Date.parse(first.conflicts[0].openedAt)).toBe(us.nowMs - 120_000);
  });

  test("its events say what opens and what is settled", async () => {
    const { eu, us } = pair();
    const response = await eu.call("GET", "/v1/conflicts/events?bucket=b");
    const reader = (response.body as ReadableStream<Uint8Array>).getReader();
    const next = async (): Promise<string> => new TextDecoder().decode((await reader.read()).value);
    expect(await next()).toBe('event: open\ndata: {"open":0}\n\n');
    for (const node of [eu, us]) await put(node, "k", node.replica.node);
    exchange(eu, us);
    const id = await idOf(eu, "k");
    expect(await next()).toBe(`event: opened\ndata: {"bucket":"b","key":"k","before":null,"id":"${id}"}\n\n`);
    await put(eu, "k", "one");
    expect(await next()).toContain("event: settled");
    await reader.cancel();
  });
});

describe("settling", () => {
  test("several fields are given values, and chosen, at once", async () => {
    const { eu, us } = pair();
    await ops(eu, "m", field("x", 1), field("y", 1), field("z", 1));
    await ops(us, "m", field("x", 2), field("y", 2), field("z", 2));
    exchange(eu, us);
    const id = await idOf(eu, "m");
    const { places } = await eu.json("GET", `/v1/conflicts/${id}`);
    const choose = places[0].siblings.find(({ value }: Json) => value === 1).dots[0].dot;
    const values = [
      { path: ["y"], value: "new" },
      { path: ["z"], value: null },
    ];
    const resolve = (body: unknown): Promise<Response> => eu.call("POST", `/v1/conflicts/${id}/resolve`, json(body));
    expect(await slugOf(await resolve({ values: [{ path: ["q"], value: 1 }] }))).toBe("unknown-place");
    expect(await slugOf(await resolve({ choose, values: [{ path: ["x"], value: 1 }] }))).toBe("bad-resolve");
    const answer: Json = await (await resolve({ choose, values })).json();
    expect(answer).toMatchObject({ settled: true, shown: { x: 1, y: "new", z: null } });
  });

  test("the proposal is taken where it leaves nothing open, and else says what it leaves", async () => {
    const clean = await apart("k", TEAPOT, [
      { ...TEAPOT, price: 32 },
      { ...TEAPOT, stock: 7 },
    ]);
    const take = { take: "proposal", reason: "nobody disagreed" };
    expect(await clean.eu.json("POST", `/v1/conflicts/${clean.id}/resolve`, take)).toMatchObject({
      settled: true,
      shown: { ...TEAPOT, price: 32, stock: 7 },
    });
    const { eu, id } = await apart("k", TEAPOT, [
      { ...TEAPOT, price: 32 },
      { ...TEAPOT, price: 35 },
    ]);
    const refused = await eu.call("POST", `/v1/conflicts/${id}/resolve`, json(take));
    expect(await refused.json()).toMatchObject({ type: "contested", status: 409, contested: [["price"]] });
  });

  test("those of a filter are settled by one rule, after a dry run that changes nothing", async () => {
    const { eu, us } = pair();
    for (const key of ["a1", "a2", "z"]) for (const node of [eu, us]) await put(node, key, node.replica.node);
    await put(eu, "a3", "eu-1");
    await put(eu, "a3", "again");
    exchange(eu, us);
    const bulk = (query: string, take: unknown): Promise<Json> =>
      eu.json("POST", `/v1/conflicts/resolve?bucket=b&prefix=a${query}`, { take, reason: "eu leads" });
    const entries = eu.replica.log.length;
    const dry = await bulk("&dryRun", { region: "eu" });
    expect(dry).toMatchObject({ dryRun: true, settled: [{ key: "a1", shown: "eu-1" }, { key: "a2" }], left: [] });
    expect(eu.replica.log.length).toBe(entries);
    expect((await bulk("", { region: "ap" })).left.map(({ why }: Json) => why)).toEqual([
      "not-written-there",
      "not-written-there",
    ]);
    expect((await bulk("", { region: "eu" })).settled).toEqual(dry.settled);
    exchange(eu, us);
    expect((await us.json("GET", "/v1/conflicts")).conflicts.map(({ key }: Json) => key)).toEqual(["z"]);
    expect(await us.json("GET", "/v1/kv/b/a1")).toBe("eu-1");
  });
});

/** What each side writes, and what the record shows again after the undo. */
const KINDS: Readonly<
  Record<string, readonly [(node: Node) => Promise<unknown>, (node: Node) => Promise<unknown>, unknown]>
> = {
  register: [(eu) => put(eu, "k", "eu"), (us) => put(us, "k", "us"), ["eu", "us"]],
  counter: [(eu) => put(eu, "k", "text"), (us) => ops(us, "k", { op: "increment", by: 7 }), ["text", 7]],
  flag: [(eu) => put(eu, "k", "text"), (us) => ops(us, "k", { op: "enable" }), ["text", true]],
  set: [(eu) => put(eu, "k", "text"), (us) => ops(us, "k", { op: "add", elements: ["x", "y"] }), ["text", ["x", "y"]]],
  map: [(eu) => put(eu, "k", "text"), (us) => ops(us, "k", field("f", 1), field("g", 2)), ["text", { f: 1, g: 2 }]],
  document: [
    (eu) => put(eu, "k", "text"),
    (us) => us.call("PUT", "/v1/documents/b/k", { headers: { "content-type": "text/plain" }, body: "dear all" }),
    ["text", { text: "dear all" }],
  ],
};

describe("undo", () => {
  const values = async (node: Node): Promise<unknown[]> =>
    (await node.json("GET", `/v1/conflicts/${await idOf(node, "k")}`)).places
      .flatMap(({ siblings }: Json) => siblings.map(({ value }: Json) => value))
      .sort();

  test.each(Object.entries(KINDS))("brings back a %s, at another node too", async (_, [one, other, expected]) => {
    const { eu, us } = pair();
    await one(eu);
    await other(us);
    exchange(eu, us);
    const id = await idOf(eu, "k");
    const before = await values(eu);
    expect(before).toEqual(expect.arrayContaining(expected as unknown[]));
    await eu.json("POST", `/v1/conflicts/${id}/resolve`, { value: "settled" });
    exchange(eu, us);
    const undone = await us.json("POST", `/v1/conflicts/${id}/undo`, { reason: "too fast" });
    expect(undone).toMatchObject({ undone: id, place: "instead" });
    exchange(eu, us);
    for (const node of [eu, us]) expect(await values(node)).toEqual(before);
    expect(await slugOf(await eu.call("POST", `/v1/conflicts/${id}/undo`, json({})))).toBe("undone-already");
  });

  test.each([0, 5_000])(
    "of two types, the one that showed shows again; the text is written %i ms later",
    async (laterMs) => {
      const { eu, us } = pair();
      eu.nowMs += laterMs;
      await put(eu, "k", "text");
      await ops(us, "k", field("f", 1));
      exchange(eu, us);
      const [id, shown] = [await idOf(eu, "k"), await eu.json("GET", "/v1/kv/b/k")];
      expect(shown).toEqual(laterMs > 0 ? "text" : { f: 1 });
      await eu.json("POST", `/v1/conflicts/${id}/resolve`, { value: "settled" });
      await eu.json("POST", `/v1/conflicts/${id}/undo`, {});
      expect(await eu.json("GET", "/v1/kv/b/k")).toEqual(shown);
    },
  );

  test("what was written since stays, with the old values beside it", async () => {
    const { eu, id } = await apart("k", undefined, ["eu", "us"]);
    await eu.json("POST", `/v1/conflicts/${id}/resolve`, { value: "settled" });
    await put(eu, "k", "later");
    const entries = eu.replica.log.length;
    expect(await eu.json("POST", `/v1/conflicts/${id}/undo?dryRun`, {})).toMatchObject({ dryRun: true, values: 2 });
    expect(eu.replica.log.length).toBe(entries);
    expect(await eu.json("POST", `/v1/conflicts/${id}/undo`, {})).toMatchObject({ place: "beside" });
    expect(await values(eu)).toEqual(["eu", "later", "us"]);
  });

  test("a node that has no record of it asks another one; where nobody has, it says so", async () => {
    const { eu, us, id } = await apart("k", undefined, ["eu", "us"]);
    expect(await slugOf(await eu.call("POST", `/v1/conflicts/${id}/undo`, json({})))).toBe("unknown");
    await eu.json("POST", `/v1/conflicts/${id}/resolve`, { value: "settled" });
    exchange(eu, us);
    us.replica.journal = async function* () {};
    expect(await slugOf(await us.call("POST", `/v1/conflicts/${id}/undo`, json({})))).toBe("unknown");
    us.others.read = (request) => eu.app.read(request);
    expect(await us.json("POST", `/v1/conflicts/${id}/undo`, {})).toMatchObject({ values: 2, place: "instead" });
  });

  test("values that came back have no common beginning, so that none of them is proposed", async () => {
    const { eu, id } = await apart("k", "before", ["eu", "us"]);
    await eu.json("POST", `/v1/conflicts/${id}/resolve`, { take: "shown" });
    const { conflict } = await eu.json("POST", `/v1/conflicts/${id}/undo`, {});
    const [place] = (await eu.json("GET", `/v1/conflicts/${conflict}`)).places;
    expect(place).toMatchObject({ base: null, why: "several", proposal: null });
  });

  test("a counter with bounds stays away, and the answer says how to begin it anew", async () => {
    const { eu, us } = pair();
    await put(eu, "k", "text");
    await ops(us, "k", { op: "bound", value: 7, min: 0 });
    exchange(eu, us);
    const id = await idOf(eu, "k");
    await eu.json("POST", `/v1/conflicts/${id}/resolve`, { value: "settled" });
    for (const path of [`/v1/conflicts/${id}/undo?dryRun`, `/v1/conflicts/${id}/undo`]) {
      const refused = await eu.call("POST", path, json({}));
      expect([refused.status, await refused.json()]).toMatchObject([
        409,
        { type: "not-kept", detail: expect.stringContaining('{"op":"bound","value":7,"min":0}') },
      ]);
    }
    expect(await eu.json("GET", "/v1/kv/b/k")).toBe("settled");
  });

  test("a record that was deleted since is found by the journal", async () => {
    const { eu, id } = await apart("k", undefined, ["eu", "us"]);
    await eu.json("POST", `/v1/conflicts/${id}/resolve`, { value: "settled" });
    await eu.call("DELETE", "/v1/kv/b/k");
    await eu.json("POST", `/v1/conflicts/${id}/undo`, {});
    expect(await values(eu)).toEqual(["eu", "us"]);
  });
});
