import { randomBytes } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { type Figure, machineLine, percentile, type Report, rounded } from "./machine.ts";
import { planOf, progress } from "./plan.ts";
import { agent, CONNECTIONS, paced, type Send, signed, textOf } from "./s3-client.ts";
import { S3_URL, withBox } from "./s3-node.ts";

// Question: how long do PUTs and GETs of small objects take at a fixed rate, and does one node reach that rate?
// Peer: none. The benchmark `objects` compares with MinIO.
// Run: npm run -s bench -- small-objects

const SIZE = planOf("small-objects").sizes;
const BODY = randomBytes(1_024);
const COUNT = SIZE.perSecond * SIZE.seconds;

export async function run(): Promise<Report> {
  const figures = await withBox(async () => [...(await measure("PUT")), ...(await measure("GET"))]);
  agent.destroy();
  return {
    bench: "small-objects",
    question: "how long do requests for small objects take at a fixed rate?",
    machine: machineLine(),
    peers: [],
    setup:
      `The client offered ${rounded(SIZE.perSecond)} requests a second for ${SIZE.seconds} s, ` +
      `after a warm-up of ${rounded(SIZE.warmUp + COUNT)} requests of the same kind.`,
    figures,
  };
}

async function measure(method: "PUT" | "GET"): Promise<Figure[]> {
  progress(`${method} of small objects`);
  const all = await Promise.all(
    Array.from({ length: SIZE.warmUp + 2 * COUNT }, (_, n) => signed(method, `${S3_URL}/box/small/${n}`)),
  );
  const send = (n: number): Promise<IncomingMessage> => (all[n] as Send)(method === "PUT" ? BODY : undefined);
  const left = all.slice(0, SIZE.warmUp).keys();
  await Promise.all(
    Array.from({ length: CONNECTIONS }, async () => {
      for (const n of left) await textOf(await send(n));
    }),
  );
  const round = (from: number): Promise<number[]> =>
    paced(
      SIZE.perSecond,
      (n) => n === COUNT,
      (n) => send(from + n),
    );
  // V8 still compiles during the first round.
  await round(SIZE.warmUp);
  const startedMs = performance.now();
  const ms = await round(SIZE.warmUp + COUNT);
  const seconds = Math.max(SIZE.seconds, (performance.now() - startedMs) / 1_000);
  return [
    {
      name: `${method}: rate reached`,
      value: COUNT / seconds,
      unit: "a second",
      aim: { atLeast: 0.99 * SIZE.perSecond },
    },
    { name: `${method}, p50`, value: percentile(ms, 0.5), unit: "ms" },
    { name: `${method}, p99`, value: percentile(ms, 0.99), unit: "ms" },
    { name: `${method}, longest`, value: percentile(ms, 1), unit: "ms", aim: { atMost: 50 } },
  ];
}
