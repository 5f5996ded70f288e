import { expect, it } from "vitest";
import { parseNodeId, parseRegion } from "../../../src/kernel/ids.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { isMet, levelName, levelOf } from "../../../src/replica/types/write-levels.ts";
import { seedsFor } from "../../seed.ts";
import { type DiskObserver, SimCluster } from "../cluster.ts";
import type { ClientResponse } from "../http.ts";
import { untilAtRest } from "../rest.ts";

// Writes at levels of all kinds, each to a key of its own, while nodes are cut off, crash, and lose their disks for good:
// two of five, which a majority bears. What each answer said is held against the disks at that moment.

/** The test checks that this seed reaches each kind of response. */
const REGRESSION_SEEDS = [1];
/** SIM_LEVELS_SEEDS=4 runs four fresh seeds. */
const SEEDS = seedsFor("consistency levels", {
  regression: [
    ...REGRESSION_SEEDS,
    575_409, // the checker read the receipts before the nodes had noticed a lost disk
    832_867, // the simulated network delivered bytes of a machine that had been off for 4 s
  ],
  gate: 1,
  all: 1,
  campaign: process.env.SIM_LEVELS_SEEDS,
});
const WRITERS = 8;
const WRITES = 40;
/** Links to who is gone break after so much silence: until then nobody can know that its disk is lost. */
const UNNOTICED_MS = 7_000;
const LEVELS = "node auto 2 THREE quorum all region:2 LOCAL_QUORUM each-region regions:2 regions:3".split(" ");
/** Two lost disks can't take a write with them that was on so many, nor one that was on each of three regions. */
const BEARS_ALL = ["THREE", "quorum", "all", "each-region", "regions:3"];

const NODES = ["eu-1", "eu-2", "us-1", "us-2", "ap-1"].map((name) => ({ name, region: name.slice(0, 2) }));
const OWNERS = NODES.map(({ name, region }) => ({ id: parseNodeId(name), region: parseRegion(region) }));

/** Which disk has which key. */
class Disks implements DiskObserver {
  readonly #keys = new Map(NODES.map(({ name }) => [name, new Set<string>()]));
  readonly lostAtMs = new Map<string, number>();

  opened(node: string, { rows }: Parameters<DiskObserver["opened"]>[1]): void {
    this.#keys.set(node, new Set([...rows.values()].map(({ key }) => key)));
  }

  committing(): void {}

  committed(node: string, { rows }: Parameters<DiskObserver["committed"]>[1]): void {
    for (const { key, body } of rows) if (body) this.#keys.get(node)?.add(key);
  }

  /** Those that have it, or had it and were lost after `sinceMs`. */
  with(key: string, sinceMs: number): string[] {
    const counts = (node: string): boolean => (this.lostAtMs.get(node) ?? Number.POSITIVE_INFINITY) > sinceMs;
    return [...this.#keys].flatMap(([node, keys]) => (keys.has(key) && counts(node) ? [node] : []));
  }
}

interface Told {
  readonly have: string[];
  readonly missing: string[];
  readonly receipt: string;
}

interface Figures {
  met: number;
  late: number;
  repeated: number;
}

class Trial {
  readonly disks = new Disks();
  readonly cluster: SimCluster;
  readonly rng: ReturnType<typeof seededRng>;
  readonly figures: Figures = { met: 0, late: 0, repeated: 0 };
  readonly wrong: string[] = [];
  /** Of writes that no loss may have taken. */
  readonly promised = new Set<string>();
  readonly receipts = new Map<string, string>();
  isOver = false;

  constructor(seed: number) {
    this.rng = seededRng(seed);
    this.cluster = new SimCluster({ seed, nodes: NODES, observer: this.disks });
  }

  pick<T>(some: readonly T[]): T {
    return some[this.rng.below(some.length)] as T;
  }

  get living(): string[] {
    return this.cluster.names.filter((name) => this.cluster.isAlive(name));
  }

  /** Each write is asked for until some node answers it as it was asked, or three times. */
  async write(key: string): Promise<void> {
    const level = this.pick(LEVELS);
    for (let attempt = 0; attempt < 3; attempt++) {
      const node = this.pick(this.living);
      const path = `/v1/kv/b/${key}?w=${level}&timeoutMs=${this.pick([100, 1_000, 4_000])}`;
      const headers = { "idempotency-key": key };
      const response = await this.cluster.request(node, { method: "PUT", path, headers, body: key }).catch(() => null);
      if (attempt > 0) this.figures.repeated += 1;
      if (response) await this.check(key, level, node, response);
      if (response?.status === 204) return;
      await this.cluster.kernel.sleep(this.rng.below(500));
    }
  }

  async check(key: string, level: string, node: string, response: ClientResponse): Promise<void> {
    const { kernel } = this.cluster;
    const has = this.disks.with(key, kernel.nowMs - UNNOTICED_MS);
    const durable = response.headers.get("starling-durable") ?? "";
    const isTrue = (): boolean =>
      durable.split(", ").every((part) => {
        const [region, count] = part.split("=");
        return Number(count) <= has.filter((name) => name.startsWith(region ?? "?")).length;
      });
    const say = (what: string): void =>
      void this.wrong.push(
        `${key} w=${level} at ${node}: ${what}; on ${has}; said ${durable} at ${kernel.nowMs}; lost ${JSON.stringify([...this.disks.lostAtMs])}`,
      );
    if (response.status === 204) {
      this.figures.met += 1;
      const counting = levelOf(levelName(level));
      const placed = { owners: OWNERS, region: parseRegion(node.slice(0, 2)) };
      if (counting && !isMet(counting, placed, (id) => has.includes(id))) say("acknowledged, and not met");
      if (!isTrue()) say("durable where it isn't");
      if (BEARS_ALL.includes(level)) this.promised.add(key);
    } else if (response.status === 504) {
      this.figures.late += 1;
      const told = JSON.parse(await response.text()) as Told;
      if (!isTrue() || !told.have.every((name) => has.includes(name))) say(`late, and it said ${told.have}`);
      if (told.have.length + told.missing.length !== NODES.length) say("an owner is neither here nor there");
      this.receipts.set(key, told.receipt);
    } else if (response.status === 400 && level === "region:2" && node === "ap-1") {
      // There is but one.
    } else if (response.status !== 503) say(`${response.status} ${await response.text()}`);
  }

  /** Cuts, crashes, and twice a disk that never comes back. */
  async trouble(): Promise<void> {
    const { cluster, rng } = this;
    const { kernel } = cluster;
    while (!this.isOver) {
      await kernel.sleep(200 + rng.below(2_000));
      const kind = this.pick(["cut", "cut", "heal", "crash", "lose"]);
      if (kind === "cut") kernel.cut(this.pick(NODES).region, this.pick(NODES).region, { oneWay: rng.below(3) === 0 });
      if (kind === "heal") cluster.heal();
      const isLost = kind === "lose" && this.disks.lostAtMs.size < 2;
      if ((kind !== "crash" && !isLost) || this.living.length < 4 - this.disks.lostAtMs.size) continue;
      const name = this.pick(this.living);
      cluster.crash(name, "machine");
      if (isLost) this.disks.lostAtMs.set(name, kernel.nowMs);
      else void kernel.sleep(rng.below(3_000)).then(() => cluster.start(name));
    }
  }

  /** Whoever is left has all that was promised, and each receipt says so. */
  async end(): Promise<void> {
    const { cluster, disks } = this;
    cluster.heal();
    const left = cluster.names.filter((name) => !disks.lostAtMs.has(name));
    await untilAtRest(cluster, { names: left });
    for (const key of this.promised)
      if (disks.with(key, cluster.kernel.nowMs).length !== left.length)
        this.wrong.push(`${key} was promised, and is lost`);
    for (const [key, receipt] of this.receipts) {
      const told = (await cluster.getJson(this.pick(left), `/v1/receipts/${receipt}`)) as Told;
      const has = disks.with(key, cluster.kernel.nowMs);
      if (told.have.sort().join() !== has.sort().join() && has.length > 0)
        this.wrong.push(`${key}: receipt ${told.have}, on ${has}`);
    }
  }

  async run(): Promise<void> {
    const { cluster } = this;
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      const trouble = this.trouble();
      const writer = async (id: number): Promise<void> => {
        for (let i = 0; i < WRITES; i++) await this.write(`w${id}-${i}`);
      };
      await Promise.all(Array.from({ length: WRITERS }, (_, id) => writer(id)));
      this.isOver = true;
      await trouble;
      await this.end();
    });
  }
}

it.each(SEEDS)(
  "what a level promised held, and what was late told the truth, over cuts, crashes and lost disks (seed %i)",
  async (seed) => {
    const trial = new Trial(seed);
    await trial.run();
    expect(trial.wrong).toEqual([]);
    const { met, late, repeated } = trial.figures;
    if (REGRESSION_SEEDS.includes(seed)) expect(Math.min(met, late, repeated)).toBeGreaterThan(10);
  },
);

it("a write that says nothing is on two disks where its region has two nodes, and waits for nobody who is away", async () => {
  const cluster = new SimCluster({
    seed: 1,
    nodes: NODES.filter(({ name }) => ["eu-1", "eu-2", "us-1"].includes(name)),
  });
  const { kernel } = cluster;
  const put = async (name: string): Promise<{ durable: string; tookMs: number }> => {
    const sinceMs = kernel.nowMs;
    const { headers } = await cluster.request(name, { method: "PUT", path: "/v1/kv/b/k", body: "x" });
    return { durable: headers.get("starling-durable") ?? "", tookMs: kernel.nowMs - sinceMs };
  };
  await kernel.run(async () => {
    await cluster.startAll();
    await untilAtRest(cluster);
    expect((await put("eu-1")).durable).toMatch(/^eu=2/);
    expect((await put("us-1")).durable).toBe("eu=0, us=1");
    cluster.crash("eu-2");
    await kernel.sleep(10_000);
    const alone = await put("eu-1");
    expect(alone.durable).toMatch(/^eu=1/);
    expect(alone.tookMs).toBeLessThan(50);
  });
});
