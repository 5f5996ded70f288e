import { describe, expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { bearer, type SimCluster, type SimClusterOptions } from "../cluster.ts";
import { founded, nodesIn } from "../homes.ts";
import { del, Follower, get, ops, put } from "./kit.ts";
import { drop, edit, Handheld, plus, set, standing } from "./seen-kit.ts";

// Stories of writers that say what they saw with a token of changes.

const [EU, US] = ["eu1", "us1"];

function story(run: (c: SimCluster, phone: Handheld) => Promise<void>, more: Partial<SimClusterOptions> = {}) {
  const begun = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await run(c, new Handheld(c));
  };
  return () => inCluster(1, begun, { nodes: nodesIn({ eu: 1, us: 1 }), ...more });
}

async function atAll(c: SimCluster): Promise<Record<string, unknown[]>> {
  await c.converged();
  const all = await standing(c, EU);
  expect(await standing(c, US)).toEqual(all);
  return all;
}

describe("a batch with seen", () => {
  it(
    "replaces what its writer was told, and nothing else, in either direction",
    story(async (c, phone) => {
      for (const key of ["same", "changed", "dropped", "kept", "gone"]) await put(c, EU, key, "old");
      await put(c, EU, "ended", "old", "?ttl=2s");
      await ops(c, EU, "count", [plus(1)]);
      await ops(c, EU, "set", [{ op: "add", elements: ["a", "b"] }]);
      await phone.hear(EU);
      const { headers } = await c.request(EU, { method: "GET", path: "/v1/kv/b/same" });
      await c.converged();
      for (const key of ["changed", "kept", "new"]) await put(c, US, key, "theirs");
      await del(c, US, "gone");
      await ops(c, US, "count", [plus(2)]);
      await ops(c, US, "set", [{ op: "add", elements: ["b", "c"] }]);
      await c.kernel.sleep(5_000);
      const items = [
        ...["same", "changed", "new", "gone", "ended"].map((key) => set(key, "mine")),
        drop("dropped"),
        drop("kept"),
        edit("count", plus(4)),
        edit("set", { op: "clear" }),
      ];
      expect(await phone.send(US, "first", items)).toBe("200");
      // Somebody who read before the device came back doesn't replace its value either.
      await put(c, EU, "same", "later", "", { "starling-context": headers.get("starling-context") ?? "" });
      expect(await atAll(c)).toEqual({
        same: ["later", "mine"],
        changed: ["mine", "theirs"],
        new: ["mine", "theirs"],
        kept: ["theirs"],
        gone: ["mine"],
        ended: ["mine"],
        count: [7],
        set: [["b", "c"]],
      });
      await phone.hear(EU);
      expect(phone.kinds.filter((kind) => kind === "token" || kind === "snapshot")).toEqual(["token"]);
      expect(await phone.send(EU, "second", [set("changed", "settled")])).toBe("200");
      expect((await atAll(c)).changed).toEqual(["settled"]);
    }),
  );

  it(
    "answers with contexts for the writer's own values, and for no sum that has taken in what it never saw",
    story(async (c, phone) => {
      for (const key of ["shared", "alone", "at-once"]) await ops(c, EU, key, [plus(1)]);
      await phone.hear(EU);
      await put(c, EU, "k", "theirs");
      for (const key of ["shared", "at-once"]) await ops(c, EU, key, [plus(10)]);
      expect(await phone.send(EU, "0", [edit("at-once", plus(2), { op: "reset" })])).toBe("409 seen-lost");
      const first = [set("k", "one"), edit("shared", plus(2)), edit("alone", plus(2))];
      // The answer to a repetition has the same contexts.
      await phone.sendOnly(EU, "1", first);
      expect(await phone.send(EU, "1", first)).toBe("200");
      await c.converged();
      expect(await phone.send(US, "2", [set("k", "two"), drop("alone")])).toBe("200");
      expect(await phone.send(US, "3", [drop("shared")])).toBe("409 seen-lost");
      expect(await atAll(c)).toEqual({ k: ["theirs", "two"], shared: [13], "at-once": [11] });
    }),
  );

  it(
    "waits for what its writer saw or wrote, until it is late; and counts once at two nodes",
    story(async (c, phone) => {
      await put(c, EU, "k", "old");
      await c.converged();
      await phone.hear(EU);
      c.cutRegion("us");
      const both = [edit("count", plus(1)), set("twice", "one")];
      await phone.sendOnly(US, "1", both);
      expect(await phone.send(EU, "1", both)).toBe("200");
      expect(await phone.send(US, "2", [set("twice", "two")])).toBe("504 session-not-met");
      await phone.send(EU, "2", [set("other", 1), set("twice", "two")]);
      await put(c, EU, "k", "seen");
      const tablet = new Handheld(c, "tablet");
      await tablet.hear(EU);
      expect(await tablet.send(US, "3", [set("k", "mine")])).toBe("504 session-not-met");
      expect(await get(c, US, "k")).toBe("old");
      expect(await tablet.send(US, "3", [set("k", "mine")], { late: true })).toBe("200 late");
      c.heal();
      expect(await atAll(c)).toEqual({ count: [1], twice: ["two"], other: [1], k: ["mine", "seen"] });
      expect((await clientAt(c, US)("GET /v1/conflicts")).json.conflicts).toMatchObject([{ key: "k" }]);
    }),
  );

  it(
    "is refused if it is malformed, or if its token never showed the key",
    story(async (c) => {
      const phone = new Handheld(c, "phone", "in/");
      const [now, ask] = [new Follower(), clientAt(c, EU)];
      now.token = "now";
      await now.follow(c, EU, 50);
      // A stream that goes on from there has not told all records either.
      await now.follow(c, EU, 50);
      await phone.hear(EU);
      const one = [set("in/k", 1)];
      const refusals: [string, Parameters<Handheld["send"]>[2], object?][] = [
        ["400 not-seen", [...one, set("out/k", 1)]],
        ["400 not-seen", [{ ...set("in/k", 1), bucket: "c" }]],
        ["400 not-seen", one, { seen: now.token }],
        ["400 bad-feed", one, { seen: "x" }],
        ["400 bad-context", [{ ...set("in/k", 1), context: "x" }]],
        ["400 bad-item", one, { seen: undefined, late: true }],
        ["400 bad-item", []],
        ["400 bad-item", [...one, ...one]],
        ["400 bad-item", [{ action: "get", key: "in/k" }]],
        ["400 bad-item", [...one, { ...set("in/l", 1), bucket: "c" }]],
        ["409 wrong-type", [...one, edit("in/l", plus(1), { op: "enable" })]],
      ];
      for (const [refusal, items, more] of refusals) expect(await phone.send(EU, "n", items, more)).toBe(refusal);
      expect((await phone.sendOnly(EU, "n", refusals.at(-1)?.[1] ?? [])).json.item).toBe(1);
      const items = [{ bucket: "b", ...one[0] }];
      expect((await ask("POST /v1/batch", { seen: "", items })).json.detail).toContain("?atomic");
      expect((await ask("POST /v1/batch", { items }, { "starling-seen": "none" })).json.type).toBe("seen-not-offered");
      expect((await ask("GET /v1/changes?bucket=b&device=a%20b")).json.type).toBe("bad-device");
      expect((await ask("GET /v1/changes?bucket=b&device=d&since=now")).json.type).toBe("bad-feed");
      await phone.hear(EU);
      expect(phone.kinds).toEqual(["token"]);
    }),
  );
});

it(
  "Starling-Seen does the same for single writes",
  story(async (c) => {
    const keys = ["put", "ops", "delete", "patch"];
    for (const key of keys) await put(c, EU, key, { a: "old" });
    const reader = new Follower();
    await reader.follow(c, EU, 100);
    const seen = { "starling-seen": reader.token ?? "" };
    for (const key of keys) await put(c, EU, key, { a: "theirs" }, "", { "starling-seen": "none" });
    const first = await put(c, EU, "put", { a: "first" }, "", seen);
    const own = { ...seen, "starling-context": first.headers.get("starling-context") ?? "" };
    await put(c, EU, "put", { a: "mine" }, "", own);
    await ops(c, EU, "ops", [{ op: "assign", value: { a: "mine" } }], "", seen);
    await del(c, EU, "delete", seen);
    const patch = { ...seen, "content-type": "application/merge-patch+json" };
    await clientAt(c, EU)("PATCH /v1/kv/b/patch", { a: "mine" }, patch);
    const both = [{ a: "mine" }, { a: "theirs" }];
    expect(await atAll(c)).toEqual({ put: both, ops: both, patch: both, delete: [{ a: "theirs" }] });

    c.cutRegion("us");
    await put(c, EU, "far", "seen");
    await reader.follow(c, EU, 100);
    const statusWith = async (header: string): Promise<number> =>
      (await put(c, US, "far", "mine", "", { "starling-seen": header })).status;
    expect(await statusWith(`${reader.token}`)).toBe(504);
    expect(await statusWith(`${reader.token}; early`)).toBe(400);
    expect(await statusWith(`${reader.token}; late`)).toBe(204);
  }),
);

it(
  "a mark shows to its own device alone, and a token counts only under the rules that it was made with",
  story(
    async (c, phone) => {
      const ask = clientAt(c, EU);
      const allow = (...patterns: string[]) =>
        ask("PUT /v1/roles/r", {
          grants: patterns.map((keyPattern) => ({ verb: "write", bucketPrefix: "b", keyPattern })),
        });
      await allow("ada/");
      await ask("PUT /v1/buckets/b", {});
      phone.headers = bearer((await ask("POST /v1/tokens", { roles: ["r"], label: "ada" })).json.secret);
      for (const key of ["ada/k", "team/k"]) await put(c, EU, key, "old");
      await phone.hear(EU);
      expect(await phone.send(EU, "1", [set("ada/k", "mine")])).toBe("200");
      expect(await phone.send(EU, "2", [set("team/k", "mine")])).toBe("403 forbidden");
      await allow("ada/", "team/");
      expect(await phone.send(EU, "2", [set("team/k", "mine")])).toBe("200 late");
      expect(await atAll(c)).toEqual({ "ada/k": ["mine"], "team/k": ["mine", "old"] });
      expect(await phone.count(EU, 1, "ada/n")).toBe(200);
      await phone.hear(EU);
      expect(phone.marks).toEqual([1]);

      const [namesake, plain] = [new Handheld(c), new Follower()];
      await namesake.hear(EU);
      await plain.follow(c, EU, 10);
      await phone.count(EU, 2, "ada/n");
      await namesake.hear(EU);
      await plain.follow(c, EU, 100);
      expect([namesake.kinds, plain.told]).toEqual([["record", "token"], ["record ada/n 2"]]);
      const counted = { buckets: [{ bucket: "b", records: 3 }] };
      expect((await ask("GET /v1/kv")).json).toEqual(counted);
      await new Handheld(c, "tablet").count(EU, 1, "ada/n");
      expect((await ask("GET /v1/kv")).json).toEqual(counted);
      const marks = encodeURIComponent("\u{10FFFF}mark/");
      expect((await ask("GET /v1/kv/b?limit=3")).json).toEqual((await ask("GET /v1/kv/b")).json);
      expect((await ask(`GET /v1/kv/b?prefix=${marks}`)).json.items).toEqual([]);
      expect((await ask("GET /v1/export")).text.trim().split("\n")).toHaveLength(3);
      expect((await ask(`PUT /v1/kv/b/${marks}x`, 1)).json.type).toBe("bad-key");
    },
    { secured: true },
  ),
);
