import { shares } from "./load.ts";
import { machineLine, median, percentile, type Report } from "./machine.ts";
import type { BenchNode } from "./nodes.ts";
import { importAll, withNodes } from "./nodes.ts";
import { planOf, progress } from "./plan.ts";
import { scriptOf } from "./workloads.ts";
import { wrk } from "./wrk.ts";

// Question: what do many open conflicts cost, who looks at the list and who writes?
// And how long does a policy take that is tried over a journal of 1,000?
// Two nodes with as many records: in one of them each has two values side by side. They are asked in turn, some seconds each.
// Run: npm run -s bench -- conflicts   (2 minutes; needs Debian's wrk)

const SIZE = planOf("conflicts").sizes;
const LINES = 10_000;
const TRIALS = 5;

const OTHER_SIDE = [{ value: "the other side's value" }];

interface Records {
  readonly bucket: string;
  readonly count: number;
  readonly siblings: readonly { readonly value: string }[];
}

async function fill(node: BenchNode, { bucket, count, siblings }: Records): Promise<void> {
  for (let at = 0; at < count; at += LINES) {
    const lines = Array.from({ length: Math.min(LINES, count - at) }, (_, i) =>
      JSON.stringify({ bucket, key: `k${at + i}`, value: "one side's value", siblings }),
    );
    await importAll(node, lines);
  }
}

async function post<T>(url: string, body: object): Promise<T> {
  const headers = { "content-type": "application/json" };
  const answer = await fetch(url, { method: "POST", headers, body: JSON.stringify(body) });
  if (!answer.ok) throw new Error(await answer.text());
  return (await answer.json()) as T;
}

/** Of a policy that is tried over what was settled before, beside the many open conflicts. */
async function trialsMs(node: BenchNode): Promise<number[]> {
  await fill(node, { bucket: "past", count: SIZE.settled, siblings: OTHER_SIDE });
  for (let cursor: string | undefined = ""; cursor !== undefined;)
    ({ cursor } = await post<{ cursor?: string }>(
      `${node.url}/v1/conflicts/resolve?bucket=past${cursor && `&cursor=${encodeURIComponent(cursor)}`}`,
      { take: "shown" },
    ));
  const tookMs: number[] = [];
  while (tookMs.length < TRIALS) {
    const startedMs = performance.now();
    const { past } = await post<{ past: { conflicts: number } }>(`${node.url}/v1/policies/past/simulate`, {
      show: "longest",
    });
    tookMs.push(performance.now() - startedMs);
    if (past.conflicts !== SIZE.settled) throw new Error(`tried over ${past.conflicts} settled conflicts`);
  }
  return tookMs;
}

/** Pages of the list one after the other, as somebody turns them. */
async function pagesMs({ url }: BenchNode): Promise<number[]> {
  const tookMs: number[] = [];
  for (let cursor = ""; tookMs.length < SIZE.pages;) {
    const startedMs = performance.now();
    const answer = await fetch(
      `${url}/v1/conflicts?order=age&limit=50${cursor && `&cursor=${encodeURIComponent(cursor)}`}`,
    );
    const page = (await answer.json()) as { conflicts: readonly unknown[]; cursor?: string };
    tookMs.push(performance.now() - startedMs);
    if (page.conflicts.length !== 50) throw new Error(`a page has ${page.conflicts.length} conflicts`);
    cursor = page.cursor ?? "";
  }
  return tookMs;
}

export function run(): Promise<Report> {
  return withNodes(["calm"], ([calm]) =>
    withNodes(["torn"], async ([torn]) => {
      const [without, withMany] = [calm, torn] as [BenchNode, BenchNode];
      progress(`importing ${SIZE.conflicts} records at each node`);
      await fill(without, { bucket: "bench", count: SIZE.conflicts, siblings: [] });
      await fill(withMany, { bucket: "bench", count: SIZE.conflicts, siblings: OTHER_SIDE });
      progress("listing conflicts, and trying a policy");
      const pages = await pagesMs(withMany);
      const trials = await trialsMs(withMany);
      const puts = scriptOf("new", "bench");
      const turns = { warmUp: SIZE.warmUp, turns: SIZE.turns, turnSeconds: SIZE.turnSeconds };
      const ratios = await shares(wrk(withMany.url, puts), wrk(without.url, puts), turns);
      return {
        bench: "conflicts",
        question: `what do ${SIZE.conflicts.toLocaleString("en")} open conflicts cost?`,
        machine: machineLine(),
        peers: ["a node with as many records and no conflict"],
        figures: [
          { name: "a page of 50, the oldest first, p50", value: median(pages), unit: "ms", aim: { atMost: 100 } },
          { name: "the same, p99", value: percentile(pages, 0.99), unit: "ms" },
          {
            name: `a policy tried over ${SIZE.settled} settled ones`,
            value: median(trials),
            unit: "ms",
            aim: { atMost: 2_000 },
          },
          {
            name: "durable PUTs, of what the calm node takes",
            value: median(ratios),
            unit: "×",
            aim: { atLeast: 0.9 },
            note: `in each turn ${ratios.map((ratio) => ratio.toFixed(2)).join(", ")}`,
          },
        ],
      };
    }),
  );
}
