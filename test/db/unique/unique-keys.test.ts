import { expect, it } from "vitest";
import { RESERVATION_LEASE_MS } from "../../../src/replica/api.ts";
import { connect, withRedis } from "../../api/redis/cluster.ts";
import { clientAt, type Reply } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { setApart } from "../../sim/moves.ts";

const KEY = "/v1/kv/redis/user/ada";
const NEW = { "if-none-match": "*" };

/** The bucket is also the Redis port's first database. */
function withUniqueKeys(run: (c: SimCluster) => Promise<void>): Promise<void> {
  return withRedis(async (c) => {
    expect((await clientAt(c, "eu")("PUT /v1/buckets/redis", { unique: ["user/"] })).json.unique).toEqual(["user/"]);
    await c.kernel.sleep(RESERVATION_LEASE_MS);
    await run(c);
  });
}

const create = (c: SimCluster, node: string, value: unknown, query = ""): Promise<Reply> =>
  clientAt(c, node)(`PUT ${KEY}${query}`, JSON.stringify(value), { ...NEW, "idempotency-key": `create ${value}` });
const outcomeOf = ({ status, json }: Reply): string | number => json?.type ?? status;
const valuesAtAll = (c: SimCluster): Promise<string[]> =>
  Promise.all(c.names.map(async (node) => (await clientAt(c, node)(`GET ${KEY}`)).text));

/** Cuts the node off in the moment in which it has written the key's value. */
function cutAtWrite(c: SimCluster, node: string): void {
  const stop = c.replica(node).subscribe((event) => {
    if (event.kind !== "committed" || event.row.cells.size === 0) return;
    setApart(c, node);
    stop();
  });
}

it("a race has one winner, and each retry gets its first outcome at any node, also after a delete", () =>
  withUniqueKeys(async (c) => {
    const first = (await Promise.all(c.names.map((node) => create(c, node, node)))).map(outcomeOf);
    expect(first.toSorted()).toEqual([204, "key-taken", "key-taken"]);
    await clientAt(c, "eu")(`DELETE ${KEY}?w=all`);
    for (const node of c.names)
      expect((await Promise.all(c.names.map((name) => create(c, node, name)))).map(outcomeOf)).toEqual(first);
    expect(outcomeOf(await create(c, "us", "next"))).toBe(204);
  }));

it("a node without a majority creates no unique key, but updates one, and creates other keys", () =>
  withUniqueKeys(async (c) => {
    await create(c, "eu", "first", "?w=all");
    setApart(c, "eu");
    const eu = clientAt(c, "eu");
    expect(await eu("PUT /v1/kv/redis/user/bob", 1, NEW)).toMatchObject({
      status: 503,
      json: { type: "level-not-met" },
    });
    expect((await eu(`PUT ${KEY}`, '"second"')).status).toBe(204);
    expect((await eu("PUT /v1/kv/redis/other", 1, NEW)).status).toBe(204);
    expect(outcomeOf(await eu("PUT /v1/buckets/more", { unique: [""] }))).toBe("members-away");
    c.heal();
    await c.converged();
    expect(await valuesAtAll(c)).toEqual(c.names.map(() => '"second"'));
    expect((await eu("GET /v1/kv/redis/user/bob")).json.type).toBe("unknown");
  }));

it.each(["lww", "fww", "max", "siblings"])("under %s, the value of a crashed contender never shows again", (show) =>
  withUniqueKeys(async (c) => {
    await clientAt(c, "eu")("PUT /v1/policies/redis", { show });
    if (show === "lww") c.member("eu").node?.clock.jump(3_600_000);
    cutAtWrite(c, "eu");
    const crashed = create(c, "eu", "zoe").catch(() => null);
    await c.until(() => c.replica("eu").connectivity() === "partial", 10_000, "eu is cut off");
    expect((await clientAt(c, "eu")(`GET ${KEY}`)).text).toBe('"zoe"');
    c.crash("eu");
    await crashed;
    expect(outcomeOf(await create(c, "us", "ada"))).toBe(204);
    c.heal();
    await c.startAll();
    await c.converged();
    expect(await valuesAtAll(c)).toEqual(c.names.map(() => '"ada"'));
    await clientAt(c, "us")(`DELETE ${KEY}?w=all`);
    await c.kernel.sleep(120_000);
    expect(outcomeOf(await create(c, "eu", "zoe"))).toBe("key-taken");
    expect((await clientAt(c, "eu")(`GET ${KEY}`)).status).toBe(404);
  }),
);

it("an update of a deleted record stays out of the next one, and the journal keeps it", () =>
  withUniqueKeys(async (c) => {
    const [eu, us] = [clientAt(c, "eu"), clientAt(c, "us")];
    const edit = (field: string, by: number) => ({ ops: [{ op: "update", field, ops: [{ op: "increment", by }] }] });
    const ops = "POST /v1/ops/redis/user/ada";
    const context = (await eu(`${ops}?w=all`, edit("logins", 1), NEW)).headers.get("starling-context") ?? "";
    setApart(c, "eu");
    await eu(ops, edit("logins", 10));
    await eu(ops, edit("secrets", 7));
    await us(`DELETE ${KEY}?w=quorum`);
    expect((await us(ops, edit("logins", 100), NEW)).status).toBe(200);
    c.heal();
    await c.converged();
    expect(await valuesAtAll(c)).toEqual(c.names.map(() => '{"logins":100}'));
    expect(outcomeOf(await eu(ops, edit("secrets", 1), { "starling-context": context }))).toBe("record-replaced");
    await eu(`${ops}?w=all`, edit("logins", 1));
    await c.kernel.sleep(120_000);
    expect(await valuesAtAll(c)).toEqual(c.names.map(() => '{"logins":101}'));
    const journal = await Array.fromAsync(c.replica("us").journal({ limit: 10 }));
    expect(journal.map(({ body }) => Buffer.from(body).toString()).join()).toContain("another record has it");
  }));

it("concurrent updates of one record are a conflict, and a stale context of that record is accepted", () =>
  withUniqueKeys(async (c) => {
    const based = {
      "starling-context": (await create(c, "eu", "first", "?w=all")).headers.get("starling-context") ?? "",
    };
    for (const node of ["eu", "us"]) await clientAt(c, node)(`PUT ${KEY}?w=all`, `"${node}"`, based);
    const { json } = await clientAt(c, "ap")(`GET ${KEY}?view=record`);
    expect(json.siblings.map(({ value }: { value: string }) => value).sort()).toEqual(["eu", "us"]);
  }));

it("no other write creates a unique key", () =>
  withUniqueKeys(async (c) => {
    const eu = clientAt(c, "eu");
    const item = { action: "put", bucket: "redis", key: "user/ada", value: 1, ifNoneMatch: "*" };
    const replies = [
      await eu(`PUT ${KEY}`, 1),
      await eu(`PATCH ${KEY}`, { a: 1 }, { "content-type": "application/merge-patch+json" }),
      await eu("POST /v1/batch", { items: [item] }),
      await eu("POST /v1/batch?atomic", { items: [item] }),
      await eu("POST /v1/import", '{"bucket":"redis","key":"user/ada","value":1}\n'),
    ];
    for (const { text } of replies) expect(text).toContain("unique-key");
    const redis = await connect(c, "eu");
    for (const command of ["SET user/ada 1 NX", "INCR user/ada", "EVAL return(redis.call('set','user/ada',1)) 0"])
      expect(await redis.send(command)).toMatch(/^-.*this key is unique/);
    expect((await eu(`GET ${KEY}`)).status).toBe(404);
  }));

it("an expired record frees its key, but not because one clock is ahead", () =>
  withUniqueKeys(async (c) => {
    await create(c, "eu", "first", "?ttl=60s&w=all");
    c.member("us").node?.clock.jump(120_000);
    await c.kernel.sleep(5_000);
    expect((await create(c, "us", "early")).status).toBeGreaterThan(400);
    c.member("us").node?.clock.jump(-120_000);
    await c.kernel.sleep(70_000);
    expect(outcomeOf(await create(c, "ap", "next", "?w=all"))).toBe(204);
    expect(await valuesAtAll(c)).toEqual(c.names.map(() => '"next"'));
  }));

it("a plain write can create the key once its prefix is no longer unique", () =>
  withUniqueKeys(async (c) => {
    const eu = clientAt(c, "eu");
    c.crash("ap");
    await create(c, "eu", "first");
    await eu(`DELETE ${KEY}`);
    await eu("PUT /v1/buckets/redis", { unique: null });
    await eu(`PUT ${KEY}`, '"plain"');
    expect((await eu(`GET ${KEY}`)).text).toBe('"plain"');
  }));
