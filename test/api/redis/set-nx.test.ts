import { expect, it, vi } from "vitest";
import { RESERVATION_LEASE_MS } from "../../../src/replica/api.ts";
import { startOne } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { nodesIn, setHome } from "../../sim/homes.ts";
import { moved, setApart } from "../../sim/moves.ts";
import { connect, withRedis } from "./cluster.ts";
import type { Value } from "./resp.ts";

// SET NX with `redis.set_nx = majority`. life.ts sends it through random faults.

const MAJORITY = { "redis.set_nx": "majority" };
const UNKNOWN = /^-ERR outcome-unknown/;

/** Runs once the nodes have been up for so long that a majority of them can reserve a key. */
function withMajority(run: (c: SimCluster) => Promise<void>, options = {}): Promise<void> {
  return withRedis((c) => c.kernel.sleep(RESERVATION_LEASE_MS).then(() => run(c)), MAJORITY, options);
}

const sendTo = async (c: SimCluster, node: string, command: string): Promise<Value> =>
  (await connect(c, node)).send(command);

const readAtAll = (c: SimCluster, key: string): Promise<Value[]> =>
  Promise.all(c.names.map((node) => sendTo(c, node, `GET ${key}`)));

/** Collects `key=value` for each value that any node ever stores, and so could return by any protocol. */
function watchValues(c: SimCluster): Set<string> {
  const stored = new Set<string>();
  for (const node of c.names)
    c.replica(node).subscribe((event) => {
      if (event.kind !== "committed") return;
      for (const { content } of event.row.cells.values())
        if (content.kind === "register") stored.add(`${event.key.key}=${Buffer.from(content.bytes)}`);
    });
  return stored;
}

/** Runs `fault` when the node next has a reservation, before it writes. */
function afterReserving(c: SimCluster, node: string, fault: () => unknown): void {
  const { reservations } = c.replica(node);
  const reserve = reservations.reserve.bind(reservations);
  const spy = vi.spyOn(reservations, "reserve").mockImplementation(async (...args) => {
    const reservation = await reserve(...args);
    if (reservation) {
      spy.mockRestore();
      await fault();
    }
    return reservation;
  });
}

/** Races eu, which is far from the other nodes, against us, which starts later each time. Returns both replies. */
async function races(c: SimCluster): Promise<Value[][]> {
  const far = { lossPercent: 0, duplicatePercent: 0, reorderPercent: 0, delayMs: 400, jitterMs: 5 };
  for (const other of ["us", "ap"]) {
    c.kernel.links.setQuality("eu", other, far);
    c.kernel.links.setQuality(other, "eu", far);
  }
  const race = async (at: number): Promise<Value[]> => {
    const atEu = sendTo(c, "eu", `SET k${at} eu NX`);
    await c.kernel.sleep(100 * at);
    return Promise.all([atEu, sendTo(c, "us", `SET k${at} us NX`)]);
  };
  return Promise.all(Array.from({ length: 25 }, (_, at) => race(at)));
}

it("no node ever stores the value of a client that loses", () =>
  withMajority(async (c) => {
    const stored = watchValues(c);
    const replies = await races(c);
    await c.converged();
    expect(new Set(replies.map((pair) => JSON.stringify(pair)))).toEqual(new Set(['["+OK",null]', '[null,"+OK"]']));
    expect(stored).toEqual(new Set(replies.map(([atEu], at) => `k${at}=${atEu ? "eu" : "us"}`)));
  }));

it.each([
  ["text", "winner EX 600"],
  ["9", "1"],
  ["9", "winner"],
])("the value %s of a node that crashes as it writes doesn't displace a later SET NX of %s", (first, second) =>
  withMajority(async (c) => {
    c.member("eu").node?.clock.jump(400);
    afterReserving(c, "eu", () => setApart(c, "eu"));
    const crashed = sendTo(c, "eu", `SET lock ${first} NX EX 60`);
    await c.kernel.sleep(1_000);
    expect(await sendTo(c, "eu", "GET lock")).toBe(first);
    c.crash("eu");
    expect(await crashed).toBe("closed");
    expect(await sendTo(c, "us", `SET lock ${second} NX`)).toBe("+OK");
    c.heal();
    await c.startAll();
    await c.converged();
    const winners = c.names.map(() => second.split(" ")[0]);
    expect(await readAtAll(c, "lock")).toEqual(winners);
    await c.kernel.sleep(60_000);
    expect(await readAtAll(c, "lock")).toEqual(winners);
  }),
);

it("a node that is cut off as it writes withdraws its value", () =>
  withMajority(async (c) => {
    afterReserving(c, "eu", () => setApart(c, "eu"));
    expect(await sendTo(c, "eu", "SET lock eu NX")).toMatch(UNKNOWN);
    expect(await sendTo(c, "us", "SET lock us NX")).toBe("+OK");
    expect(await sendTo(c, "eu", "GET lock")).toBe(null);
    c.heal();
    await c.converged();
    expect(await readAtAll(c, "lock")).toEqual(["us", "us", "us"]);
  }));

it("a node that pauses beyond its lease writes nothing, although it hasn't received the next winner's value", () =>
  withMajority(async (c) => {
    const stored = watchValues(c);
    afterReserving(c, "eu", async () => {
      setApart(c, "eu");
      expect(await sendTo(c, "us", "SET lock us NX")).toBe("+OK");
    });
    expect(await sendTo(c, "eu", "SET lock eu NX")).toMatch(/^-UNAVAILABLE /);
    expect(stored).toEqual(new Set(["lock=us"]));
  }));

it("an owner that restarts doesn't help to reserve a key a second time", () =>
  withMajority(async (c) => {
    const key = { bucket: "redis", key: "lock" };
    const reserveAt = (node: string) => c.replica(node).reservations.reserve(key, 0);
    c.kernel.cut("eu", "us");
    const first = await reserveAt("eu");
    c.crash("ap");
    await startOne(c, "ap");
    await c.until(() => c.replica("ap").connectivity() === "full", 2_000, "ap has caught up");
    await c.kernel.sleep(500);
    const second = reserveAt("us");
    await c.kernel.sleep(200);
    expect(first?.allowsWrite()).toBe(true);
    expect(await second).toBe(null);
    expect(await sendTo(c, "us", "SET lock us NX")).toBe("+OK");
  }));

it("a SET NX whose value meets that of a plain SET reports an unknown outcome, and leaves the other value", () =>
  withMajority(async (c) => {
    const us = await connect(c, "us");
    afterReserving(c, "eu", () => void us.send("SET lock plain"));
    expect(await sendTo(c, "eu", "SET lock eu NX")).toMatch(UNKNOWN);
    await c.converged();
    expect(await readAtAll(c, "lock")).toEqual(["plain", "plain", "plain"]);
  }));

it("a node has at most 512 reservations at another, and more once it releases some", () =>
  withMajority(async (c) => {
    const reserve = (at: number) => c.replica("eu").reservations.reserve({ bucket: "redis", key: `k${at}` }, 0);
    const reservations = await Promise.all(Array.from({ length: 520 }, (_, at) => reserve(at)));
    expect(reservations.filter((reservation) => reservation !== null)).toHaveLength(512);
    const waiting = sendTo(c, "eu", "SET lock eu NX");
    await c.kernel.sleep(1_000);
    reservations[0]?.release();
    expect(await waiting).toBe("+OK");
  }));

it("clients at all nodes take a lock in turns while its bucket moves", () =>
  withMajority(
    async (c) => {
      await setHome(c, "eu", { buckets: ["eu-"], regions: { eu: 3 }, shards: 2 });
      // Only a bucket with a record can move, and the lock may be free at that moment.
      await (await connect(c, "eu1")).send("SET other 1");
      let [isMoving, holders] = [true, 0];
      const turns = { before: 0, after: 0 };
      const takeTurns = async (node: string): Promise<void> => {
        const client = await connect(c, node);
        while (turns.after < 10) {
          const reply = await client.send(`SET lock ${node} NX EX 5`);
          if (reply === "+OK") {
            expect(++holders).toBe(1);
            turns[isMoving ? "before" : "after"]++;
            await c.kernel.sleep(100);
            holders--;
            await client.send("DEL lock");
          }
          await c.kernel.sleep(50);
        }
      };
      const clients = Promise.all(c.names.map(takeTurns));
      await c.kernel.sleep(RESERVATION_LEASE_MS / 2);
      expect(turns.before, "a released reservation doesn't delay the next turn").toBeGreaterThan(3);
      await moved(c, "eu1", "eu", "redis");
      isMoving = false;
      await clients;
    },
    { nodes: nodesIn({ eu: 3, us: 1 }) },
  ));
