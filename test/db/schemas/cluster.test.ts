import { expect, it } from "vitest";
import { EDGE } from "../../cluster/followers/kit.ts";
import {
  clientAt,
  holdersOfKey,
  keysIn,
  numbered,
  OUTSIDE,
  pagesOf,
  puts,
  withHome,
} from "../../cluster/placement/records-kit.ts";
import { joinFollower } from "../../sim/followers.ts";

const KEYS = numbered(24);

it("a schema reaches each node and outlasts a restart, and a scan names the shards that it lacks", () =>
  withHome(2, { regions: { eu: 1 } }, async (c) => {
    await joinFollower(c, EDGE);
    const [outside, edge] = [clientAt(c, OUTSIDE), clientAt(c, EDGE.name)];
    await outside("POST /v1/batch", { items: puts("homed", KEYS) });
    expect(keysIn(await edge("POST /v1/schemas/homed/try", { type: "number" }))).toEqual(KEYS);
    expect((await edge("PUT /v1/schemas/homed", { type: "number" })).status).toBe(200);
    await c.kernel.sleep(1_000);
    const clients = [edge, ...c.names.map((node) => clientAt(c, node))];
    expect(keysIn(...(await pagesOf(clients, "/v1/invalid-records?limit=5")))).toEqual(KEYS);
    for (const ask of clients)
      expect(await ask("PUT /v1/kv/homed/new", {})).toMatchObject({ status: 422, json: { schema: "homed" } });

    const left = KEYS.filter((key) => !holdersOfKey(c, key).includes("eu2"));
    c.crash("eu2", "machine");
    const whole = await outside("GET /v1/invalid-records");
    expect(whole).toMatchObject({ status: 503, json: { missing: expect.arrayContaining([expect.any(String)]) } });
    const partial = await outside("GET /v1/invalid-records?partial");
    expect([keysIn(partial), partial.json.missing]).toEqual([left, whole.json.missing]);

    await c.start("eu2");
    await c.kernel.sleep(5_000);
    expect(keysIn(await clientAt(c, "eu2")("GET /v1/invalid-records"))).toEqual(KEYS);
  }));

it("a node outside a home that refuses it shows none of its invalid records, and says so", () =>
  withHome(1, { outside: "refuse" }, async (c) => {
    const [inside, outside] = [clientAt(c, "eu1"), clientAt(c, OUTSIDE)];
    await inside("PUT /v1/kv/homed/k", "1");
    await outside("PUT /v1/schemas/homed", false);
    await c.kernel.sleep(1_000);
    expect((await outside("GET /v1/invalid-records")).json).toMatchObject({ items: [], leftOut: ["eu"] });
    expect((await outside("GET /v1/invalid-records?bucket=homed")).status).toBe(421);
    expect(keysIn(await inside("GET /v1/invalid-records"))).toEqual(["k"]);
  }));

it("a file is checked as its manifest, and a node in a cut checks by the schema that it knows", () =>
  withHome(1, {}, async (c) => {
    const [eu, us] = [clientAt(c, "eu1"), clientAt(c, OUTSIDE)];
    const photo = { required: ["$file"], properties: { size: { maximum: 4 }, type: { pattern: "^image/" } } };
    await us("PUT /v1/schemas/app", { properties: { photo } });
    const attach = (bytes: string, type: string): ReturnType<typeof us> =>
      us("PUT /v1/files/app/k?field=photo", bytes, { "content-type": type });
    expect((await attach("12345", "image/png")).json).toMatchObject({ status: 422, field: "photo.size" });
    expect((await attach("1234", "text/html")).json).toMatchObject({ status: 422, field: "photo.type" });
    expect((await attach("1234", "image/png")).status).toBeLessThan(300);

    c.cutRegion("us");
    await c.kernel.sleep(10_000);
    expect((await eu("PUT /v1/schemas/app", { required: ["photo"] })).status).toBe(200);
    expect((await us("PUT /v1/kv/app/in-cut", {})).status).toBe(204);
    c.heal();
    await c.kernel.sleep(15_000);
    expect(keysIn(await eu("GET /v1/invalid-records"))).toEqual(["in-cut"]);
    expect((await us("PUT /v1/kv/app/later", {})).status).toBe(422);
  }));
