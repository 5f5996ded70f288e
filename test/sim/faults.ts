import type { Move } from "../../src/core/metadata/moves.ts";
import { assertNever } from "../../src/kernel/assert.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import { type AimedFault, Aims, INSTANT_FAULTS, isAimed } from "./aimed-faults.ts";
import type { SimCluster } from "./cluster.ts";
import { Departures } from "./departures.ts";
import type { SimDisk } from "./disk.ts";
import { DiskTrouble } from "./disk-faults.ts";
import { emptyBetweenCuts, emptyDirectory, isolate, startApart } from "./emptied.ts";
import { HolderTrouble } from "./holder-faults.ts";
import { EVERYONE } from "./links.ts";
import { AIMED } from "./move-plan.ts";
import type { Fault, Plan } from "./plan.ts";
import { QuotaTrouble } from "./quota-faults.ts";
import type { Replicas } from "./replicas.ts";
import { Upgrade } from "./upgrade.ts";
import { pick } from "./workload.ts";

/** How long a machine stays down, a cut lasts, and so on: mostly short, sometimes long. */
const DOWN_MS = [50, 8_000] as const;
const CUT_MS = [200, 15_000] as const;
const STALL_MS = [50, 6_000] as const;
const WRONG_CLOCK_MS = [500, 20_000] as const;
/** So many hours at most. Runs begin at a quarter to six in the evening: beyond midnight a request that was taken by a clock ahead is
 *  not known again where the clock is right. */
const WRONG_HOURS = 12;
const DISK_TROUBLE_MS = [500, 20_000] as const;
/** A small run with moves is over in some seconds, and its moves must get on while clients write. */
const BRIEF_MS = 4_000;
/** A node whose whole directory went back knows nothing of a move, and serves clients for so long before it reaches the others. */
const APART_MS = [1_000, 15_000] as const;
const SLOW_DISK = 50;
/** So many histories later, logs are cut above what a region has that was cut off; so many heartbeats later, nothing waits for
 *  it in a connection. */
const AWAY_HISTORIES = 1.5;
const AWAY_HEARTBEATS = 4;

/** These show in the trace as what they do. */
const TOLD_OTHERWISE: ReadonlySet<Fault> = new Set([
  "cut",
  "one-way",
  "flap",
  "crash",
  "restart",
  "stall",
  "limits",
  "away",
  "holders",
  "lost-mover",
  "old-directory",
  "upgrade",
]);

const NEEDING_GROUP: readonly Fault[] = ["leave", "remove", "upgrade"];

const ON_FILES = {
  rollback: "rollBack",
  damage: "damage",
  "lost-sums": "loseSums",
  "emptied-shard": "emptyShard",
} as const;

/** Lets a seed's faults happen, until told to end. */
export class Trouble {
  readonly #cluster: SimCluster;
  readonly #replicas: Replicas;
  readonly #rng: Rng;
  readonly #disks: DiskTrouble;
  readonly #holders: HolderTrouble;
  #step: Promise<void> | null = null;
  /** Nodes to be killed while they commit. */
  readonly #armed = new Set<string>();
  readonly #restarts = new Set<Promise<void>>();
  /** A region that is cut off for longer than the others remember. */
  #away: Promise<void> | null = null;
  #awayMs = 0;
  /** Of most nodes the clocks are right, else nobody can tell. Always the same one's is wrong: the others remember for a while how
   *  far a clock was ahead, and two such clocks are the median of three. */
  #wrongClockOf: string | null = null;
  #wrongClock: Promise<void> | null = null;
  readonly #departures: Departures;
  readonly #quota: QuotaTrouble;
  #aims: Aims | null = null;
  #upgrade: Upgrade | null = null;
  #faults: Plan["faults"] = new Map();
  #lostMover: Promise<void> | null = null;
  /** No fault of a random length lasts longer. */
  #longestMs = Number.POSITIVE_INFINITY;
  #lostLogs = 0;
  #isOver = false;

  constructor(cluster: SimCluster, replicas: Replicas, rng: Rng) {
    this.#cluster = cluster;
    this.#replicas = replicas;
    this.#rng = rng;
    this.#departures = new Departures(cluster, replicas, rng);
    this.#disks = new DiskTrouble(cluster, replicas, rng);
    this.#holders = new HolderTrouble(cluster, replicas, rng);
    this.#quota = new QuotaTrouble(cluster, rng);
    for (const { ledger } of replicas.all) ledger.onCommitting = (node) => this.#onCommitting(node);
  }

  /** To be called before the first node starts. */
  prepare({ faults }: Plan): void {
    const instant = INSTANT_FAULTS.filter((fault) => faults.has(fault));
    if ([...faults.keys()].some(isAimed)) this.#aims = new Aims(this.#cluster, this.#replicas, this.#rng, instant);
    if (faults.has("upgrade")) this.#upgrade = new Upgrade(this.#cluster, this.#rng);
  }

  start({ faults, historyMs, pace, moves, small }: Plan): void {
    if (moves && small) this.#longestMs = BRIEF_MS;
    this.#faults = faults;
    if ((moves || this.#aims) && faults.has("rollback"))
      for (const name of this.#cluster.names) this.#disks.takeImages(name);
    this.#awayMs = AWAY_HISTORIES * historyMs + AWAY_HEARTBEATS * pace.heartbeatMs;
    for (const [fault, everyMs] of faults)
      if (fault === "upgrade") void this.#upgrade?.run(everyMs, (name) => this.#strike("restart", name));
      else void this.#repeat(fault, everyMs);
  }

  /** Lets one of the seed's faults happen now, at this node or at any. */
  async aim(name: string | null): Promise<void> {
    const faults = AIMED.filter((fault) => this.#faults.has(fault));
    const at = name !== null && this.#cluster.names.includes(name) ? name : undefined;
    if (faults.length > 0 && !this.#isOver) await this.#strike(pick(faults, this.#rng), at);
  }

  /** To be called before a move; the result is to be called after it. */
  beforeMove(): () => Promise<void> {
    if (!this.#faults.has("old-directory")) return async () => {};
    const name = pick(this.#cluster.names, this.#rng);
    const putBack = this.#disks.copyDirectory(name);
    return async () => {
      if (!this.#isOver && this.#mayLoseLog() && putBack())
        await startApart(this.#cluster, name, this.#between(APART_MS));
    };
  }

  /** Moves, departures and upgrades need the Raft group, so only one node of such a run loses its log, or is removed. */
  #mayLoseLog(): boolean {
    const needsGroup = this.#replicas.moves !== null || NEEDING_GROUP.some((fault) => this.#faults.has(fault));
    return !needsGroup || this.#lostLogs++ === 0;
  }

  /** True if this move will lose a mover. */
  loseMover(move: Move): boolean {
    const lost = this.#faults.has("lost-mover") && !this.#isOver && this.#holders.loseMover(move);
    if (lost) this.#lostMover = lost;
    return Boolean(lost);
  }

  /** No more trouble from now on, once who is away is back: the network is sound, and nobody is killed any more. Resolves when
   *  those that were told to stop have done so (one that stands still does it late), and nobody stands still. */
  async end(): Promise<void> {
    this.#isOver = true;
    await this.#away;
    await this.#wrongClock;
    await this.#step;
    await this.#lostMover;
    this.#armed.clear();
    for (const { node } of this.#cluster.members.values()) {
      node?.disk.spareNextCommit(); // what was armed would fail in the final reads
      if (node) Object.assign(node.disk, { slowness: 1, isFull: false });
    }
    this.#cluster.heal();
    const { regions, kernel } = this.#cluster;
    for (const a of regions)
      for (const b of regions)
        kernel.links.setQuality(a, b, {
          lossPercent: 0,
          duplicatePercent: 0,
          reorderPercent: 0,
          delayMs: a === b ? 0.25 : 40,
          jitterMs: a === b ? 0.25 : 5,
        });
    await Promise.all(this.#restarts);
    await this.#departures.end();
    const { members } = this.#cluster;
    await this.#cluster.until(() => ![...members.values()].some(({ node }) => node?.stalled), 60_000, "all stalls end");
  }

  /** To be called when all nodes are up again: takes back the settings that faults have changed. */
  async undo(withinMs: number): Promise<void> {
    await this.#upgrade?.end(withinMs);
    await this.#quota.end(withinMs);
    if (this.#lostMover) await this.#holders.resumeSteward(withinMs);
  }

  /** May this node stop by itself: has its disk failed a commit of this process, because it was told to? Asked of the disk:
   *  one can be told to fail again when it has done so already, but its node has not heard of that yet. */
  mayStop(name: string): boolean {
    return this.#cluster.member(name).node?.disk.hasFailed === true;
  }

  /** Starts it again after a while; after the end, at once. */
  async revive(name: string): Promise<void> {
    if (!this.#isOver) await this.#pause(DOWN_MS);
    if (!this.#cluster.isAlive(name) && this.#cluster.names.includes(name)) this.#cluster.start(name);
  }

  async #repeat(fault: Fault, everyMs: number): Promise<void> {
    // Some events happen only once in a run, so an aim waits for its first one from the start.
    if (isAimed(fault)) await this.#strikeAtEvent(fault);
    for (;;) {
      await this.#cluster.kernel.sleep(1 + this.#rng.unit() * 2 * everyMs);
      if (this.#isOver) return;
      await (isAimed(fault) ? this.#strikeAtEvent(fault) : this.#strike(fault));
    }
  }

  async #strikeAtEvent(aim: AimedFault): Promise<void> {
    const hit = await this.#aims?.next(aim);
    if (!hit || this.#isOver) return;
    const { fault, node } = hit;
    this.#cluster.kernel.note("fault", `${aim} ${fault}`, node);
    if (fault === "cut") return isolate(this.#cluster, node, this.#between(CUT_MS));
    if (fault !== "emptied") return this.#strike(fault, node);
    if (this.#mayLoseLog()) await this.#empty(node, true);
  }

  async #strike(fault: Exclude<Fault, AimedFault>, name = pick(this.#cluster.names, this.#rng)): Promise<void> {
    if (!TOLD_OTHERWISE.has(fault)) this.#cluster.kernel.note("fault", fault, fault === "noise" ? undefined : name);
    switch (fault) {
      case "noise":
        this.#makeNoise();
        return;
      case "cut":
        return this.#cut(1, false);
      case "one-way":
        return this.#cut(1, true);
      case "flap":
        return this.#cut(3 + this.#rng.below(6), this.#rng.below(3) === 0);
      case "reset":
        return this.#reset();
      case "limits":
        return; // in what clients write
      case "upgrade":
        return; // once, from the start
      case "lost-mover":
      case "old-directory":
        return; // when a move begins or ends
      case "crash":
        return this.#crash(name);
      case "crash-in-commit":
        this.#armed.add(name);
        return;
      case "restart": {
        const restart = this.#restart(name).finally(() => this.#restarts.delete(restart));
        this.#restarts.add(restart);
        return restart;
      }
      case "stall":
        this.#cluster.stall(name, this.#between(STALL_MS));
        return;
      case "fsync":
        this.#cluster.member(name).node?.disk.failNextCommit();
        return;
      case "rollback":
      case "damage":
      case "lost-sums":
      case "emptied-shard":
        return this.#disks[ON_FILES[fault]](name) ? this.revive(name) : undefined;
      case "holders":
      case "absent-holder":
        this.#step = fault === "holders" ? this.#holders.strike(name) : this.#holders.replaceWhileAbsent(name);
        return this.#step;
      case "copies":
        // The cluster refuses a drain that would leave a region with fewer nodes than copies.
        return this.#faults.has("leave") ? undefined : this.#holders.changeCopies(name);
      case "quota":
        return this.#quota.strike(name);
      case "clock":
        this.#cluster.member(name).node?.clock.jump(this.#rng.below(20_000) - 10_000);
        return;
      case "wrong-clock":
        this.#wrongClockOf ??= name;
        this.#wrongClock ??= this.#setWrong(this.#wrongClockOf).finally(() => {
          this.#wrongClock = null;
        });
        return this.#wrongClock;
      case "leave":
      case "remove":
        return fault === "leave" || this.#mayLoseLog() ? this.#departures.begin(fault, name) : undefined;
      case "slow-disk":
        return this.#troubleDisk(name, (disk, isOn) => {
          disk.slowness = isOn ? SLOW_DISK : 1;
        });
      case "full-disk":
        return this.#troubleDisk(name, (disk, isOn) => {
          disk.isFull = isOn;
        });
      case "away":
        this.#away = this.#cutLong(pick(this.#cluster.regions, this.#rng));
        return this.#away;
      case "emptied":
        return this.#mayLoseLog() ? this.#empty(name) : undefined;
      default:
        return assertNever(fault);
    }
  }

  async #empty(name: string, isAtOnce = this.#rng.below(2) === 0): Promise<void> {
    const empty = (): void => {
      if (!this.#disks.isLastSound(name)) emptyDirectory(this.#cluster, this.#replicas, name);
    };
    if (isAtOnce) empty();
    else await emptyBetweenCuts(this.#cluster, name, { rng: this.#rng, empty, isOver: () => this.#isOver });
    return this.revive(name);
  }

  /** Short ones are more frequent than long ones. */
  #between([least, most]: readonly [number, number]): number {
    return least * (Math.min(most, this.#longestMs) / least) ** this.#rng.unit();
  }

  #pause(range: readonly [number, number]): Promise<void> {
    return this.#cluster.kernel.sleep(this.#between(range));
  }

  #makeNoise(): void {
    const { regions, kernel } = this.#cluster;
    const [a, b] = [pick(regions, this.#rng), pick(regions, this.#rng)];
    const upTo = (most: number): number => (this.#rng.below(2) === 0 ? 0 : this.#rng.unit() * most);
    kernel.links.setQuality(a, b, {
      lossPercent: upTo(40),
      duplicatePercent: upTo(30),
      reorderPercent: upTo(50),
      delayMs: 0.25 + upTo(300),
      jitterMs: 0.25 + upTo(100),
    });
  }

  /** Two regions, two nodes, or a node and everyone. */
  async #cut(times: number, oneWay: boolean): Promise<void> {
    const { kernel, names, regions } = this.#cluster;
    const places = this.#rng.below(2) === 0 ? regions : names;
    const from = pick(places, this.#rng);
    const to = this.#rng.below(5) < 2 ? EVERYONE : pick(places, this.#rng);
    if (from === to) return;
    for (let i = 0; i < times; i++) {
      if (this.#isOver) return;
      kernel.cut(from, to, { oneWay });
      await this.#pause(times === 1 ? CUT_MS : [50, 1_500]);
      kernel.heal(from, to);
      if (times > 1) await this.#pause([50, 1_500]);
    }
  }

  /** Somebody sets a clock hours ahead, and finds out. */
  async #setWrong(name: string): Promise<void> {
    const aheadMs = Math.round(this.#rng.unit() * WRONG_HOURS * 3_600_000);
    const clock = this.#cluster.member(name).node?.clock;
    clock?.jump(aheadMs);
    await this.#pause(WRONG_CLOCK_MS);
    clock?.jump(-aheadMs);
  }

  /** Until the others' logs no longer reach back to what the region has. */
  async #cutLong(region: string): Promise<void> {
    const { kernel, regions } = this.#cluster;
    this.#cluster.cutRegion(region);
    await kernel.sleep(this.#awayMs);
    for (const other of regions) if (other !== region) kernel.heal(region, other);
  }

  /** Some connections, one at a time, whatever travels on them. */
  async #reset(): Promise<void> {
    const { kernel } = this.#cluster;
    for (let left = 1 + this.#rng.below(6); left > 0 && !this.#isOver; left--) {
      kernel.links.connections.breakOne(this.#rng, (ms, call) => {
        void kernel.sleep(ms).then(() => !this.#isOver && call());
      });
      await this.#pause([50, 3_000]);
    }
  }

  async #troubleDisk(name: string, set: (disk: SimDisk, isOn: boolean) => void): Promise<void> {
    const { node } = this.#cluster.member(name);
    if (!node) return;
    set(node.disk, true);
    await this.#pause(DISK_TROUBLE_MS);
    set(node.disk, false);
  }

  async #crash(name: string): Promise<void> {
    if (!this.#cluster.isAlive(name)) return;
    this.#cluster.crash(name, this.#rng.below(4) === 0 ? "machine" : "process");
    await this.revive(name);
  }

  /** In the middle of its next commit: the disk decides whether that is kept. */
  #onCommitting(name: string): void {
    if (!this.#armed.delete(name)) return;
    const { kernel } = this.#cluster;
    const { node } = this.#cluster.member(name);
    void kernel.sleep(this.#rng.unit() * 6).then(async () => {
      if (node?.alive && !this.#isOver) await this.#crash(name);
    });
  }

  async #restart(name: string): Promise<void> {
    const { node, running } = this.#cluster.member(name);
    if (!node?.alive || !running) return;
    // Its promises never resolve when it is killed meanwhile: give it a while, then kill it.
    let stopped = false;
    const end = (): void => {
      stopped = true;
    };
    // A disk that fails at the last save ends it too; whether it was told to, onNodeFailed asks.
    void running.stop().then(end, end);
    for (let i = 0; i < 100 && !stopped; i++) await this.#cluster.kernel.sleep(100);
    if (!node.alive) return;
    this.#cluster.crash(name);
    await this.revive(name);
  }
}
