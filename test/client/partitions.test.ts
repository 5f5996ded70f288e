import { afterEach, beforeAll, expect, test } from "vitest";
import type { MapOf, ReadOptions, Register, Starling } from "../../src/client/index.ts";
import { lock } from "../../src/client/lock.ts";
import type { SimCluster } from "../sim/cluster.ts";
import { settled } from "../sim/homes.ts";
import { clientOf, threeRegions } from "./simulated.ts";

// Read levels, locks and conflicts of the client, in a cluster whose region eu gets cut off.

let cluster: SimCluster;
beforeAll(async () => {
  cluster = await threeRegions();
});

async function heal(): Promise<void> {
  cluster.heal();
  await cluster.kernel.run(() => settled(cluster));
}
afterEach(heal);

/** Each way to read the record `k`. */
function readsOf(starling: Starling, name: string, options: ReadOptions): (() => Promise<unknown>)[] {
  const bucket = starling.bucket(name);
  return [
    () => bucket.at("k").get(options),
    async () => (await bucket.at("k").read(options)).value,
    async () => (await bucket.getAll(["k", "other"], options)).get("k"),
    async () => (await Array.fromAsync(bucket.entries("k", options)))[0]?.[1],
  ];
}

test.each(["plain", "homed"])("a read of %s meets both its level and its session, or rejects", async (name) => {
  const [eu, us] = [clientOf(cluster, "eu1"), clientOf(cluster, "us1")];
  await eu.bucket(name).at("k").set("old", { durable: "all" });
  cluster.cutRegion("eu");
  await us.bucket(name).at("k").set("new", { durable: "quorum" });
  for (const reader of [eu, eu.withSession(), clientOf(cluster, "eu1", { session: eu.session, evenIfOlder: true })])
    for (const read of readsOf(reader, name, { level: "quorum" }))
      await expect(read()).rejects.toMatchObject({ slug: "level-not-met" });
  for (const level of ["node", "session", "local-quorum"] as const)
    for (const read of readsOf(eu.withSession(), name, { level })) expect(await read()).toBe("old");
  for (const read of readsOf(us, name, { level: "quorum" })) expect(await read()).toBe("new");

  // A majority doesn't have this write.
  await eu.bucket(name).at("k").set("only in eu");
  const moved = us.withSession(eu.session);
  for (const read of readsOf(moved, name, { level: "quorum" }))
    await expect(read()).rejects.toMatchObject({ slug: "session-not-met" });
  for (const read of readsOf(moved, name, { level: "quorum", evenIfOlder: true })) expect(await read()).toBe("new");
  for (const reader of [us, us.withSession()])
    for (const read of readsOf(reader, name, { level: "quorom" as never }))
      await expect(read()).rejects.toMatchObject({ slug: "bad-level" });
});

test("the workers of a region that is cut off share a lock at local-quorum, and get none at quorum", async () => {
  cluster.cutRegion("eu");
  const [ada, bob] = [clientOf(cluster, "eu1"), clientOf(cluster, "eu2")];
  const refusal = await lock(ada, "job/eu/1").catch((error: Error) => error);
  expect(refusal).toMatchObject({ name: "StarlingError", slug: "level-not-met" });
  expect(String(refusal)).toContain("level=local-quorum");
  expect(String(refusal)).not.toMatch(/\b[rw]=/);
  const options = { level: "local-quorum", ttl: "1h" } as const;
  {
    await using held = await lock(ada, "job/eu/1", { ...options, holder: "ada" });
    await expect(lock(bob, "job/eu/1", options)).rejects.toMatchObject({
      slug: "lock-held",
      problem: { holder: "ada" },
    });
    expect(held.signal.aborted).toBe(false);
  }
  await (await lock(bob, "job/eu/1", options)).release();
});

test("the read of a map has its conflicts by field, and no field's value as a sibling", async () => {
  type Desk = { ticket: MapOf<{ status: Register<string>; owner: Register<string>; subject: Register<string> }> };
  const [eu, us] = [clientOf(cluster, "eu1").bucket<Desk>("desk"), clientOf(cluster, "us1").bucket<Desk>("desk")];
  await eu.at("ticket").edit((ticket) => ticket.subject.set("Printer"), { durable: "all" });
  expect((await eu.at("ticket").read()).conflicts).toEqual([]);
  cluster.cutRegion("eu");
  for (const [desk, status, owner] of [
    [eu, "closed", "bob"],
    [us, "pending", "zoe"],
  ] as const)
    await desk.at("ticket").edit((ticket) => {
      ticket.status.set(status);
      ticket.owner.set(owner);
    });
  await heal();
  const read = await eu.at("ticket").read({ level: "all" });
  expect(Object.fromEntries(read.conflicts.map(({ path, values }) => [path, values.toSorted()]))).toEqual({
    owner: ["bob", "zoe"],
    status: ["closed", "pending"],
  });
  expect(read).toMatchObject({ siblings: [read.value] });
});
