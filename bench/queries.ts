import { cityLine, loadCities } from "../src/cli/demo/cities.ts";
import { shares, warmUp } from "./load.ts";
import type { Figure, Report } from "./machine.ts";
import { machineLine, median, percentile } from "./machine.ts";
import { type BenchNode, importAll, withNodes } from "./nodes.ts";
import { planOf, progress } from "./plan.ts";
import { Session, scriptOf } from "./workloads.ts";
import { wrk } from "./wrk.ts";

// Question: how long until a table of all places with three indexes is built while clients write, what do they notice of it,
// and how fast is a query by index?
// Writes go to another bucket, 16 at a time, without a pause: first alone, then while the table is built, then alone again.
// And how long after a change of another region has arrived does a live query tell it, at a node that takes such writes?
// And what do PUTs to a bucket without a table cost beside others that have some? Two nodes with the same records, asked in turn.
// Run: npm run -s bench -- queries   (4 minutes; needs Debian's wrk)

const SIZE = planOf("queries").sizes;
const WRITERS = 16;
const JSON_TYPE = { "content-type": "application/json" };

const TABLE = {
  bucket: "cities",
  columns: [
    ...["name", "country", "admin1"].map((name) => ({ name, type: "text", path: [name] })),
    ...["lat", "lng"].map((name) => ({ name, type: "real", path: [name] })),
  ],
  indexes: [["country", "name"], ["name"], ["lat"]],
};

/** Writes a second, until `done`. */
async function written(url: string, done: Promise<unknown>): Promise<number> {
  let [count, isOver] = [0, false];
  void done.finally(() => {
    isOver = true;
  });
  const startedMs = performance.now();
  const write = async (): Promise<void> => {
    for (const session = new Session(); !isOver; count++) await session.put(url, "other");
  };
  await Promise.all(Array.from({ length: WRITERS }, write));
  return (count / (performance.now() - startedMs)) * 1_000;
}

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

async function built(url: string): Promise<number> {
  const startedMs = performance.now();
  const answer = await fetch(`${url}/v1/tables/cities`, {
    method: "PUT",
    headers: JSON_TYPE,
    body: JSON.stringify(TABLE),
  });
  if (!answer.ok) throw new Error(await answer.text());
  for (;;) {
    const { state } = (await (await fetch(`${url}/v1/tables/cities`)).json()) as { state?: string };
    if (state === "ready") return (performance.now() - startedMs) / 1_000;
    await sleep(100);
  }
}

/** In the order of asking. The first starts a process, and some after it are slow because their code has not run before. */
async function latencies(url: string, countries: readonly string[]): Promise<number[]> {
  const took: number[] = [];
  for (let i = 0; i < SIZE.queryWarmUp + SIZE.queries; i++) {
    const sql = "SELECT key, name, lat FROM cities WHERE country = ? ORDER BY name LIMIT 10";
    const body = JSON.stringify({ sql, params: [countries[i % countries.length]] });
    const startedMs = performance.now();
    const answer = await fetch(`${url}/v1/query`, { method: "POST", headers: JSON_TYPE, body });
    const { rows } = (await answer.json()) as { rows?: unknown[] };
    if (!rows?.length) throw new Error("a country has no places");
    took.push(performance.now() - startedMs);
  }
  return took;
}

const CITIES = loadCities().slice(0, SIZE.recordsMax);
const OTHER_PUTS = scriptOf("new", "other");

function fill(node: BenchNode): Promise<void> {
  progress(`importing ${CITIES.length} places`);
  return importAll(node, CITIES.map(cityLine));
}

async function measureOthers([plain, tabled]: readonly BenchNode[]): Promise<Figure[]> {
  const [without, withTable] = [plain, tabled] as [BenchNode, BenchNode];
  for (const node of [without, withTable]) await fill(node);
  await built(withTable.url);
  const turns = { warmUp: SIZE.warmUp, turns: SIZE.turns, turnSeconds: SIZE.turnSeconds };
  const ratios = await shares(wrk(withTable.url, OTHER_PUTS), wrk(without.url, OTHER_PUTS), turns);
  return [
    {
      name: "PUTs to another bucket, of what a node without tables takes",
      value: median(ratios),
      unit: "×",
      note: `in each turn ${ratios.map((ratio) => ratio.toFixed(2)).join(", ")}`,
    },
  ];
}

async function measure(node: BenchNode): Promise<Figure[]> {
  const { url } = node;
  await fill(node);
  progress(`warming up with ${SIZE.warmUp} PUTs`);
  await warmUp(wrk(url, OTHER_PUTS), SIZE.warmUp);
  progress("writes before, while and after the table is built");
  const before = await written(url, sleep(1_000 * SIZE.aloneSeconds));
  const building = built(url);
  const during = await written(url, building);
  const after = await written(url, sleep(1_000 * SIZE.aloneSeconds));
  progress("queries by index");
  const [first = 0, ...more] = await latencies(url, [...new Set(CITIES.map(({ country }) => country))]);
  const took = more.slice(SIZE.queryWarmUp - 1);
  return [
    { name: "records in the table", value: CITIES.length, unit: "records" },
    { name: "table with three indexes built after", value: await building, unit: "s", aim: { atMost: 60 } },
    { name: "writes to another bucket meanwhile", value: during, unit: "writes/s" },
    {
      name: "share of what they are without",
      value: during / median([before, after]),
      unit: "×",
      aim: { atLeast: 0.9 },
    },
    { name: "first query since the node's start", value: first, unit: "ms" },
    { name: `query by index after ${SIZE.queryWarmUp} others, p50`, value: median(took), unit: "ms" },
    {
      name: `query by index after ${SIZE.queryWarmUp} others, p99`,
      value: percentile(took, 0.99),
      unit: "ms",
      aim: { atMost: 5 },
    },
  ];
}

const CHANGE_EVERY_MS = 30;

/** When each of the records `r0`, `r1`, … is told. */
function heard(answer: Response): ReadonlyMap<string, number> {
  const atMs = new Map<string, number>();
  void (async () => {
    for await (const text of answer.body?.pipeThrough(new TextDecoderStream()) ?? [])
      for (const [name] of text.matchAll(/\br\d+\b/g)) if (!atMs.has(name)) atMs.set(name, performance.now());
  })().catch(() => {}); // its node has ended
  return atMs;
}

/** From the moment at which the node tells a change to who follows the bucket to the live query's event. */
async function arrivals(from: BenchNode, at: BenchNode): Promise<number[]> {
  const table = { bucket: "shop", columns: [{ name: "n", type: "integer", path: ["n"] }], indexes: [] };
  const put = { method: "PUT", headers: JSON_TYPE };
  const declared = await fetch(`${from.url}/v1/tables/shop`, { ...put, body: JSON.stringify(table) });
  if (!declared.ok) throw new Error(await declared.text());
  const live = { method: "POST", headers: JSON_TYPE, body: JSON.stringify({ sql: "SELECT key, n FROM shop" }) };
  let asked = await fetch(`${at.url}/v1/query?live`, live);
  for (; !asked.ok; asked = await fetch(`${at.url}/v1/query?live`, live)) await sleep(100);
  const [told, arrived] = [heard(asked), heard(await fetch(`${at.url}/v1/changes?bucket=shop&since=now`))];
  const done = (async () => {
    const session = new Session();
    for (let i = 0; i < SIZE.changes; i++) {
      await session.put(from.url, "shop", `r${i}`, JSON.stringify({ n: i }));
      await sleep(CHANGE_EVERY_MS);
    }
    while (told.size < SIZE.changes || arrived.size < SIZE.changes) await sleep(10);
  })();
  await written(at.url, done);
  return [...told].map(([name, atMs]) => Math.max(0, atMs - (arrived.get(name) ?? 0)));
}

async function measureArrivals([eu, us]: readonly BenchNode[]): Promise<Figure[]> {
  progress("a live query in another region");
  const took = await arrivals(eu as BenchNode, us as BenchNode);
  const name = "another region's change, from its arrival to the live query";
  return [
    { name: `${name}, p50`, value: median(took), unit: "ms" },
    { name: `${name}, p99`, value: percentile(took, 0.99), unit: "ms", aim: { atMost: 100 } },
  ];
}

export async function run(): Promise<Report> {
  return {
    bench: "queries",
    question: "how fast is SQL over records, and what does keeping them as rows cost?",
    machine: machineLine(),
    peers: [],
    figures: [
      ...(await withNodes(["eu"], ([node]) => measure(node as BenchNode))),
      ...(await withNodes(["eu", "us"], measureArrivals)),
      ...(await withNodes(["plain"], (one) => withNodes(["tabled"], (other) => measureOthers([...one, ...other])))),
    ],
  };
}
