import { afterAll, beforeAll, expect, test } from "vitest";
import { seededRng } from "../../src/kernel/rng.ts";
import { SEED } from "../seed.ts";
import { RealCluster } from "./cluster.ts";
import { wrongRecords, wrongRepetitions } from "./crash-judge.ts";
import { Caller, CrashLoad, HOME } from "./crash-load.ts";
import { pause } from "./faults.ts";
import { makeHome } from "./homes-kit.ts";

// Crash testing with kill -9 under load. The node is alone, so no peer can bring back what it loses.

/** E2E_KILLS=200 is the acceptance run. */
const KILLS = Number(process.env.E2E_KILLS ?? 4);
const LOAD_MS = { min: 50, max: 600 };

let cluster: RealCluster;
beforeAll(async () => {
  cluster = await RealCluster.make(["eu"], { secured: false });
  await cluster.startAll();
  await makeHome(cluster, "home", HOME);
});
afterAll(() => cluster.stopAll());

test(`a node loses no confirmed write and counts none twice over ${KILLS} kills (seed ${SEED})`, {
  timeout: 240_000 + KILLS * 20_000,
}, async () => {
  const rng = seededRng(SEED);
  const { url } = cluster.node("eu");
  const loads: CrashLoad[] = [];
  let unanswered = 0;
  for (let kill = 0; kill < KILLS; kill++) {
    const load = new CrashLoad({ prefix: `k${kill}-`, rng: rng.fork(), now: () => kill, largeShare: 0.01 });
    const child = cluster.node("eu").process;
    const killed = pause(LOAD_MS.min + rng.below(LOAD_MS.max - LOAD_MS.min)).then(() => cluster.kill("eu"));
    await Promise.all([load.run(url), killed]);
    expect(child?.signalCode, cluster.log("eu").slice(-2_000)).toBe("SIGKILL");
    await cluster.start("eu");
    const caller = new Caller(url);
    expect(await wrongRecords(caller, load, kill), `after kill ${kill}`).toEqual([]);
    expect(await wrongRepetitions(caller, load, kill), `after kill ${kill}`).toEqual([]);
    caller.close();
    unanswered += load.writes.filter(({ confirmedAt }) => confirmedAt > kill).length;
    for (const write of load.writes) write.confirmedAt = kill;
    loads.push(load);
  }
  // Later crashes must not have taken what earlier ones left.
  const caller = new Caller(url);
  for (const load of loads)
    expect(await wrongRepetitions(caller, load, KILLS, () => rng.below(10) === 0), "at the end").toEqual([]);
  caller.close();
  const writes = loads.reduce((sum, load) => sum + load.writes.length, 0);
  console.log(`kills: ${KILLS} from seed ${SEED}; ${writes} writes, of which ${unanswered} were unanswered at a kill`);
  expect(cluster.log("eu")).not.toContain('"level":"error"');
  expect(unanswered).toBeGreaterThan(0);
  expect(writes).toBeGreaterThan(unanswered);
});
