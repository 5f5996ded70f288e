import { expect, it, onTestFinished, vi } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { Gaps } from "../../../src/replica/sync/gaps.ts";
import { EMPTY_IMAGE } from "../../../src/storage/memory/image.ts";
import { SimCluster } from "../cluster.ts";
import { founded } from "../homes.ts";
import { type Age, age } from "../past-runs.ts";
import { withRealLayout } from "../real-layout.ts";
import { TrafficCounter } from "../traffic.ts";
import { get, put } from "./kit.ts";

withRealLayout();

const NAMES = ["a", "b", "c"];
const OLD: Age = { runs: 3_000, former: 300 };
/** A run's name and its 64 seqs. */
const BYTES_PER_RUN = 160;

function inOldCluster(
  past: Age,
  story: (c: SimCluster, traffic: TrafficCounter) => Promise<void>,
  names = NAMES,
): Promise<void> {
  const c = new SimCluster({ seed: 1, nodes: names.map((name) => ({ name, region: "eu" })) });
  const traffic = new TrafficCounter(c.kernel.links);
  return c.kernel.run(async () => {
    await founded(c);
    await put(c, "a", "k", 1, "?w=all");
    await age(c, past);
    traffic.take();
    await story(c, traffic);
  });
}

const isReady = (c: SimCluster, name: string) => c.member(name).running?.replica.readiness.check().ready ?? false;
const vectorsAt = (c: SimCluster, name: string) => c.replica(name).written();

it("reads at a quorum, rounds and restarts move no earlier runs", () =>
  inOldCluster(OLD, async (c, traffic) => {
    expect(await get(c, "a", "k", "?r=quorum")).toBe(1);
    expect(traffic.take().all.bytes).toBeLessThan(2_000);
    for (let restart = 0; restart < 4; restart++) {
      await c.stop("b");
      c.start("b");
      await c.until(() => isReady(c, "b"), 30_000, "b is ready");
      await put(c, "b", `k${restart}`, restart, "?w=all");
    }
    await c.replica("c").syncNow();
    const { handshakes, rounds } = traffic.take();
    expect(handshakes.bytes + rounds.bytes).toBeLessThan(BYTES_PER_RUN * OLD.runs * 0.4);
  }));

it("an empty node fetches the runs once, stores them packed, and has them after a restart", () =>
  inOldCluster(OLD, async (c, traffic) => {
    await c.stop("c");
    c.restoreImage("c", EMPTY_IMAGE);
    c.start("c");
    await c.converged();
    await c.until(() => isReady(c, "c"), 30_000, "the empty node is ready");
    // The rest is mostly the inventories of 64 snapshots.
    expect(traffic.take().all.bytes).toBeLessThan(1.2 * BYTES_PER_RUN * OLD.runs + 64 * 19_000);
    const counted = c
      .replica("c")
      .status()
      .peers.reduce((sum, peer) => sum + peer.sentBytes, 0);
    expect(counted, "its status counts the requests for snapshots").toBeGreaterThan(64 * 16_000);
    expect(await c.getJson("c", "/v1/kv/b?r=quorum")).toMatchObject({ items: [{ key: "k" }] });
    await c.stop("c");
    expect(present(c.image("c"), "it has a disk").vectors.size).toBeLessThan(64);
    c.start("c");
    await c.until(() => c.member("c").running !== null, 30_000, "it runs");
    const expected = vectorsAt(c, "a");
    expect(vectorsAt(c, "c").every((vector, partition) => expected[partition]?.equals(vector))).toBe(true);
  }));

it("an empty node among six neither notes each past run as a gap, nor saves it for each peer", () =>
  inOldCluster(
    { runs: 300 },
    async (c) => {
      const note = vi.spyOn(Gaps.prototype, "note");
      onTestFinished(() => note.mockRestore());
      await c.stop("c");
      c.restoreImage("c", EMPTY_IMAGE);
      c.start("c");
      const knowsItsLag = () =>
        c
          .member("c")
          .running?.replica.status()
          .peers.some((peer) => peer.behindEntries) ?? false;
      await c.until(knowsItsLag, 30_000, "it has the vectors of a peer");
      await c.stop("c");
      const { acks } = present(c.image("c"), "it has a disk");
      expect(Math.max(0, ...[...acks.values()].map(({ vector }) => vector.length))).toBeLessThan(500);
      c.start("c");
      await c.converged();
      expect(note.mock.calls.length).toBeLessThan(300);
    },
    [...NAMES, "d", "e", "f"],
  ));

it("a node that is missing entries of earlier runs finds that out, and gets them", () =>
  inOldCluster({ runs: 600, former: 60, behind: "b" }, async (c) => {
    const expected = vectorsAt(c, "a");
    expect(vectorsAt(c, "b").every((vector, partition) => expected[partition]?.equals(vector))).toBe(true);
  }));

it("the vectors of an earlier release are packed, and acknowledgements survive a restart without the earlier runs", () =>
  inOldCluster({ runs: 300, isUnpacked: true }, async (c) => {
    const before = vectorsAt(c, "a");
    await c.kernel.sleep(5_000);
    await c.stop("b");
    await c.stop("a");
    const { vectors, floors, acks, packed } = present(c.image("a"), "it has a disk");
    expect([vectors.size, floors.size, packed?.partitions.length]).toEqual([0, 0, 64]);
    expect(Math.max(...[...acks.values()].map(({ vector }) => vector.length))).toBeLessThan(250);
    c.start("a");
    await c.until(() => c.member("a").running !== null, 30_000, "it runs");
    expect(vectorsAt(c, "a").every((vector, partition) => before[partition]?.equals(vector))).toBe(true);
    expect(
      c
        .replica("a")
        .status()
        .peers.find(({ node }) => node === "b"),
    ).toMatchObject({ lagEntries: 0 });
  }));
