import { expect, it } from "vitest";
import { get } from "../../sim/scenarios/kit.ts";
import { increment, inScene, type Scene } from "./kit.ts";

// Concurrent values with different TTLs keep their own expiry times.

const expiryOf = async (scene: Scene, request: string, body?: unknown, node = "eu1"): Promise<string | null> =>
  (await scene.must(node, request, body)).headers.get("starling-expires");

it("the winner of a conflict keeps its expiry time", () =>
  inScene(async (scene, c) => {
    await scene.must("eu1", "PUT /v1/policies/settled", { show: "lww", settle: true });
    await scene.replicate();
    c.cutRegion("us");
    const given = new Map<string, string | null>();
    for (const [place, older, newer] of [
      ["settled/k", "", "?ttl=1h"],
      ["b/short", "?ttl=9h", "?ttl=1h"],
      ["b/endless", "?ttl=1h", ""],
    ] as const) {
      await scene.must("us1", `PUT /v1/kv/${place}${older}`, 1);
      await scene.replicate();
      given.set(place, await expiryOf(scene, `PUT /v1/kv/${place}${newer}`, 2));
    }
    await scene.heal();
    for (const [place, expires] of given) {
      const { headers } = await scene.must("eu1", `GET /v1/kv/${place}`);
      expect([place, headers.get("starling-expires")]).toEqual([place, expires]);
      const id = headers.get("starling-conflict");
      expect(id === null).toBe(place === "settled/k");
      if (id) await scene.must("eu1", `POST /v1/conflicts/${id}/resolve`, { take: "shown" });
      expect([place, await expiryOf(scene, `GET /v1/kv/${place}`)]).toEqual([place, expires]);
    }
  }));

it("an export and an import keep the parts of a counter that was created twice", () =>
  inScene(async (scene, c) => {
    c.cutRegion("us");
    const first = await expiryOf(scene, "POST /v1/ops/b/k?ttl=60s", { ops: [increment(3)] });
    await scene.must("us1", "POST /v1/ops/b/k?ttl=90s", { ops: [increment(2)] });
    await scene.heal();
    const { text } = await scene.must("eu1", "GET /v1/export?bucket=b");
    await scene.must("eu1", "POST /v1/import", text.replace('"key":"k"', '"key":"copy"'));
    expect([await expiryOf(scene, "GET /v1/kv/b/k"), await expiryOf(scene, "GET /v1/kv/b/copy")]).toEqual([
      first,
      first,
    ]);
    for (const [pauseMs, shown] of [
      [0, 5],
      [45_000, 2],
      [30_000, 404],
    ] as const) {
      await c.kernel.sleep(pauseMs);
      expect([await get(c, "eu1", "k"), await get(c, "eu1", "copy")]).toEqual([shown, shown]);
    }
  }));
