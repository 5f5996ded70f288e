import { existsSync, mkdirSync, mkdtempSync, rmSync, statfsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { type Rng, seededRng } from "../../src/kernel/rng.ts";
import { type RunningNode, startNode } from "../../src/node/node.ts";
import { makeConfig } from "../../src/runtime/config/config.ts";
import { resolveSettings } from "../../src/runtime/config/resolve.ts";
import { formatAddress } from "../../src/runtime/env/env.ts";
import { makeRealEnv } from "../../src/runtime/env/real/env.ts";
import { realLineFiles } from "../../src/runtime/env/real/line-files.ts";
import { checkDataDir } from "../../src/runtime/env/real/store-folders.ts";
import { makeLog } from "../../src/runtime/logging/log.ts";
import { SEED } from "../seed.ts";
import { until } from "./cluster.ts";
import { wrongRecords, wrongRepetitions } from "./crash-judge.ts";
import { Caller, textOf, type Write } from "./crash-load.ts";
import type { Operation } from "./disk-trace.ts";
import { missing } from "./faults.ts";
import { type Period, type Recording, record } from "./power-loss-recording.ts";

// Crash testing by record and replay: each seed cuts the power at one moment of a real node's trace, and starts a node on what is left.

/** E2E_POWER_SEEDS=2000 is the acceptance run. */
const SEEDS = Number(process.env.E2E_POWER_SEEDS ?? 12);
const SEEDS_OF_RECORDING = 200;
/** One seed of so many repeats each named write and has the node check all its rows, which costs more than all the rest. */
const THOROUGH_EVERY = 10;
/** The other seeds repeat so many of the latest writes, and about as many of the earlier ones. */
const REPEATED = 50;
const SCRATCH_BYTES = 2 ** 31;

const lacking = missing("Linux", "cc");
if (lacking) console.warn(`losses of power are skipped: ${lacking} missing`);

const batches = Array.from({ length: Math.ceil(SEEDS / SEEDS_OF_RECORDING) }, (_, i) => ({
  first: SEED + i * SEEDS_OF_RECORDING,
  count: Math.min(SEEDS_OF_RECORDING, SEEDS - i * SEEDS_OF_RECORDING),
}));

describe.skipIf(lacking).each(batches)("a node that loses power, $count seeds from $first", ({ first, count }) => {
  let scratch = "";
  let recording: Recording | null = null;
  beforeAll(async () => {
    scratch = mkdtempSync(join(fastDirectory(), "starling-power-"));
    mkdirSync(join(scratch, "recording"));
    recording = await record(join(scratch, "recording"), seededRng(first));
  });
  afterAll(() => {
    recording = null;
    rmSync(scratch, { recursive: true, force: true });
  });

  it("opens, has each confirmed write and no other, and counts none twice", { timeout: 1_200_000 }, async () => {
    if (!recording) throw new Error("there is no recording");
    const { periods, load } = recording;
    const drawLoss = lossesOf(recording);
    const losses = Array.from({ length: count }, (_, i) => drawLoss(first + i)).sort((a, b) => a.moment - b.moment);
    const failures: string[] = [];
    let unsynced = 0;
    for (const { seed, period, moment, after } of losses) {
      const dir = join(scratch, `seed-${seed}`);
      const fates = period.disk.losePower(moment - period.began, dir, seededRng(seed));
      unsynced += fates.length;
      const problems = await problemsAt(dir, recording, moment, seed);
      if (problems.length === 0) continue;
      const lines = [...problems.slice(0, 5), ...fates];
      // Another run records another trace, so the seed alone doesn't bring this directory back.
      if (failures.length === 0) {
        const kept = join(mkdtempSync(join(tmpdir(), "starling-power-")), `seed-${seed}`);
        period.disk.losePower(moment - period.began, kept, seededRng(seed));
        lines.push(`what the node found is in ${kept}`);
      }
      failures.push([`seed ${seed}, at ${moment}, after a ${after.kind} of ${after.path}:`, ...lines].join("\n  "));
    }
    const operations = periods.reduce((sum, period) => sum + period.operations.length, 0);
    console.log(
      `power: ${count} seeds from ${first}, ${failures.length} failed; ${load.writes.length} writes, ` +
        `${operations} file operations; ${unsynced} files and directories had unsynced changes`,
    );
    expect(failures.slice(0, 5).join("\n")).toBe("");
    expect(unsynced).toBeGreaterThan(0);
  });

  // That frame counts commits which the killed run may have left in the kernel's cache alone. Few seeds meet the time until their flush.
  it("syncs the last segment of a killed run before it writes a frame", () => {
    const { periods: [period] = [], killedAt = 0 } = recording ?? {};
    const operations = period?.operations ?? [];
    const frames = operations.filter(({ kind }) => kind === "sync-write");
    const last = frames.findLast(({ end }) => end <= killedAt);
    const nextAt = frames.find(({ end }) => end > killedAt)?.at ?? 0;
    const syncs = operations.filter(({ kind, end }) => kind === "sync" && end > killedAt && end <= nextAt);
    expect(syncs.map(({ path }) => path)).toContain(last?.path);
  });

  it("is found to have lost writes if its disk ignores the syncs under load", async () => {
    const [period] = recording?.periods ?? [];
    if (!recording || !period) throw new Error("there is no recording");
    const { writes } = recording.load;
    const [from = 0, moment = 0] = [writes[0]?.sentAt, writes[100]?.confirmedAt];
    period.untouched.replay(period.operations.filter(({ kind, end }) => end <= from || !kind.startsWith("sync")));
    const dir = join(scratch, "without-syncs");
    period.untouched.losePower(moment, dir, seededRng(first), "lost");
    const problems = (await problemsAt(dir, recording, moment, 1)).join("\n");
    for (const what of [/^lost: plain\/k-new/m, /^lost: homed\/k-counter/m, /^forgotten: /m])
      expect(problems).toMatch(what);
  });
});

function fastDirectory(): string {
  if (!existsSync("/dev/shm")) return tmpdir();
  const { bavail, bsize } = statfsSync("/dev/shm");
  return bavail * bsize >= SCRATCH_BYTES ? "/dev/shm" : tmpdir();
}

interface Loss {
  readonly seed: number;
  readonly period: Period;
  /** By the load's clock. */
  readonly moment: number;
  /** The last operation before it. */
  readonly after: Operation;
}

/** Returns the function that draws a seed's moment. Nearly all operations are writes to a few files, so most seeds first draw a
 *  kind of operation and of file: the rare removal of a log is then met as often as a write to it. */
function lossesOf({ periods, load }: Recording): (seed: number) => Loss {
  const all = periods.flatMap((period) => period.operations.map((after) => ({ period, after })));
  const endOf = (index: number): number => (all[index]?.period.began ?? Infinity) + (all[index]?.after.end ?? 0);
  const indexAt = (moment: number): number => all.findLastIndex((_, index) => endOf(index) <= moment);
  const loadFrom = indexAt(load.writes[0]?.sentAt ?? 0);
  const kinds = new Map<string, number[]>();
  for (const [index, { after }] of all.entries()) {
    if (index < loadFrom) continue;
    const kind = `${after.kind} ${after.path.replace(/[\da-f]*\d[\da-f]*/g, "")}`;
    kinds.set(kind, kinds.get(kind) ?? []);
    kinds.get(kind)?.push(index);
  }
  const drawIndex = (rng: Rng): number => {
    const choice = rng.below(10);
    if (choice === 0) return rng.below(loadFrom);
    if (choice === 1) return rng.below(all.length);
    if (choice < 4) return indexAt(pick(load.writes, rng).confirmedAt);
    // Just before the operation, just after it, or a while later, when something may rely on it.
    return pick(pick([...kinds.values()], rng), rng) + pick([-1, -1, 0, 0, rng.below(10), rng.below(300)], rng);
  };
  return (seed) => {
    const index = Math.min(drawIndex(seededRng(seed).fork()), all.length - 1);
    const { period, after } = all[index] as (typeof all)[number];
    // The latest moment before the next operation has the most confirmed writes.
    const moment = all[index + 1]?.period === period ? endOf(index + 1) - 1 : endOf(index);
    return { seed, period, moment, after };
  };
}

function pick<T>(items: readonly T[], rng: Rng): T {
  return items[rng.below(items.length)] as T;
}

/** Starts a node in this process on what a loss of power has left, judges it, and removes the directory. */
async function problemsAt(dir: string, { load, settings }: Recording, moment: number, seed: number): Promise<string[]> {
  const problems: string[] = [];
  const isThorough = seed % THOROUGH_EVERY === 0;
  const rng = seededRng(seed);
  const sent = load.writes.filter(({ sentAt }) => sentAt <= moment).length;
  const isChosen = ({ number }: Write): boolean =>
    isThorough || number >= sent - REPEATED || rng.below(sent) < REPEATED;
  try {
    const node = await startOn(join(dir, "data"), settings, problems);
    const caller = new Caller(`http://${formatAddress(node.addresses.client)}`);
    try {
      problems.push(...(await wrongRecords(caller, load, moment)));
      problems.push(...(await wrongRepetitions(caller, load, moment, isChosen)));
      if (isThorough) problems.push(...(await damageAt(caller)));
    } finally {
      caller.close();
      await node.stop();
    }
  } catch (error) {
    problems.push(String(error));
  }
  rmSync(dir, { recursive: true });
  return problems;
}

/** @param problems gets each error that the node logs */
async function startOn(dataDir: string, settings: string, problems: string[]): Promise<RunningNode> {
  const anyPort = "127.0.0.1:0";
  const { values } = resolveSettings({
    file: { path: "eu.toml", text: settings },
    environment: new Map(),
    flags: new Map([
      ["node.data_dir", dataDir],
      ["client.bind", anyPort],
      ["gossip.bind", anyPort],
      ["peer.bind", anyPort],
    ]),
  });
  const log = makeLog({ level: "error", format: "json" }, { write: (line) => problems.push(line.slice(0, 1_000)) });
  const auditFiles = realLineFiles(join(dataDir, "audit"));
  await checkDataDir(dataDir);
  const node = await startNode(makeConfig(values, null), makeRealEnv({ log }), { auditFiles });
  void node.failed.then((why) => problems.push(`the node has failed: ${why}`));
  return node;
}

async function damageAt(caller: Caller): Promise<string[]> {
  let repair = { state: "", damagedLeaves: 0, problems: [] };
  const isOver = async (method: string): Promise<boolean> => {
    repair = JSON.parse(textOf(await caller.ask(method, "/cluster/repair"), "the repair"));
    return repair.state !== "running";
  };
  await isOver("POST");
  await until("the repair has ended", () => isOver("GET"), 60_000);
  const isSound = repair.state === "done" && repair.damagedLeaves === 0 && repair.problems.length === 0;
  return isSound ? [] : [`damaged: ${JSON.stringify(repair)}`];
}
