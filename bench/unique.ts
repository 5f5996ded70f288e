import { type Figure, machineLine, median, type Report } from "./machine.ts";
import { sleep } from "./member.ts";
import { planOf, progress, UsageError } from "./plan.ts";
import type { Deployment } from "./wan/deployment.ts";
import { CITIES, REGIONS, type Region, roundTripsMsOf } from "./wan/geography.ts";
import { DelayingProxy } from "./wan/proxy.ts";
import { starlingAcrossRegions } from "./wan/starling.ts";

// Question: how long does the creation of a unique key take in each of three regions?
// Peers: a write with w=quorum at the same nodes, which takes one round trip to the nearest other region.
// Run: npm run -s bench -- unique

const SIZE = planOf("unique").sizes;

export async function run(): Promise<Report> {
  if (process.platform !== "linux") throw new UsageError("this benchmark needs Linux");
  progress("starting the nodes");
  const proxy = new DelayingProxy();
  const figures = await starlingAcrossRegions(SIZE.warmUp)(proxy, measure).finally(() => proxy.close());
  return {
    bench: "unique",
    question: "how long does the creation of a unique key take in each of three regions?",
    machine: machineLine(),
    peers: ["a write with w=quorum at the same nodes"],
    method: [
      "one node in each region, with the delays of the benchmark `wan`",
      `medians of ${SIZE.keys} keys in each region, one request at a time, each with an idempotency key`,
    ],
    figures,
  };
}

async function measure({ servers, settle }: Deployment): Promise<Figure[]> {
  await settle();
  await timed(`${servers[0]?.url}/v1/buckets/names`, 200, { "content-type": "application/json" }, '{"unique":["u/"]}');
  await sleep(SIZE.settleSeconds * 1_000);
  const figures: Figure[] = [];
  for (const { name, url } of servers) {
    const region = REGIONS.find((each) => each === name) as Region;
    const times: Record<string, number[]> = { creation: [], "refusal of a taken key": [], "write with w=quorum": [] };
    for (let n = 0; n < SIZE.keys; n++) {
      const create = (status: number): Promise<number> =>
        timed(`${url}/v1/kv/names/u/${name}-${n}`, status, {
          "if-none-match": "*",
          "idempotency-key": crypto.randomUUID(),
        });
      times.creation?.push(await create(204));
      times["refusal of a taken key"]?.push(await create(409));
      times["write with w=quorum"]?.push(await timed(`${url}/v1/kv/names/plain/${name}-${n}?w=quorum`, 204));
    }
    const note = `the nearest region is ${roundTripsMsOf(region)[0]} ms away`;
    for (const [what, ms] of Object.entries(times))
      figures.push({ name: `${CITIES[region]}: ${what}`, value: median(ms), unit: "ms", note });
  }
  return figures;
}

async function timed(url: string, status: number, headers: Record<string, string> = {}, body = "1"): Promise<number> {
  const startMs = performance.now();
  const response = await fetch(url, { method: "PUT", headers, body });
  const text = await response.text();
  if (response.status !== status) throw new Error(`PUT ${url} got ${response.status}: ${text}`);
  return performance.now() - startMs;
}
