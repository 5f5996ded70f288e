import { expect, it, onTestFinished, vi } from "vitest";
import { Claims } from "../../../src/api/s3/records/claims.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { seedsFor } from "../../seed.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { sendJson } from "../../sim/homes.ts";
import { pick } from "../../sim/workload.ts";
import { withBox } from "./box.ts";
import { type Client, content, md5, settled, textsOf } from "./client.ts";

const REGRESSION_SEEDS = [1];
const SEEDS = seedsFor("S3 locks", { regression: REGRESSION_SEEDS, gate: 1, all: 2, campaign: process.env.LOCK_SEEDS });

const lock = (at: Client, key = "lock"): Promise<string> =>
  at.tries(`PUT /box/${key}`, at.node, { "if-none-match": "*" });

async function claimsAt(c: SimCluster, node: string): Promise<{ bucket: string; key: string }[]> {
  const { rows } = await c
    .replica(node)
    .scan({ bucket: "box", prefix: "\u{10FFFF}s3/claims", limit: 9, maxBytes: 1e6 });
  return rows.map(({ bucket, key }) => ({ bucket, key }));
}

async function untilClaimed(c: SimCluster, at: string): Promise<void> {
  while ((await claimsAt(c, at)).length === 0) await c.kernel.sleep(1);
}

it("the holder of a lock reads what the holder before wrote in a region to which there is no link", () =>
  withBox(1, async ([eu, us], c) => {
    c.kernel.cut("eu", "us");
    let last: string | undefined;
    for (const [turn, at] of [eu, us, eu, us].entries()) {
      expect(await lock(at)).toBe("200");
      expect((await at.ask("HEAD /box/state")).headers.get("etag")?.slice(1, -1)).toBe(last);
      expect(textsOf(await at.ask("GET /box?prefix=turn"), "Key").length).toBe(turn);
      await Promise.all([at.ask("PUT /box/state", `${turn}`), at.ask(`PUT /box/turn${turn}`, "")]);
      last = md5(`${turn}`);
      expect(await at.tries("DELETE /box/lock")).toBe("204");
    }
  }));

it("a lock is given up only when a majority has its holder's writes, so they outlive the holder's node", () =>
  withBox(2, async ([eu, us], c) => {
    await lock(eu);
    c.cutRegion("eu");
    const state = content("state", 3 * 2 ** 20);
    expect([
      await eu.tries("PUT /box/state", state),
      await eu.tries("DELETE /box/lock"),
      await eu.tries("PUT /box/lock", "free"),
      (await eu.ask("GET /box/lock")).text,
    ]).toEqual(["200", "503 SlowDown", "503 SlowDown", "eu"]);
    c.heal();
    while ((await eu.tries("DELETE /box/lock")) !== "204") await c.kernel.sleep(10);
    c.crash("eu");
    expect([await lock(us), md5((await us.ask("GET /box/state")).bytes)]).toEqual(["200", md5(state)]);
  }));

it("each key can be locked while any one node is down, also before the others have noticed", () =>
  withBox(3, async (clients, c) => {
    for (const down of clients) {
      c.cutNode(down.node);
      const others = clients.filter((one) => one !== down);
      const keys = [..."abcdefgh"].map((key) => `${down.node}-${key}`);
      const tried = await Promise.all(keys.map((key) => Promise.all(others.map((at) => lock(at, key)))));
      expect(tried.map((both) => both.sort())).toEqual(keys.map(() => ["200", "412 PreconditionFailed"]));
      c.heal();
      await c.converged();
    }
    expect(await claimsAt(c, "eu")).toEqual([]);
  }));

it("a node that dies in the middle of a conditional write holds up that key for a while only", () =>
  withBox(4, async ([eu, us], c) => {
    const dying = lock(eu).catch(() => "no answer");
    await untilClaimed(c, "us");
    c.crash("eu");
    expect([await lock(us), await dying, await claimsAt(c, "us")]).toEqual(["200", "no answer", []]);
  }));

it.each(["PUT", "DELETE"])(
  "a PUT and a %s on one condition don't both succeed, even if both nodes think it is their turn",
  (method) =>
    withBox(5, async ([eu, us], c) => {
      const noClaims = vi.spyOn(Claims.prototype, "holding").mockImplementation((_, __, work) => work());
      onTestFinished(() => noClaims.mockRestore());
      const conflicts: string[] = [];
      for (const laterMs of [0, 20, 40, 80, 160]) {
        await eu.ask(`PUT /box/${laterMs}`, "old");
        await c.converged();
        const swap = (at: Client, how: string): Promise<string> =>
          at.tries(`${how} /box/${laterMs}`, how === "PUT" ? at.node : undefined, { "if-match": md5("old") });
        const tried = await Promise.all([swap(eu, method), c.kernel.sleep(laterMs).then(() => swap(us, "PUT"))]);
        expect(tried.filter((outcome) => outcome < "300").length).toBeLessThan(2);
        conflicts.push(...tried.filter((outcome) => outcome.startsWith("409")));
      }
      expect(conflicts).toContain("409 ConditionalRequestConflict");
    }),
);

it("a bucket that is over its quota takes a delete on a condition", () =>
  withBox(6, async ([eu], c) => {
    await eu.ask("PUT /box/k", content("a", 4_000));
    expect((await sendJson(c, "eu", "PUT", "/v1/buckets/box", { quota: "1KiB" })).status).toBe(200);
    while ((await eu.tries("PUT /box/more", "")) === "200") await c.kernel.sleep(1_000);
    expect(await eu.tries("DELETE /box/k", undefined, { "if-match": md5(content("a", 4_000)) })).toBe("204");
  }));

/** Cuts links, stalls nodes for longer than a claim lasts, and crashes them. So the nodes disagree about who is up. */
async function disturb(c: SimCluster, seed: number): Promise<void> {
  const rng = seededRng(seed);
  for (let step = 0; step < 8; step++) {
    const [kind, node] = [rng.below(5), pick(c.names, rng)];
    if (kind < 2)
      c.kernel.cut(
        node,
        pick(
          c.names.filter((name) => name !== node),
          rng,
        ),
      );
    else if (kind === 2) c.cutRegion(node);
    else if (kind === 3 && c.isAlive(node)) c.stall(node, 12_000);
    else if (c.isAlive(node)) c.crash(node);
    await c.kernel.sleep(500 + rng.below(kind === 3 ? 14_000 : 5_000));
    c.heal();
    await c.startAll(60_000);
    await c.kernel.sleep(rng.below(3_000));
  }
}

it.each(SEEDS)(
  "no two holders of a lock and no two swaps build on one value, through cuts, stalls and crashes: seed %i",
  (seed) =>
    withBox(seed, async (clients, c) => {
      await Promise.all(["state", "swapped"].map((key) => clients[0].ask(`PUT /box/${key}`, "first")));
      await settled(c);
      const replaced = { state: [] as string[], swapped: [] as string[] };
      let [names, isOver] = [0, false];
      const swap = async (at: Client): Promise<void> => {
        const { status, text } = await at.ask("GET /box/swapped");
        if (status === 200 && (await at.tries("PUT /box/swapped", `${++names}`, { "if-match": md5(text) })) === "200")
          replaced.swapped.push(text);
      };
      const persist = async (at: Client, request: string, body?: string, headers = {}): Promise<string> => {
        for (; ; await c.kernel.sleep(500)) {
          const answer = await at.ask(request, body, headers).catch(() => null);
          if (answer && answer.status !== 503 && answer.status !== 409) return answer.text;
        }
      };
      const hold = async (at: Client): Promise<void> => {
        const name = `${++names}`;
        const outcome = await at.tries("PUT /box/lock", name, { "if-none-match": "*" }).catch(() => "unknown");
        if (outcome === "200") {
          replaced.state.push(await persist(at, "GET /box/state"));
          await persist(at, "PUT /box/state", name);
        }
        // A write that wasn't confirmed may have been made. The condition keeps a repeated delete from hitting the next holder.
        if (!outcome.startsWith("412")) await persist(at, "DELETE /box/lock", undefined, { "if-match": md5(name) });
      };
      const working = clients.flatMap((at) =>
        [swap, hold].map(async (work) => {
          for (; !isOver; await c.kernel.sleep(1_000)) await work(at).catch(() => {});
        }),
      );
      await disturb(c, seed);
      isOver = true;
      await Promise.all(working);
      for (const values of Object.values(replaced)) {
        if (REGRESSION_SEEDS.includes(seed)) expect(values.length).toBeGreaterThan(0);
        expect(values).toEqual([...new Set(values)]);
      }
    }),
);
