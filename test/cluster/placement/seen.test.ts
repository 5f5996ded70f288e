import { expect, it } from "vitest";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, nodesIn, setHome } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { put } from "../../sim/scenarios/kit.ts";
import { drop, edit, Handheld, plus, set, standing } from "../../sim/scenarios/seen-kit.ts";
import { inCluster } from "../control-plane/clusters.ts";
import { clientAt, numbered, OUTSIDE, shardOf } from "./records-kit.ts";

// Devices whose bucket lives in a home. They ask a node that holds none of its shards.

function withHome(buckets: string[], run: (c: SimCluster, phone: Handheld) => Promise<void>): Promise<void> {
  const inHome = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets, regions: { eu: "all" }, shards: 4 });
    await run(c, new Handheld(c));
  };
  return inCluster(1, inHome, { nodes: nodesIn({ eu: 1, us: 1 }) });
}

/** Keys of three shards. */
function keysApart(c: SimCluster): string[] {
  return [...new Map(numbered(30).map((key) => [shardOf(c, key, "b").index, key])).values()].slice(0, 3);
}

it("a device has a mark in each shard of an encrypted bucket, and a batch that spans shards is told what to do", () =>
  withHome(["b"], async (c, phone) => {
    expect((await clientAt(c, OUTSIDE)("PUT /v1/buckets/b/key")).status).toBeLessThan(300);
    const keys = keysApart(c);
    const [first = "", second = "", third = ""] = keys;
    await c.kernel.sleep(3_000);
    for (const key of keys) await put(c, OUTSIDE, key, "old");
    await phone.hear(OUTSIDE);
    await put(c, OUTSIDE, first, "theirs");
    const { json } = await phone.sendOnly(OUTSIDE, "all", [set(first, 1), set(second, 1)]);
    expect(json).toMatchObject({ type: "apart", detail: expect.stringContaining("together") });
    for (const key of [first, second]) expect(await phone.send(OUTSIDE, key, [set(key, "mine")])).toBe("200");
    await put(c, OUTSIDE, third, "single", "", { "starling-seen": phone.token });
    expect(await standing(c, OUTSIDE)).toEqual({
      [first]: ["mine", "theirs"],
      [second]: ["mine"],
      [third]: ["single"],
    });
    await phone.hear(OUTSIDE);
    for (const [at, key] of [first, second].entries()) {
      await phone.send(OUTSIDE, `drop-${key}`, [drop(key)]);
      expect(await phone.count(OUTSIDE, at + 1, key)).toBe(200);
    }
    await phone.hear(OUTSIDE);
    expect(phone.marks.sort()).toEqual([1, 2]);
    expect(phone.kinds).not.toContain("snapshot");
    expect((await clientAt(c, OUTSIDE)("GET /v1/kv")).json).toEqual({ buckets: [{ bucket: "b", records: 3 }] });
  }));

it("a bucket that moves takes the marks along, and what a device saw before the move counts as unseen", () =>
  withHome(["eu-"], async (c, phone) => {
    await put(c, OUTSIDE, "k", "old");
    await phone.hear(OUTSIDE);
    await phone.send(OUTSIDE, "1", [set("own", "first")]);
    const counts = numbered(6).map((key) => [edit(key, plus(1))]);
    for (const [i, items] of counts.entries()) await phone.sendOnly(OUTSIDE, `lost-${i}`, items);
    await phone.count(OUTSIDE, 1, "marked");
    const before = { seen: phone.token };

    await moved(c, OUTSIDE, "eu");
    await phone.hear(OUTSIDE);
    expect([phone.kinds[0], phone.marks]).toEqual(["snapshot", [1]]);
    expect(await phone.count(OUTSIDE, 1, "marked")).toBe(200);
    for (const [i, items] of counts.entries())
      expect(await phone.send(OUTSIDE, `lost-${i}`, items, before)).toBe("200 late");
    for (const key of ["k", "own"]) expect(await phone.send(OUTSIDE, key, [set(key, "mine")], before)).toBe("200 late");
    const once = Object.fromEntries([...numbered(6), "marked"].map((key) => [key, [1]]));
    expect(await standing(c, OUTSIDE)).toEqual({ ...once, k: ["mine", "old"], own: ["first", "mine"] });

    const inHome = { seen: phone.token };
    await moved(c, OUTSIDE, "everywhere");
    await phone.hear(OUTSIDE);
    expect(phone.marks).toContain(1);
    expect(await phone.send(OUTSIDE, "3", [set("k", "third")], inHome)).toBe("200 late");
    expect(await phone.send(OUTSIDE, "4", [set("k", "settled")])).toBe("200");
    expect((await standing(c, OUTSIDE)).k).toEqual(["settled"]);
  }));
