import { expect, it } from "vitest";
import { newestState } from "../../sim/homes.ts";
import { type Ask, clientAt, keysIn, numbered, OUTSIDE, puts, withHome } from "./records-kit.ts";

const TENANTS = numbered(8, "t");
const keysOf = (tenant: string): string[] => [
  `ticket/${tenant}/1`,
  `comment/${tenant}/1/2`,
  `tenant/${tenant}`,
  tenant,
];

async function expectGroups(ask: Ask): Promise<void> {
  for (const tenant of TENANTS) {
    const batch = await ask("POST /v1/batch?atomic", { items: puts("homed", keysOf(tenant)) });
    expect([tenant, batch.status]).toEqual([tenant, 200]);
  }
  const tickets = TENANTS.map((tenant) => `ticket/${tenant}/1`);
  expect((await ask("POST /v1/batch?atomic", { items: puts("homed", tickets) })).json).toMatchObject({
    type: "apart",
    segment: 2,
    detail: expect.stringContaining("the same segment 2"),
  });
  for (const prefix of ["", "ticket/", "ticket/t", "ticket/t0003/", "tenant/t0003"]) {
    const wanted = TENANTS.flatMap(keysOf).filter((key) => key.startsWith(prefix));
    expect(keysIn(await ask(`GET /v1/kv/homed?prefix=${prefix}&r=all`))).toEqual(wanted.sort());
  }
}

it("a tenant's records share a batch, tenants spread over the shards, and a resharding keeps both", () =>
  withHome(1, { together: "/", segment: 2 }, async (c) => {
    const ask = clientAt(c, OUTSIDE);
    await expectGroups(ask);
    expect((await ask("PUT /cluster/homes/eu", { shards: 2 })).json).toMatchObject({ shards: 2, segment: 2 });
    await c.until(() => !newestState(c).sharding?.resharding, 300_000, "the end of the resharding");
    await c.kernel.sleep(2_000);
    await expectGroups(ask);
  }));

it("the segment needs together, can't change, and gives older clients no map", () =>
  withHome(2, { together: "/", segment: 2 }, async (c) => {
    const ask = clientAt(c, "eu1");
    for (const change of [{ segment: 1 }, { segment: 3 }, { segment: 3, shards: 8 }])
      expect((await ask("PUT /cluster/homes/eu", change)).json.type).toBe("home-fixed");
    expect((await ask("PUT /cluster/homes/eu", { outside: "refuse" })).json.segment).toBe(2);
    const other = { regions: { us: 1 }, shards: 1 };
    expect((await ask("PUT /cluster/homes/us", { ...other, segment: 2 })).json.detail).toContain("needs `together`");
    const first = await ask("PUT /cluster/homes/us", { ...other, together: "/", segment: 1 });
    expect([first.status, first.json.segment]).toEqual([200, undefined]);
    expect((await ask("GET /v1/buckets/homed/shards")).json).toMatchObject({
      seed: null,
      shards: [],
      bySegment: { together: "/", segment: 2 },
    });
  }));
