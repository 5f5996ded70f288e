import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "vitest";
import type { Rng } from "../../src/kernel/rng.ts";
import { loadChangedLeaves } from "../../src/storage/sqlite/changed-leaves.ts";
import { Connection } from "../../src/storage/sqlite/connection.ts";
import { RealCluster } from "./cluster.ts";
import { CrashLoad, HOME } from "./crash-load.ts";
import { type Operation, readTrace } from "./disk-trace.ts";
import { pause } from "./faults.ts";
import { makeHome } from "./homes-kit.ts";
import { SimulatedDisk } from "./power-loss-disk.ts";

// Records the file operations of a real node under load, through a kill -9, a loss of power and clean stops.

const SOURCE = fileURLToPath(new URL("disk-recorder.c", import.meta.url));
const WRITES_OF_RUN = 1_000;
const WRITES_OF_SHORT_RUN = 150;
/** Long enough for what a node does when it is idle. */
const IDLE_MS = 1_200;

/** The time from one loss of power to the next. */
export interface Period {
  readonly disk: SimulatedDisk;
  /** The same disk before it has replayed anything. */
  readonly untouched: SimulatedDisk;
  readonly operations: readonly Operation[];
  /** The load's clock when this period's trace was empty. */
  readonly began: number;
}

export interface Recording {
  readonly periods: readonly Period[];
  readonly load: CrashLoad;
  /** The moment of the kill -9 after which the node started again without a loss of power. */
  readonly killedAt: number;
  /** The node's configuration file. */
  readonly settings: string;
}

/** @param scratch an empty directory */
export async function record(scratch: string, rng: Rng): Promise<Recording> {
  const cluster = await RealCluster.make(["eu"], { secured: false });
  try {
    return await new Recorder(cluster, scratch, rng).record();
  } catch (error) {
    throw new Error(`${String(error)}\n${cluster.log("eu").slice(-3_000)}`, { cause: error });
  } finally {
    await cluster.stopAll();
  }
}

class Recorder {
  readonly #cluster: RealCluster;
  readonly #rng: Rng;
  readonly #load: CrashLoad;
  readonly #paths: Readonly<Record<"library" | "trace" | "killOrder" | "disk" | "replayed", string>>;
  #began = 0;

  constructor(cluster: RealCluster, scratch: string, rng: Rng) {
    this.#cluster = cluster;
    this.#rng = rng;
    this.#load = new CrashLoad({ prefix: "k-", rng: rng.fork(), now: () => this.#now(), largeShare: 0.05 });
    this.#paths = {
      // /dev/shm may forbid to run programs.
      library: join(cluster.dir, "disk-recorder.so"),
      trace: join(scratch, "trace"),
      killOrder: join(scratch, "kill"),
      disk: join(scratch, "disk"),
      replayed: join(scratch, "replayed"),
    };
  }

  async record(): Promise<Recording> {
    const { library, disk } = this.#paths;
    execFileSync("cc", ["-shared", "-fPIC", "-O2", "-Wall", "-Werror", "-o", library, SOURCE, "-ldl", "-lpthread"]);
    mkdirSync(disk);
    let killedAt = 0;
    const first = await this.#period(async () => {
      await this.#start();
      await makeHome(this.#cluster, "home", HOME);
      // A stop saves the sums: the first one all leaves, and later ones the changed leaves.
      for (let stops = 0; stops < 2; stops++) {
        await this.#write(WRITES_OF_SHORT_RUN);
        await this.#stop();
        await this.#start();
      }
      await this.#work();
      await this.#killInSync();
      killedAt = this.#now();
      await this.#start();
      await this.#work();
      await this.#killInSync();
    });
    const second = await this.#period(async () => {
      await this.#start();
      await this.#work();
      await this.#stop();
    });
    expect(await partitionsWithChangedLeaves(join(disk, "data")), "saves of changed leaves").toBeGreaterThan(0);
    const settings = readFileSync(join(this.#cluster.dir, "eu.toml"), "utf8");
    return { periods: [first, second], load: this.#load, killedAt, settings };
  }

  #now(): number {
    return this.#began + statSync(this.#paths.trace).size;
  }

  /** Records what `runs` does, and then leaves the directory as a loss of power does. */
  async #period(runs: () => Promise<void>): Promise<Period> {
    const { trace, disk: dir, replayed } = this.#paths;
    writeFileSync(trace, "");
    const began = this.#began;
    const [disk, untouched, atEnd] = [new SimulatedDisk(dir), new SimulatedDisk(dir), new SimulatedDisk(dir)];
    await runs();
    const operations = readTrace(trace);
    const end = this.#now() - began;
    this.#began += end + 1;
    disk.replay(operations);
    atEnd.replay(operations);
    atEnd.losePower(end, replayed, this.#rng, "kept");
    expect(differences(dir, replayed), "files that the trace doesn't explain").toEqual([]);
    for (const path of [dir, replayed, trace]) rmSync(path, { recursive: true });
    atEnd.losePower(end, dir, this.#rng, "torn");
    return { disk, untouched, operations, began };
  }

  async #start(): Promise<void> {
    const { library, trace, killOrder, disk } = this.#paths;
    rmSync(killOrder, { force: true });
    await this.#cluster.start("eu", {
      LD_PRELOAD: library,
      // With io_uring, file operations would not pass the C library.
      UV_USE_IO_URING: "0",
      DISK_TRACE: trace,
      KILL_ORDER: killOrder,
      RECORDED_DIR: disk,
      STARLING_NODE_DATA_DIR: join(disk, "data"),
    });
  }

  async #stop(): Promise<void> {
    const child = this.#cluster.node("eu").process;
    await this.#cluster.kill("eu", "SIGTERM");
    expect(child?.exitCode, "the exit code of a clean stop").toBe(0);
  }

  async #work(): Promise<void> {
    const early = this.#rng.below(WRITES_OF_RUN);
    await this.#write(early);
    await pause(IDLE_MS);
    await this.#write(WRITES_OF_RUN - early);
  }

  async #write(count: number): Promise<void> {
    const goal = this.#load.writes.length + count;
    await this.#load.run(this.#cluster.node("eu").url, () => this.#load.writes.length >= goal);
    expect(this.#load.writes.length, "writes before the node was gone").toBe(goal);
  }

  async #killInSync(): Promise<void> {
    const { url, process: child } = this.#cluster.node("eu");
    if (!child) throw new Error("the node has stopped by itself");
    const gone = once(child, "exit");
    const killAt = this.#load.writes.length + 20;
    // A node that never syncs gets no signal from the recorder.
    const giveUpAt = killAt + 10 * WRITES_OF_RUN;
    await this.#load.run(url, () => {
      if (this.#load.writes.length === killAt) writeFileSync(this.#paths.killOrder, "");
      if (this.#load.writes.length > giveUpAt) throw new Error("the node acknowledges writes and syncs nothing");
      return false;
    });
    expect(await gone).toEqual([null, "SIGKILL"]);
  }
}

async function partitionsWithChangedLeaves(dataDir: string): Promise<number> {
  const connection = await Connection.open(join(dataDir, "data.db"), "read");
  return (await loadChangedLeaves(connection).finally(() => connection.close())).length;
}

/** The paths at which two directories differ, apart from SQLite's shared memory. */
function differences(one: string, other: string): string[] {
  const paths = new Set([one, other].flatMap((dir) => readdirSync(dir, { recursive: true, encoding: "utf8" })));
  const isSame = (path: string): boolean => {
    const [a, b] = [one, other].map((dir) => statSync(join(dir, path), { throwIfNoEntry: false }));
    if (!a?.isFile() || !b?.isFile()) return Boolean(a?.isDirectory() && b?.isDirectory());
    return readFileSync(join(one, path)).equals(readFileSync(join(other, path)));
  };
  return [...paths].filter((path) => !path.endsWith("-shm") && !isSame(path));
}
