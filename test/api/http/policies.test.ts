import { beforeEach, describe, expect, test } from "vitest";
import { POLICY_NAMES } from "../../../src/core/conflicts/policy-names.ts";
import { exchange, exported, importLines, type Json, makeNode, type Node, slugOf } from "./harness.ts";

const json = (data: unknown, headers: Record<string, string> = {}): RequestInit => ({
  headers: { "content-type": "application/json", ...headers },
  body: JSON.stringify(data),
});

let eu: Node;
let us: Node;
beforeEach(() => {
  [eu, us] = [makeNode(0), makeNode(1)];
  us.nowMs += 1_000;
});

async function set(policy: object, query = ""): Promise<void> {
  for (const node of [eu, us]) {
    const answer = await node.call("PUT", `/v1/policies/b${query}`, json(policy));
    expect([answer.status, answer.status === 200 || (await answer.text())]).toEqual([200, true]);
  }
}

/** Both write at once; the one in `us` later. */
async function atOnce(key: string, values: readonly [unknown, unknown]): Promise<void> {
  await eu.call("PUT", `/v1/kv/b/${key}`, json(values[0]));
  await us.call("PUT", `/v1/kv/b/${key}`, json(values[1]));
  exchange(eu, us);
}

async function read(node: Node, key: string): Promise<Json> {
  return (await node.call("GET", `/v1/kv/b/${key}`)).json();
}

describe("a bucket's policy", () => {
  test("holds for reads, listings, exports, changes and explain, which name it; equal on both nodes", async () => {
    await atOnce("k", [9, 1]);
    const before = (await eu.call("GET", "/v1/kv/b/k")).headers.get("etag") ?? "";
    expect(await read(eu, "k")).toBe(1);
    await set({ show: "max" });
    const { version } = await eu.json("GET", "/v1/policies/b");
    const policy = { name: "max", version };
    for (const node of [eu, us]) {
      const response = await node.call("GET", "/v1/kv/b/k", { headers: { "if-none-match": before } });
      expect([response.status, await response.json()]).toEqual([200, 9]);
      expect((await node.json("GET", "/v1/kv/b?values")).items).toMatchObject([{ value: 9 }]);
      expect((await exported(node)).map((line) => JSON.parse(line))).toMatchObject([
        { value: 9, siblings: [{ value: 1 }] },
      ]);
      expect(await node.json("GET", "/v1/kv/b/k?view=record")).toMatchObject({ shown: 9, policy });
      const { dots, ...explained } = await node.json("GET", "/v1/explain/b/k");
      expect(explained).toMatchObject({ shown: 9, policy });
      expect(new Map(dots.map(({ value, why }: Json) => [value, why]))).toEqual(
        new Map([
          [9, "chosen"],
          [1, "passed-over"],
        ]),
      );
      expect((await node.json("GET", "/v1/conflicts")).conflicts).toMatchObject([
        { shown: 9, policy, state: "shown-by-policy" },
      ]);
    }
    const tags = await Promise.all(
      [eu, us].map(async (node) => (await node.call("GET", "/v1/kv/b/k")).headers.get("etag")),
    );
    expect(new Set([...tags, before]).size).toBe(2);
    expect((await eu.call("PUT", "/v1/kv/b/k", json(5, { "if-match": before }))).status).toBe(412);
    expect((await eu.call("DELETE", "/v1/policies/b")).status).toBe(204);
    expect((await eu.call("GET", "/v1/kv/b/k", { headers: { "if-none-match": before } })).status).toBe(304);
  });

  test("`siblings` answers with all values until a person decides", async () => {
    await set({ show: "siblings" });
    await atOnce("k", ["a", "b"]);
    const response = await eu.call("GET", "/v1/kv/b/k");
    expect([response.status, response.headers.get("content-type")]).toEqual([
      200,
      "application/vnd.starling.siblings+json",
    ]);
    expect(await response.json()).toMatchObject({ siblings: [{ value: "a" }, { value: "b" }], latest: "b" });
    expect((await eu.json("GET", "/v1/conflicts")).conflicts).toMatchObject([{ state: "needs-person" }]);
    expect((await eu.json("GET", "/v1/kv/b?values")).items).toMatchObject([{ value: "b", siblings: [{ value: "a" }] }]);
    const context = { "starling-context": response.headers.get("starling-context") ?? "" };
    expect((await eu.call("PUT", "/v1/kv/b/k", json("c", context))).status).toBe(204);
    expect(await read(eu, "k")).toBe("c");
  });

  test("`json-merge` merges by fields what was written at both nodes, and a patch goes on from that", async () => {
    await set({ show: "json-merge" });
    await eu.call("PUT", "/v1/kv/b/k", json({ a: 1, b: 1, c: 1 }));
    exchange(eu, us);
    await atOnce("k", [
      { a: 2, b: 1, c: 2 },
      { a: 1, c: 3 },
    ]);
    for (const node of [eu, us]) expect(await read(node, "k")).toEqual({ a: 2, c: 3 });
    const [{ places }] = (await eu.json("GET", "/v1/conflicts")).conflicts;
    expect(places).toMatchObject([{ shown: null, contested: [["c"]] }]);
    const patch = { headers: { "content-type": "application/merge-patch+json" }, body: '{"d":4}' };
    expect((await eu.call("PATCH", "/v1/kv/b/k", patch)).status).toBe(200);
    expect(await read(eu, "k")).toEqual({ a: 2, c: 3, d: 4 });
    // Which `c` is right is still for a person to say.
    expect((await eu.json("GET", "/v1/conflicts")).conflicts).toHaveLength(1);
  });

  test("an export reads the same after its import, under every policy", async () => {
    await atOnce("k", [
      [1, 2],
      [2, 3],
    ]);
    for (const show of POLICY_NAMES.filter((name) => name !== "siblings" && name !== "region-order")) {
      await set({ show });
      const third = makeNode(0);
      await third.json("PUT", "/v1/policies/b", { show });
      const lines = await exported(eu);
      expect(
        await importLines(
          third,
          lines.map((line) => JSON.parse(line)),
        ),
      ).toMatchObject({ written: 1 });
      expect([show, await read(third, "k")]).toEqual([show, await read(eu, "k")]);
    }
  });
});

test("who follows changes hears of records that show something else since the policy changed", async () => {
  await atOnce("k", [9, 1]);
  await atOnce("other/k", [9, 1]);
  const { body } = await eu.call("GET", "/v1/changes?bucket=b&prefix=k", {
    headers: { accept: "application/x-ndjson" },
  });
  const reader = body?.getReader();
  const values: unknown[] = [];
  const hear = async (): Promise<void> => {
    const { value } = (await reader?.read()) ?? {};
    for (const line of new TextDecoder().decode(value).split("\n"))
      if (line.includes('"record"')) values.push(JSON.parse(line).data.value);
  };
  while (values.length < 1) await hear();
  await set({ show: "max" });
  while (values.length < 2) await hear();
  await reader?.cancel();
  expect(values).toEqual([1, 9]);
});

describe("policies of prefixes", () => {
  test("the longest holds; without it the one around it does", async () => {
    for (const key of ["x", "a/x"]) await atOnce(key, [9, 1]);
    await set({ show: "max" }, "?prefix=a%2F");
    expect([await read(eu, "x"), await read(eu, "a/x")]).toEqual([1, 9]);
    await set({ show: "fww" });
    expect([await read(eu, "x"), await read(eu, "a/x")]).toEqual([9, 9]);
    expect((await eu.json("GET", "/cluster/conflicts/policies")).policies).toMatchObject([
      { bucket: "b" },
      { prefix: "a/" },
    ]);
    expect(await eu.json("GET", "/v1/policies/b?prefix=a%2Fb")).toMatchObject({
      policy: { show: "max" },
      isDefault: true,
    });
    expect((await eu.call("DELETE", "/v1/policies/b?prefix=a%2F")).status).toBe(204);
    expect(await eu.json("GET", "/v1/policies/b?prefix=a%2F")).toMatchObject({
      policy: { show: "fww" },
      isDefault: true,
    });
  });

  test("a bucket has a bounded number; /cluster/conflicts/policies sets them, too", async () => {
    const put = (prefix: string): Promise<Response> =>
      eu.call("PUT", "/cluster/conflicts/policies", json({ bucket: "b", prefix, policy: { show: "max" } }));
    for (let i = 0; i < 32; i++) expect((await put(`p${i}`)).status).toBe(200);
    expect(await slugOf(await put("one-more"))).toBe("table-full");
    expect((await put("p7")).status).toBe(200);
    expect((await eu.call("DELETE", "/v1/policies/b?prefix=p7")).status).toBe(204);
    expect((await put("one-more")).status).toBe(200);
  });
});

describe("a policy that is tried before", () => {
  test("foretells exactly what changes when it is set, and says what of the past nobody can know", async () => {
    for (const [key, values] of Object.entries({ a: [9, 1], b: [1, 9], c: ["x", "y"], d: [[1], [2]] } as const))
      await atOnce(key, values as never);
    await atOnce("settled", [8, 2]);
    await eu.call("PUT", "/v1/kv/b/settled", json(0));
    // Who had seen one of two values replaces that: what stood beside it the journal doesn't say.
    const mine = await eu.call("PUT", "/v1/kv/b/partly", json(1));
    await us.call("PUT", "/v1/kv/b/partly", json(2));
    exchange(eu, us);
    const context = mine.headers.get("starling-context") ?? "";
    await eu.call("PUT", "/v1/kv/b/partly", json(3, { "starling-context": context }));
    for (const policy of [{ show: "max" }, { show: "fww" }, { show: "siblings" }, { show: "union" }]) {
      const keys = ["a", "b", "c", "d", "settled", "partly"];
      const shown = async (): Promise<Json[]> => Promise.all(keys.map((key) => read(eu, key)));
      const before = await shown();
      const told = await eu.json("POST", "/v1/policies/b/simulate", policy);
      const open: Json[] = told.changes.filter((one: Json) => one.at === undefined);
      expect(await shown()).toEqual(before);
      await set(policy);
      const after = await shown();
      keys.forEach((key, i) => {
        const change = open.find((one) => one.key === key);
        if (policy.show === "siblings") expect(after[i].latest).toEqual(change?.after.latest);
        else expect([key, after[i]]).toEqual([key, change ? change.after : before[i]]);
      });
      expect(told.open).toEqual({ conflicts: 5, changes: open.length, complete: true });
      expect(told.past).toMatchObject({ conflicts: 2, unknown: 1 });
      await eu.call("DELETE", "/v1/policies/b");
    }
    const { past, changes } = await eu.json("POST", "/v1/policies/b/simulate?limit=1000", { show: "max" });
    expect(past.changes).toBe(1);
    expect(changes.find((one: Json) => one.at)).toMatchObject({ key: "settled", before: 2, after: 8 });
    const lines = await eu.call(
      "POST",
      "/v1/policies/b/simulate",
      json({ show: "max" }, { accept: "application/x-ndjson" }),
    );
    const all = (await lines.text())
      .trimEnd()
      .split("\n")
      .map((line) => JSON.parse(line));
    expect(all.at(-1).open.changes + all.at(-1).past.changes).toBe(all.length - 1);
  });
});

describe.each([
  [{ show: "lww" }, "us"],
  [{ show: "fww" }, "eu"],
  [{ show: "json-merge" }, "both"],
] as const)("an undo under %j", (policy, winner) => {
  const sides = { eu: { a: "eu", b: "0" }, us: { a: "0", b: "us" }, both: { a: "eu", b: "us" } };
  const cases = (["eu", "us"] as const).flatMap((at) => [false, true].map((isUsFirst) => ({ at, isUsFirst })));

  test.each(cases)("shows what showed before: %j", async ({ at, isUsFirst }) => {
    await set(policy);
    await eu.call("PUT", "/v1/kv/b/k", json({ a: "0", b: "0" }));
    exchange(eu, us);
    if (isUsFirst) eu.nowMs += 5_000;
    await atOnce("k", [sides.eu, sides.us]);
    const shown = sides[isUsFirst && winner !== "both" ? ({ eu: "us", us: "eu" } as const)[winner] : winner];
    const node = { eu, us }[at];
    // The second round brings back values that an undo has written.
    for (const round of [1, 2]) {
      expect(await read(node, "k")).toEqual(shown);
      const id = (await node.call("GET", "/v1/kv/b/k")).headers.get("starling-conflict");
      await node.json("POST", `/v1/conflicts/${id}/resolve`, { value: { round } });
      expect(await node.json("POST", `/v1/conflicts/${id}/undo`, {})).toMatchObject({ place: "instead" });
      exchange(eu, us);
    }
    expect([await read(eu, "k"), await read(us, "k")]).toEqual([shown, shown]);
  });
});
