import { afterAll, beforeAll, expect, test } from "vitest";
import { openDay } from "../../examples/booking/bookings.ts";
import app from "../../examples/booking/starling.config.ts";
import { connect } from "../../src/client/index.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { SEED } from "../seed.ts";
import { Customers, regionsOf, surely } from "./booking-customers.ts";
import { MailWorker } from "./booking-worker.ts";
import { RealCluster, until } from "./cluster.ts";
import { pause } from "./faults.ts";

// The booking system of examples/booking, through two cuts and two `kill -9`, with a worker that is killed ten times.

/** E2E_BOOKINGS=1000 is the acceptance run. */
const BOOKINGS = Number(process.env.E2E_BOOKINGS ?? 60);
/** In the middle of each the worker is killed, and a fault begins. */
const PARTS = 10;
/** At a time. So few that some bookings of a part have not begun when its fault does. */
const CUSTOMERS = Math.min(6, Math.ceil(BOOKINGS / PARTS / 3));
const PLACES = 50;
/** Twice as many places as are booked: in a cut each side sells what it has. */
const DAYS = Math.ceil((2 * 2 * BOOKINGS) / PLACES);
const DOWN_MS = 1_000;
/** Between two more customers, who come while the worker has nothing to mail. */
const LATE_MS = 2_000;
const SETTLED_MS = 60_000;

const days = Array.from({ length: DAYS }, (_, i) => `day-${i + 1}`);
let cluster: RealCluster;
let worker: MailWorker;

beforeAll(async () => {
  // The example's reader has `npm start`, which asks for no token.
  cluster = await RealCluster.make(["eu", "us", "ap"], { secured: false });
  await cluster.startAll();
  await cluster.founded();
  const urls = cluster.nodes.map(({ url }) => url);
  worker = await MailWorker.make(cluster.dir, urls);
});
afterAll(async () => {
  await worker?.kill();
  await cluster?.stopAll();
});

const cutOff = (name: string): Promise<void> =>
  cluster.network({ cut: cluster.nodes.flatMap((other) => (other.name === name ? [] : [[name, other.name]])) });

async function killAndStart(name: string, cut: string): Promise<void> {
  await cluster.kill(name);
  await pause(DOWN_MS);
  await cluster.start(name);
  // A new process knows nothing of the cut.
  await cutOff(cut);
}

/** What happens while which part of the bookings is made. */
const FAULTS: Readonly<Record<number, () => Promise<void>>> = {
  1: () => cutOff("eu"),
  2: () => killAndStart("us", "eu"),
  4: () => cluster.network({ cut: [] }),
  5: () => cutOff("ap"),
  7: () => killAndStart("ap", "ap"),
  8: () => cluster.network({ cut: [] }),
};

test(`bookings through cuts and kills (seed ${SEED})`, { timeout: 600_000 + 1_000 * BOOKINGS }, async () => {
  const startedMs = performance.now();
  const regions = regionsOf(cluster.nodes).map((region) => region.bucket(app.buckets.bookings));
  for (const day of days) await surely(regions, (bookings) => openDay(bookings, day, PLACES));
  const customers = new Customers(cluster.nodes, days, seededRng(SEED));
  worker.start();
  let late = 0;
  for (let part = 0; part < PARTS; part++) late += await makePart(customers, part);
  await cluster.converged();
  await customers.settle();
  const bookedMs = performance.now() - startedMs;

  await expectExact(customers);
  const isMailed = async (): Promise<boolean> => {
    const mails = new Set(worker.mails());
    return customers.mails.every((mail) => mails.has(mail));
  };
  await until("each booking has its mail", isMailed, SETTLED_MS);
  const planned = customers.mails.length - late;
  expect({ bookings: planned, kills: worker.kills }).toEqual({ bookings: BOOKINGS, kills: PARTS });
  const seconds = (ms: number): string => (ms / 1_000).toFixed(1);
  console.log(
    `${customers.mails.length} bookings in ${seconds(bookedMs)} s, all in ${seconds(performance.now() - startedMs)} s: ${JSON.stringify(customers.counts)}`,
  );
});

/** Returns how many late customers booked beyond the part's size. */
async function makePart(customers: Customers, part: number): Promise<number> {
  const size = Math.floor(((part + 1) * BOOKINGS) / PARTS) - Math.floor((part * BOOKINGS) / PARTS);
  let [begun, made] = [0, 0];
  let faults: Promise<unknown> | undefined;
  const begin = (): Promise<unknown> => Promise.all([FAULTS[part]?.(), worker.killAtWork(SETTLED_MS)]);
  const one = async (): Promise<void> => {
    while (begun < size) {
      begun += 1;
      await customers.book();
      made += 1;
      if (made >= size / 2) faults ??= begin();
    }
  };
  await Promise.all(Array.from({ length: CUSTOMERS }, one));
  // A worker in a region that is cut off mails only what is booked there, and the last customers may all have booked elsewhere.
  const isOver = (): Promise<boolean> =>
    Promise.race([faults?.then(() => true) ?? true, pause(LATE_MS).then(() => false)]);
  let late = 0;
  while (!(await isOver())) {
    if (worker.kills > part) continue;
    await customers.book();
    late += 1;
  }
  return late;
}

/** Every region shows what is left of each day, sells exactly that, and no place more. */
async function expectExact({ sold }: Customers): Promise<void> {
  // Each asks its own node alone.
  const regions = cluster.nodes.map(({ url }) =>
    connect({ nodes: [url], timeoutMs: 60_000 }).bucket(app.buckets.bookings),
  );
  const left = new Map(days.map((day) => [`day/${day}` as const, PLACES]));
  for (const { day, places } of sold) left.set(`day/${day}`, (left.get(`day/${day}`) ?? 0) - places);
  const wanted = Object.fromEntries(left);
  const shown = (): Promise<object[]> =>
    Promise.all(regions.map(async (bookings) => Object.fromEntries(await bookings.getAll([...left.keys()]))));
  const isExact = async (): Promise<boolean> =>
    (await shown()).every((one) => JSON.stringify(one) === JSON.stringify(wanted));
  // Holds that nobody confirmed end, and give back what they took.
  await until("each hold has given its places back", isExact, SETTLED_MS).catch(() => {});
  expect(await shown()).toEqual(regions.map(() => wanted));

  for (const [i, [day, places]] of [...left].entries()) {
    const at = (region: number) => regions[(i + region) % regions.length]?.at(day);
    if (places > 0) await at(0)?.edit((it) => it.take(places));
    await expect(at(1)?.edit((it) => it.take())).rejects.toMatchObject({ slug: "out-of-bounds" });
  }
}
