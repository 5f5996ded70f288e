import { afterAll, beforeAll, expect, test } from "vitest";
import { type Rng, seededRng } from "../../src/kernel/rng.ts";
import { SEED } from "../seed.ts";
import { freePorts, RealCluster } from "./cluster.ts";
import { pause } from "./faults.ts";
import { Ledger } from "./ledger.ts";
import { Faults, lackingClock } from "./ledger-faults.ts";
import { expectAlive, expectEqual, inTime } from "./ledger-judge.ts";
import { Line } from "./ledger-line.ts";
import { Matters, SHORT_MS, SOLD_OUT } from "./ledger-matters.ts";
import { Sender } from "./ledger-sender.ts";

// E2E_LEDGER_MS=1200000 E2E_LEDGER_CLIENTS=200 is the acceptance run.
const LENGTH_MS = Number(process.env.E2E_LEDGER_MS ?? 15_000);
const CLIENTS = Number(process.env.E2E_LEDGER_CLIENTS ?? 16);
/** Of a client between two requests, for each client there is: more clients load the machine no more. The default
 *  run has up to 40 requests a second, and a campaign 100. */
const PAUSE_MS = process.env.E2E_LEDGER_MS === undefined ? 25 : 10;
/** Whoever has no answer so long after the last fault never gets one. */
const PATIENCE_MS = 180_000;
/** Within which late repetitions arrive: in the same cut, and after it. */
const LATE_MS = Math.min(LENGTH_MS / 5, PATIENCE_MS / 3);
/** Requests that are repeated when all is over, and change nothing. */
const REPEATED_AT_END = Math.min(300, LENGTH_MS / 150);

if (lackingClock) console.warn(`the trial runs without a wrong clock: ${lackingClock} missing (Debian: faketime)`);

const rng = seededRng(SEED);
const ledger = new Ledger();
const events: string[] = [];
const lines: Line[] = [];
let cluster: RealCluster;
let faults: Faults;

beforeAll(async () => {
  cluster = await RealCluster.make(["eu", "us", "ap"]);
  faults = new Faults(cluster, rng, (what) => events.push(`${(ledger.nowMs() / 1_000).toFixed(2)} s ${what}`));
  await faults.startNodes();
  for (const node of cluster.nodes) {
    const [port = 0] = await freePorts(1);
    lines.push(await Line.open(node, port, rng.fork()));
  }
});
afterAll(async () => {
  await Promise.all(lines.map((line) => line.close()));
  await cluster?.stopAll();
});

test(`three nodes equal a ledger after faults (seed ${SEED})`, { timeout: 2 * LENGTH_MS + 900_000 }, async () => {
  const sender = new Sender(lines, ledger, rng.fork(), LATE_MS);
  const matters = new Matters(sender, ledger, rng.fork(), faults.ahead);
  const answered = (what: Promise<unknown>): Promise<void> => inTime(what, cluster, sender.underWay, PATIENCE_MS);
  try {
    await answered(matters.begin());
    await cluster.converged();
    const clients = startClients(matters, rng.fork());
    await Promise.race([faults.run(LENGTH_MS), clients.all]);
    await answered(clients.stop().then(() => sender.quiet()));
    await cluster.converged();
    await answered(sender.settle(SOLD_OUT));
    await answered(sender.repeatSome(REPEATED_AT_END));
    await cluster.converged();
    await pause(SHORT_MS);
    expectTried();
    expectAlive(cluster);
    await expectEqual(cluster.nodes, ledger, events);
  } finally {
    sender.giveUp();
  }
});

/** @returns `all` rejects as soon as one client fails */
function startClients(matters: Matters, rng: Rng): { readonly all: Promise<unknown>; stop(): Promise<unknown> } {
  let isOver = false;
  const client = async (): Promise<void> => {
    while (!isOver) {
      await matters.work();
      await pause(rng.below(2 * PAUSE_MS * CLIENTS));
    }
  };
  const all = Promise.all(Array.from({ length: CLIENTS }, client));
  return {
    all,
    stop: () => {
      isOver = true;
      return all;
    },
  };
}

/** A trial in which little went wrong shows nothing. */
function expectTried(): void {
  const { records, changedAgain } = ledger.size;
  const { requests } = ledger;
  const tries = requests.reduce((sum, one) => sum + one.tries.length, 0);
  const [lostRequests, lostAnswers] = (["requests", "answers"] as const).map((what) =>
    lines.reduce((sum, { lost }) => sum + lost[what], 0),
  );
  console.log(
    `ledger: ${requests.length} requests, sent ${tries} times; ${lostRequests} requests and ${lostAnswers} answers lost; ` +
      `${records} records, ${changedAgain} of them changed again`,
  );
  expect(lostRequests).toBeGreaterThan(0);
  expect(lostAnswers).toBeGreaterThan(0);
  expect(changedAgain).toBeGreaterThan(records / 4);
}
