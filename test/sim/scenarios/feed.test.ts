import { describe, expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { seedsFor } from "../../seed.ts";
import { SimCluster } from "../cluster.ts";
import { allReady, del, everywhere, Follower, get, json, ops, put, said, shownAt } from "./kit.ts";

// What docs/build/change-feed.md promises to readers of `/v1/changes`, one situation each. All of them at once, at random: feed-moves.test.ts.

async function batch(c: SimCluster, node: string, items: readonly object[]): Promise<void> {
  const body = JSON.stringify({ items: items.map((item) => ({ bucket: "b", action: "ops", ...item })) });
  const answer = await c.request(node, { method: "POST", path: "/v1/batch?atomic", headers: json, body });
  if (answer.status !== 200) throw new Error(await said(answer));
}

async function setPolicy(c: SimCluster, show: string): Promise<void> {
  for (let tries = 0; ; tries++) {
    const body = JSON.stringify({ show });
    const answer = await c.request("eu", { method: "PUT", path: "/v1/policies/b", headers: json, body });
    if (answer.status === 200) return;
    if (tries > 20) throw new Error(await said(answer));
    await c.kernel.sleep(1_000);
  }
}

/** What a stream of events tells in its first second. */
async function firstEvents(
  c: SimCluster,
  ask: { readonly path: string; readonly headers?: Record<string, string> },
): Promise<string> {
  const { body } = await c.request("us", { method: "GET", headers: {}, ...ask });
  const reader = body?.getReader();
  const over = c.kernel.sleep(1_000).then(() => null);
  for (let text = ""; ;) {
    const next = await Promise.race([reader?.read(), over]);
    if (!next || next.done) {
      void reader?.cancel().catch(() => {}); // it ended by itself
      return text;
    }
    text += new TextDecoder().decode(next.value);
  }
}

describe("a reader of changes", () => {
  it.each(seedsFor("reader of changes", { regression: [1, 3], gate: 1, all: 2 }))(
    "that moves between healthy nodes ends with what they have, batches always whole (seed %i)",
    async (seed) => {
      const cluster = new SimCluster({ seed: 200 + seed });
      await cluster.kernel.run(async () => {
        await allReady(cluster);
        const rng = seededRng(seed);
        const reader = new Follower();
        const halves: number[] = [];
        reader.onToken = () => {
          const sum = [...reader.records.values()].reduce((all: number, value) => all + Number(value), 0);
          if (sum !== 0) halves.push(sum);
        };
        let over = false;
        const writers = cluster.names.map(async (name) => {
          while (!over) {
            const [from, to] = [rng.below(100), 100 + rng.below(100)];
            const [less, more] = [{ op: "decrement" }, { op: "increment" }];
            await batch(cluster, name, [
              { key: `k${from}`, ops: [less] },
              { key: `k${to}`, ops: [more] },
            ]);
            await cluster.kernel.sleep(rng.below(6));
          }
        });
        await reader.follow(cluster, "eu", 500);
        for (let i = 0; i < 40; i++)
          await reader.follow(cluster, cluster.names[rng.below(3)] ?? "eu", 20 + rng.below(150));
        over = true;
        await Promise.all(writers);
        await cluster.converged();
        for (const name of cluster.names) await reader.follow(cluster, name, 3_000);
        expect([...reader.records].sort()).toEqual([...(await shownAt(cluster, "eu"))].sort());
        expect(halves).toEqual([]);
      });
    },
  );

  it("that moves behind a cut is told the news there, and what it had missed once the cut is healed", async () => {
    const cluster = new SimCluster({ seed: 1 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      await ops(cluster, "eu", "visits", [{ op: "increment", by: 10 }]);
      await cluster.converged();
      cluster.cutRegion("us");
      await ops(cluster, "eu", "visits", [{ op: "increment", by: 5 }]);
      await put(cluster, "eu", "only there", 1);
      await ops(cluster, "us", "visits", [{ op: "increment", by: 1 }]);
      const reader = new Follower();
      await reader.follow(cluster, "eu", 1_000);
      expect(reader.records.get("visits")).toBe(15);
      await reader.follow(cluster, "us", 1_000);
      expect(Object.fromEntries(reader.records)).toEqual({ visits: 11, "only there": 1 });
      const following = reader.follow(cluster, "us", 20_000);
      cluster.heal();
      await cluster.converged();
      expect(await everywhere(cluster, "visits")).toEqual([16, 16, 16]);
      await following;
      expect(reader.records.get("visits")).toBe(16);
    });
  });

  it("that left a node behind a cut is told the rest at any other one", async () => {
    const cluster = new SimCluster({ seed: 4 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      cluster.cutRegion("us");
      await ops(cluster, "eu", "visits", [{ op: "increment", by: 5 }]);
      await ops(cluster, "us", "visits", [{ op: "increment", by: 1 }]);
      const reader = new Follower();
      for (const node of ["eu", "us"]) await reader.follow(cluster, node, 1_000);
      expect(reader.records.get("visits")).toBe(1);
      cluster.heal();
      await cluster.converged();
      await reader.follow(cluster, "ap", 1_000);
      expect(reader.records.get("visits")).toBe(6);
    });
  });

  it("is told nothing by a node that comes back with old data, until that has caught up", async () => {
    const cluster = new SimCluster({ seed: 18 });
    await cluster.kernel.run(async () => {
      await allReady(cluster);
      for (let i = 0; i < 40; i++) await put(cluster, "eu", `k${i}`, "old");
      await cluster.converged();
      cluster.crash("ap");
      for (let i = 0; i < 200; i++) await put(cluster, i % 2 ? "eu" : "us", `k${i % 40}`, "new");
      cluster.start("ap");
      const reader = new Follower();
      while (reader.told.length === 0) {
        await reader.follow(cluster, "ap", 100).catch(() => {}); // it is not up yet, or has old data
        await cluster.kernel.sleep(1);
      }
      expect(await get(cluster, "ap", "k1")).toBe("new");
      expect(reader.told.filter((line) => line.includes('"old"'))).toEqual([]);
    });
  });

  it("that was away when a record ended hears of that, also while a node is down", async () => {
    const cluster = new SimCluster({ seed: 2 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      await put(cluster, "eu", "session", "ann", "?ttl=20s");
      await put(cluster, "eu", "prolonged", "bob", "?ttl=20s");
      await cluster.converged();
      cluster.crash("ap");
      const reader = new Follower();
      await reader.follow(cluster, "eu", 1_000);
      await ops(cluster, "eu", "counted", [{ op: "increment" }], "?ttl=1h");
      await put(cluster, "eu", "prolonged", "bob", "?ttl=1h");
      expect([...reader.records.keys()].sort()).toEqual(["prolonged", "session"]);
      await cluster.kernel.sleep(120_000);
      expect(await get(cluster, "eu", "session")).toBe(404);
      await reader.follow(cluster, "us", 2_000);
      expect(Object.fromEntries(reader.records)).toEqual({ prolonged: "bob", counted: 1 });
    });
  });

  it("is told once that a record ended while it listens, and not again when that is removed", async () => {
    const cluster = new SimCluster({ seed: 5 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      await put(cluster, "eu", "session", "ann", "?ttl=5s");
      await cluster.converged();
      const readers = cluster.names.map((name) => ({ name, reader: new Follower() }));
      await Promise.all(readers.map(({ name, reader }) => reader.follow(cluster, name, 90_000)));
      expect(cluster.names.map((name) => cluster.replica(name).status().records)).toEqual([0, 0, 0]);
      for (const { reader } of readers)
        expect(reader.told).toEqual(["snapshot  undefined", 'record session "ann"', "deleted session undefined"]);
    });
  });

  it("is told again what a clock that was hours ahead had hidden, once that is right", async () => {
    const cluster = new SimCluster({ seed: 8 });
    await cluster.kernel.run(async () => {
      await allReady(cluster);
      await put(cluster, "eu", "session", "ann", "?ttl=30m");
      await cluster.converged();
      cluster.member("eu").node?.clock.jump(5 * 3_600_000);
      const reader = new Follower();
      const following = reader.follow(cluster, "eu", 1_000);
      await cluster.kernel.sleep(200);
      expect(Object.fromEntries(reader.records)).toEqual({});
      cluster.member("eu").node?.clock.jump(-5 * 3_600_000);
      await put(cluster, "eu", "other", 1);
      await following;
      expect(Object.fromEntries(reader.records)).toEqual({ session: "ann", other: 1 });
    });
  });

  it("is told that a record ended which a clock that was set back had shown again", async () => {
    const cluster = new SimCluster({ seed: 9 });
    await cluster.kernel.run(async () => {
      await allReady(cluster);
      await put(cluster, "us", "session", "ann", "?ttl=5s");
      await cluster.converged();
      const listener = new Follower();
      const listening = listener.follow(cluster, "eu", 60_000);
      await cluster.until(() => listener.told.includes("deleted session undefined"), 10_000, "it ended");
      cluster.member("eu").node?.clock.jump(-3_000);
      const reader = new Follower();
      await reader.follow(cluster, "eu", 60_000);
      expect(reader.told).toEqual(["snapshot  undefined", 'record session "ann"', "deleted session undefined"]);
      await listening;
      expect(Object.fromEntries(listener.records)).toEqual({});
    });
  });

  it("that was away while the policy changed is told what shows now", async () => {
    const cluster = new SimCluster({ seed: 3 });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      cluster.cutRegion("us");
      await put(cluster, "eu", "price", 9);
      await cluster.kernel.sleep(50);
      await put(cluster, "us", "price", 5);
      cluster.heal();
      await cluster.converged();
      const reader = new Follower();
      await reader.follow(cluster, "eu", 1_000);
      expect(reader.records.get("price")).toBe(5);
      await setPolicy(cluster, "max");
      const isShown = async (): Promise<boolean> => (await everywhere(cluster, "price")).every((shown) => shown === 9);
      for (let seconds = 0; !(await isShown()); seconds++) {
        expect(seconds).toBeLessThan(60);
        await cluster.kernel.sleep(1_000);
      }
      let tokens = 0;
      reader.onToken = () => {
        tokens += Number(reader.records.get("price") === 9);
      };
      await reader.follow(cluster, "us", 5_000);
      expect([reader.records.get("price"), tokens]).toEqual([9, 1]);
      await reader.follow(cluster, "ap", 5_000);
      expect(reader.told).toEqual([]);
    });
  });

  it("that was away for longer than the log reaches is told all records anew", async () => {
    const config = (one: ReturnType<SimCluster["config"]>): typeof one => {
      return { ...one, replication: { ...one.replication, historyMs: 10_000 } };
    };
    const cluster = new SimCluster({ seed: 6, config });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      for (const key of ["stays", "goes"]) await put(cluster, "eu", key, 1);
      const reader = new Follower();
      await reader.follow(cluster, "eu", 1_000);
      await del(cluster, "us", "goes");
      await reader.follow(cluster, "us", 1_000);
      expect(reader.told).toEqual(["deleted goes undefined"]);
      await put(cluster, "eu", "new", 1);
      await cluster.kernel.sleep(60_000);
      // Who loses its connection within this snapshot begins anew, though it asked to go on.
      const path = `/v1/changes?bucket=b&since=${reader.token}`;
      const events = await firstEvents(cluster, { path });
      expect(events).toContain("id: anew\nevent: snapshot");
      expect(await firstEvents(cluster, { path, headers: { "last-event-id": "anew" } })).toMatch(/^event: snapshot/);
      await reader.follow(cluster, "us", 1_000);
      expect(reader.told[0]).toBe("snapshot  undefined");
      expect([...reader.records.keys()].sort()).toEqual(["new", "stays"]);
    });
  });

  it.each([["eu"], ["eu", "us", "ap"]])(
    "that knows writes which a restored disk lost ends with what is left (%s %s %s)",
    async (...names) => {
      const cluster = new SimCluster({ seed: 7, nodes: names.map((name) => ({ name, region: name })) });
      await cluster.kernel.run(async () => {
        await cluster.startAll();
        await cluster.converged();
        for (const key of ["changed", "deleted", "same"]) await put(cluster, "eu", key, "first");
        await cluster.converged();
        const image = cluster.image("eu");
        cluster.cutRegion("eu");
        await put(cluster, "eu", "changed", "lost");
        await put(cluster, "eu", "added", "lost");
        await del(cluster, "eu", "deleted");
        const reader = new Follower();
        await reader.follow(cluster, "eu", 1_000);
        expect(Object.fromEntries(reader.records)).toEqual({ changed: "lost", added: "lost", same: "first" });
        cluster.crash("eu");
        // Another one that knows the same goes on at a node that stays up, and listens there all the time.
        const listener = new Follower();
        listener.token = reader.token;
        for (const [key, value] of reader.records) listener.records.set(key, value);
        const stays = names.at(-1) ?? "eu";
        const listening = stays === "eu" ? null : listener.follow(cluster, stays, 90_000);
        // What it sent into the cut is given up by then.
        await cluster.kernel.sleep(30_000);
        if (image) cluster.restoreImage("eu", image);
        cluster.heal();
        await cluster.startAll();
        await cluster.converged();
        await cluster.kernel.sleep(15_000);
        await reader.follow(cluster, stays, 1_000);
        const left = { changed: "first", deleted: "first", same: "first" };
        expect(Object.fromEntries(await shownAt(cluster, "eu"))).toEqual(left);
        expect(Object.fromEntries(reader.records)).toEqual(left);
        if (listening === null) return;
        await listening;
        expect(Object.fromEntries(listener.records)).toEqual(left);
      });
    },
  );
});
