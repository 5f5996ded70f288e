import { expect, it, vi } from "vitest";
import { Blocks } from "../../../crdt/blocks.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { connect, ONE_NODE, withRedis } from "./cluster.ts";

// SCARD and HLEN of large records.

const names = (from: number, count: number): string[] => Array.from({ length: count }, (_, i) => `m${from + i}`);

it("the counts equal those of the members and fields, through concurrent writes and expiry", () =>
  withRedis(async (c) => {
    const rng = seededRng(1);
    const clients = await Promise.all(c.names.map((name) => connect(c, name)));
    const some = (): string[] => names(rng.below(300), 1 + rng.below(100));
    const writes = [
      () => ["SADD", "set", ...some()],
      () => ["SADD", "set", ...some()],
      () => ["SREM", "set", ...some()],
      () => ["HSET", "hash", ...some().flatMap((name) => [name, "1"])],
      () => ["HINCRBY", "hash", `m${rng.below(300)}`, "1"],
      () => ["HDEL", "hash", ...some().slice(0, 30)],
      () => ["PEXPIRE", rng.below(2) ? "set" : "hash", "1500"],
    ];
    const checkWith = async (client: (typeof clients)[number]): Promise<void> => {
      await client.send(writes[rng.below(writes.length)]?.() ?? []);
      const replies = await client.pipeline("MULTI", "SCARD set", "HLEN hash", "SMEMBERS set", "HKEYS hash", "EXEC");
      const [members, fields, ...lists] = replies.at(-1) as [number, number, string[], string[]];
      expect([members, fields]).toEqual(lists.map(({ length }) => length));
    };
    for (let round = 0; round < 40; round++) {
      await Promise.all(clients.map(checkWith));
      await c.kernel.sleep(rng.below(200));
    }
  }));

it.each([
  ["SCARD k", (added: string[]) => ["SADD", "k", ...added]],
  ["HLEN k", (added: string[]) => ["HSET", "k", ...added.flatMap((name) => [name, "v"])]],
])("%s doesn't read all cells again after a write, with or without a TTL", (count, adding) =>
  withRedis(
    async (c) => {
      const client = await connect(c, "eu");
      for (const from of [0, 1_000]) await client.send(adding(names(from, 1_000)));
      expect(await client.send(count)).toBe(2_000);
      for (const [at, change] of ["PERSIST k", "EXPIRE k 100", "EXPIRE k 200"].entries()) {
        await client.pipeline(change, adding([`new${at}`]));
        await c.kernel.sleep(1_000);
        const all = vi.spyOn(Blocks.prototype, "all");
        const [reply, scans] = [await client.send(count), all.mock.calls.length];
        all.mockRestore();
        expect({ change, reply, scans }).toEqual({ change, reply: 2_001 + at, scans: 0 });
      }
    },
    {},
    ONE_NODE,
  ),
);
