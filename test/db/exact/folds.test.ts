import { expect, it } from "vitest";
import { cutoffOf, foldIn, incarnationsOf, runsOf } from "../../../crdt/index.ts";
import { latest } from "../../../src/core/conflicts/orderings.ts";
import type { Tuning } from "../../../src/replica/wiring.ts";
import { inCluster, startOne } from "../../cluster/control-plane/clusters.ts";
import { hasSameData, withFollower } from "../../cluster/followers/kit.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { withTables } from "../../cluster/placement/tables-kit.ts";
import type { LogLine, SimCluster, SimClusterOptions } from "../../sim/cluster.ts";
import { founded, nodesIn } from "../../sim/homes.ts";
import { feedOf, increment, REGIONS, Scene } from "./kit.ts";

// Counters that fold in whole nodes, with a lag of seconds in place of 30 days.

const folding = (lagMs: number) => (): Tuning => ({ folding: { lagMs, leastSums: 2, laterRuns: () => 1 } });

function inScene(run: (scene: Scene, c: SimCluster) => Promise<void>, more: Partial<SimClusterOptions> = {}) {
  const whole = async (c: SimCluster): Promise<void> => {
    await founded(c);
    // Nodes start in any order. The first count must end the run of eu1, so a later run must exist.
    await new Scene(c).restart("us1");
    await run(new Scene(c), c);
  };
  return inCluster(1, whole, { nodes: nodesIn(REGIONS), tuning: folding(0), ...more });
}

const cellsAt = (scene: Scene, key = "k") => [...scene.row("eu1", key).cells.values()];
const hasFold = (scene: Scene): boolean => cellsAt(scene).some(({ content }) => foldIn(content));

/** Each count ends the run of the other node, so each has a sum of its own. */
async function countInTurns(scene: Scene, times: number): Promise<void> {
  for (let at = 0; at < times; at++) {
    await scene.write(at % 2 === 0 ? "eu1" : "us1", "k", [increment(1)]);
    await scene.replicate();
  }
  await scene.c.kernel.sleep(6_000);
}

it("a counter stays small through restarts, and all readers see its value", () =>
  withTables(
    1,
    REGIONS,
    async (tables, c) => {
      const scene = new Scene(c);
      await tables.declare();
      for (let restart = 0; restart < 9; restart++) {
        const node = c.names[restart % 3] as string;
        await scene.restart(node);
        await scene.write(node, "k", [increment(restart % 2 === 0 ? 10 : -1)]);
      }
      await c.kernel.sleep(10_000);
      await scene.shows("k", 46);
      expect(runsOf(cellsAt(scene), null).length).toBeLessThanOrEqual(5);
      expect(await tables.ask("ap1")).toEqual({ k: 46 });
      const { data } = (await feedOf(c, "us1", "bucket=b")).find(({ kind }) => kind === "record");
      expect(data.value).toBe(46);
      expect((await scene.must("eu1", "GET /v1/history/b/k")).text).toContain("folded into one sum");
      await scene.must("eu1", "GET /v1/explain/b/k");
      expect((await scene.must("eu1", "GET /v1/conflicts")).json.conflicts).toEqual([]);
    },
    { tuning: folding(8_000) },
  ));

it("a context that saw a part of a fold is refused, and a move keeps the fold", () =>
  inScene(
    async (scene, c) => {
      await countInTurns(scene, 1);
      const early = await scene.context("eu1", "k");
      await countInTurns(scene, 4);
      await c.kernel.sleep(20_000);
      await countInTurns(scene, 1);
      const { status, json } = await clientAt(c, "ap1")("DELETE /v1/kv/b/k", undefined, early);
      expect([status, json.type, json.detail]).toEqual([400, "bad-context", expect.stringMatching(/folded.*read the/)]);
      await scene.shows("k", 6);
      const context = await scene.context("eu1", "k");
      await scene.move();
      const folds = () => cellsAt(scene).flatMap(({ content }) => foldIn(content) ?? []);
      const moved = folds();
      await countInTurns(scene, 4);
      expect([moved.length, folds()]).toEqual([1, moved]);
      await scene.delete("ap1", "k", context);
      await scene.replicate();
      await scene.shows("k", 4);
    },
    { tuning: folding(20_000) },
  ));

it("an increment that a fold ignores shows in the log and in health, also after a restart", () => {
  const lines: LogLine[] = [];
  const onLog = (line: LogLine): void => void (line.event === "counter.counts-ignored" && lines.push(line));
  return inScene(
    async (scene, c) => {
      const startWith = async (image: ReturnType<SimCluster["wholeImage"]>): Promise<void> => {
        c.restoreImage("ap1", image.data);
        c.heal();
        await startOne(c, "ap1");
        await c.kernel.sleep(5_000);
      };
      const warning = async (): Promise<unknown> =>
        (await scene.must("eu1", "GET /cluster/health")).json.checks.find(
          ({ name }: { name: string }) => name === "counters",
        );
      const before = c.wholeImage("ap1");
      c.cutRegion("ap");
      // Until its links have broken, the node would send the write, and it would arrive after the partition.
      await c.kernel.sleep(15_000);
      await scene.write("ap1", "k", [increment(-70)]);
      c.crash("ap1", "machine");
      const away = c.wholeImage("ap1");
      await startWith(before);
      await countInTurns(scene, 4);
      await scene.shows("k", 4);
      expect([hasFold(scene), await warning(), lines]).toEqual([true, undefined, []]);
      await c.stop("ap1");
      await startWith(away);
      await scene.shows("k", 4);
      const fields = { bucket: "b", key: "k", run: expect.stringMatching(/^ap1@/), atMost: "-70" };
      expect(lines.filter(({ node }) => node === "eu1")).toMatchObject([{ level: "warn", fields }]);
      await scene.restart("eu1");
      expect(await warning()).toMatchObject({ ok: true, warning: true, detail: expect.stringContaining('b/"k"') });
    },
    { onLog },
  );
});

it("nothing folds while an owner is unreachable", async () => {
  await inScene(async (scene, c) => {
    await countInTurns(scene, 1);
    c.cutRegion("ap");
    await countInTurns(scene, 4);
    expect(hasFold(scene)).toBe(false);
    const { hlc, author, incarnations } = latest(cellsAt(scene)).stamp;
    await scene.heal();
    // A fold is no change of the record.
    expect([hasFold(scene), latest(cellsAt(scene)).stamp]).toMatchObject([true, { hlc, author, incarnations }]);
    expect(incarnationsOf(scene.row("eu1", "k"))).toEqual(incarnations);
  });
});

it("a counter of an encrypted bucket folds although a schema forbids its value, and a follower gets the fold", () =>
  withFollower(
    async (c, edge) => {
      const scene = new Scene(c);
      await scene.must("eu", "PUT /v1/buckets/b/key");
      c.cutRegion("ap");
      for (const node of ["eu", "us", "eu", "us"]) {
        c.replica(node).actorRetirement.beginAnother();
        await scene.write(node, "k", [increment(1)]);
        await scene.replicate();
      }
      await c.kernel.sleep(5_000);
      await scene.must("eu", "PUT /v1/schemas/b", { type: "integer", maximum: 0 });
      await scene.heal();
      await hasSameData(c);
      const { row } = await c.replica("edge").read({ bucket: "b", key: "k" });
      expect([(await edge("GET /v1/kv/b/k")).json, cutoffOf(row) !== undefined]).toEqual([4, true]);
    },
    { tuning: folding(0) },
  ));
