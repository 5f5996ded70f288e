import { describe, expect, it } from "vitest";
import { replay } from "../../../src/core/metadata/diff.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { type Tree, viewOf } from "../../../src/core/metadata/view.ts";
import type { VersionEvent } from "../../../src/core/metadata/watch-feed.ts";
import { present } from "../../../src/kernel/assert.ts";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { forEachSeed, nameSeeds, seedsFor } from "../../seed.ts";
import { type NodeSpec, type SimCluster, type SimClusterOptions, THREE_REGIONS } from "../../sim/cluster.ts";
import { agreed, alike, elected, inCluster, POLICY, planeOf, planes, voters } from "./clusters.ts";

// Watchers that follow whichever node answers, by Last-Event-ID, while leaders die, nodes restart and versions come from
// everywhere.

const BUSY_MS = 60_000;
const BUCKETS = 6;
const SHOWS = ["siblings", "lww", "fww"];
/** With three voters and two that listen, two have no seat in the Raft group. */
const SEVEN: readonly NodeSpec[] = [
  ...THREE_REGIONS,
  ...THREE_REGIONS.map(({ name }) => ({ name: `${name}2`, region: name })),
  { name: "eu3", region: "eu" },
];

type Told = Pick<VersionEvent, "version" | "previous" | "changes">;

/** What a client does that keeps up with the configuration. */
class Watcher {
  version: number;
  view: Tree;
  readonly seen: number[] = [];
  readonly resets: { readonly version: number; readonly after: number; readonly at: string }[] = [];
  connections = 0;
  /** Of them, to nodes that had no seat then. */
  outside = 0;
  readonly #cluster: SimCluster;
  readonly #rng: Rng;
  #isOver = false;
  #leave: () => void = () => {};

  constructor(cluster: SimCluster, rng: Rng) {
    this.#cluster = cluster;
    this.#rng = rng;
    const state = present(planeOf(cluster, "eu").state, "it was founded");
    this.version = state.version;
    this.view = plain(viewOf(state));
  }

  end(): void {
    this.#isOver = true;
    this.#leave();
  }

  /** Goes from node to node until it is ended. */
  async run(): Promise<void> {
    const { names, kernel } = this.#cluster;
    while (!this.#isOver) {
      const name = present(names[this.#rng.below(names.length)], "there are some");
      try {
        await this.#follow(name);
      } catch (error) {
        // The node is down, or went down: another one is asked. What this test expects is no such error.
        if (!(error instanceof Error) || !/^request to /.test(error.message)) throw error;
      }
      // Now and then it is away for so long that much has happened.
      await kernel.sleep(this.#rng.below(this.#rng.below(4) === 0 ? 10_000 : 300));
    }
  }

  async #follow(name: string): Promise<void> {
    const { status, body } = await this.#cluster.request(name, {
      method: "GET",
      path: "/v1/config?watch",
      headers: { "last-event-id": String(this.version) },
    });
    if (status !== 200) return;
    this.connections += 1;
    if (planeOf(this.#cluster, name).state?.members.get(name)?.role === "none") this.outside += 1;
    const reader = present(body, "a stream has a body").getReader();
    let hasLeft = false;
    this.#leave = () => {
      hasLeft = true;
      // Where it has broken by then, the loop below hears of it.
      reader.cancel().catch(() => {});
    };
    void this.#cluster.kernel.sleep(this.#rng.below(this.#rng.below(3) > 0 ? 6_000 : 20_000)).then(this.#leave);
    let text = "";
    for (;;) {
      const { value, done } = await reader.read();
      if (done || hasLeft) return;
      text += new TextDecoder().decode(value);
      const whole = text.split("\n\n");
      text = whole.pop() ?? "";
      for (const event of whole) this.#hear(name, event);
    }
  }

  #hear(name: string, text: string): void {
    const [, id, event, data] = /^id: (\d+)\nevent: (\w+)\ndata: (.*)$/.exec(text) ?? [];
    if (id === undefined) return; // a heartbeat
    const told = JSON.parse(data ?? "null") as Told & { readonly config: Tree };
    expect(told.version).toBe(Number(id));
    expect(told.version).toBeGreaterThan(this.version);
    if (event === "reset") {
      this.resets.push({ version: told.version, after: this.version, at: name });
      this.view = told.config;
    } else {
      expect(event).toBe("version");
      // None between was left out.
      expect(told.previous).toBe(this.version);
      this.view = replay(this.view, told.changes);
      this.seen.push(told.version);
    }
    this.version = told.version;
  }
}

function plain(tree: Tree): Tree {
  return JSON.parse(JSON.stringify(tree)) as Tree;
}

/** Sets policies at whichever node takes them, and says which versions were made. */
async function write(cluster: SimCluster, rng: Rng, untilMs: number): Promise<number[]> {
  const { kernel, names } = cluster;
  const made: number[] = [];
  for (let i = 0; kernel.nowMs < untilMs; i++) {
    const name = names[rng.below(names.length)] ?? "";
    const path = `/v1/policies/b${rng.below(BUCKETS)}?timeoutMs=3000`;
    const headers = { "content-type": "application/json" };
    try {
      const put = await cluster.request(name, {
        method: "PUT",
        path,
        headers,
        body: JSON.stringify({ show: SHOWS[i % 3] }),
      });
      const { version } = JSON.parse(await put.text()) as { version: number };
      if (put.status === 200) made.push(version);
    } catch (error) {
      if (!(error instanceof Error) || !/^request to /.test(error.message)) throw error;
    }
    await kernel.sleep(rng.below(1_500));
  }
  return made;
}

/** One node at a time is down: killed or stopped in peace, the leader above all. */
async function disturb(cluster: SimCluster, rng: Rng, untilMs: number): Promise<void> {
  const { kernel, names } = cluster;
  while (kernel.nowMs < untilMs) {
    await kernel.sleep(500 + rng.below(4_000));
    const leader = planes(cluster)
      .find((plane) => plane.status().role === "leader")
      ?.status().node;
    const name = (rng.below(2) === 0 ? leader : undefined) ?? names[rng.below(names.length)] ?? "";
    if (rng.below(3) === 0) await cluster.stop(name);
    else cluster.crash(name);
    await kernel.sleep(rng.below(5_000));
    cluster.start(name);
    await cluster.until(() => cluster.member(name).running !== null, 20_000, `${name} is back`);
  }
}

interface Outcome {
  readonly made: readonly number[];
  readonly watchers: readonly Watcher[];
}

/** Members come and go as voters, for they are taken for dead soon. */
async function threeVote(cluster: SimCluster): Promise<void> {
  await elected(cluster);
  await agreed(cluster, "eu", {
    kind: "set-autopilot",
    settings: { on: true, deadAfterMs: 3_000, stabiliseMs: 1_000, votersMax: 3 },
    by: "tester",
    reason: null,
    ifVersion: null,
  });
}

async function watched(seed: number, options: Omit<SimClusterOptions, "seed"> = {}): Promise<Outcome> {
  const rng = seededRng(seed);
  let outcome: Outcome = { made: [], watchers: [] };
  const lived = async (cluster: SimCluster): Promise<void> => {
    await cluster.startAll();
    if (cluster.names.length > 3) await threeVote(cluster);
    await voters(cluster, 3);
    await elected(cluster);
    await alike(cluster);
    const watchers = [new Watcher(cluster, rng.fork()), new Watcher(cluster, rng.fork())];
    const running = watchers.map((watcher) => watcher.run());
    const endMs = cluster.kernel.nowMs + BUSY_MS;
    const [made] = await Promise.all([write(cluster, rng.fork(), endMs), disturb(cluster, rng.fork(), endMs)]);
    await elected(cluster);
    await alike(cluster);
    // Autopilot may still make a change or two.
    const stateNow = (): ControlState => present(planeOf(cluster, "eu").state, "it was founded");
    await cluster.until(() => watchers.every(({ version }) => version === stateNow().version), 30_000, "all was told");
    const state = stateNow();
    for (const watcher of watchers) watcher.end();
    await Promise.all(running);
    for (const { view } of watchers) expect(view).toEqual(plain(viewOf(state)));
    outcome = { made, watchers };
  };
  await inCluster(1_000 + seed, lived, options);
  return outcome;
}

it("a node without a seat in the Raft group tells watchers what the others do, also of the time that it was away", () =>
  inCluster(
    7,
    async (cluster) => {
      await cluster.startAll();
      await threeVote(cluster);
      await voters(cluster, 3);
      const seatless = (): string | undefined =>
        cluster.names.find((name) => planeOf(cluster, "eu").state?.members.get(name)?.role === "none");
      await cluster.until(() => seatless() !== undefined, 20_000, "one has no seat");
      const name = present(seatless(), "it was just there");
      const change = (bucket: string): Promise<void> => agreed(cluster, "eu", { ...POLICY, bucket });
      for (const bucket of ["a", "b", "c"]) await change(bucket);
      await alike(cluster);
      const { version } = planeOf(cluster, name).feed;
      const heard = planeOf(cluster, name).feed.since(version - 2);
      expect(heard).toEqual(planeOf(cluster, "eu").feed.since(version - 2));
      expect(heard.kind).toBe("events");
      await cluster.stop(name);
      for (const bucket of ["d", "e"]) await change(bucket);
      cluster.start(name);
      await cluster.until(() => cluster.member(name).running !== null, 20_000, `${name} is up`);
      await alike(cluster);
      const told = planeOf(cluster, name).feed.since(version - 2);
      expect(told).toEqual(planeOf(cluster, "eu").feed.since(version - 2));
      if (heard.kind !== "events" || told.kind !== "events") throw new Error("it has to tell them one by one");
      // What it had heard itself, and then the two of its absence, besides what autopilot did about that.
      expect(told.events.slice(0, heard.events.length)).toEqual(heard.events);
      const missed = told.events.slice(heard.events.length).filter(({ kind }) => kind === "set-policy");
      expect(missed).toHaveLength(2);
    },
    { nodes: SEVEN },
  ));

describe("watchers of the configuration, from node to node", () => {
  const REGRESSION_SEEDS = [1];
  // STARLING_WATCH_SEEDS=4 runs more seeds of each cluster.
  const seedsOf = (name: string, gate: number): number[] =>
    seedsFor(name, { regression: REGRESSION_SEEDS, gate, all: 1, campaign: process.env.STARLING_WATCH_SEEDS });

  it.each(
    [
      { what: "three that vote", seeds: seedsOf("watchers", 1) },
      { what: "three that get snapshots", seeds: seedsOf("watchers with snapshots", 0), raft: { compactEntries: 3 } },
      { what: "seven, some of them without a seat", seeds: seedsOf("watchers of seven", 0), nodes: SEVEN },
    ].map((one) => ({ ...one, what: `${one.what}, ${nameSeeds(one.seeds)}` })),
  )(
    "see every version once and in order, while leaders are killed and nodes started again: $what",
    async (one) => {
      const { what: _, seeds, ...options } = one;
      await forEachSeed(seeds, async (seed) => {
        const totals = { connections: 0, outside: 0 };
        const { made, watchers } = await watched(seed, options);
        for (const { seen, resets, connections, outside } of watchers) {
          expect(resets).toEqual([]);
          const mine = new Set(seen);
          expect(made.filter((version) => !mine.has(version))).toEqual([]);
          totals.connections += connections;
          totals.outside += outside;
        }
        if (!REGRESSION_SEEDS.includes(seed)) return;
        expect(made.length).toBeGreaterThan(15);
        expect(totals.connections).toBeGreaterThan(12);
        if (options.nodes) expect(totals.outside).toBeGreaterThan(3);
      });
    },
    600_000,
  );
});
