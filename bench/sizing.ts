import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { footprintOf, peakBytesOf } from "./cost.ts";
import { makeHome, REGION } from "./home-cluster.ts";
import { type Figure, machineLine, type Report } from "./machine.ts";
import { sleep } from "./member.ts";
import { type BenchNode, withNodes } from "./nodes.ts";
import { planOf, progress } from "./plan.ts";
import { BUCKET, putNewKeys } from "./starling.ts";

// Question: how much memory, how many open files and how much disk space do the shards of a node take?
// Peer: a node without a home, after the same writes.
// Run: npm run -s bench -- sizing

const SIZE = planOf("sizing").sizes;
const SHARDS = [0, 16, 128].filter((shards) => shards <= SIZE.shardsMax);

export async function run(): Promise<Report> {
  const figures: Figure[] = [];
  for (const shards of SHARDS) figures.push(...(await withNodes([REGION], (nodes) => measure(nodes, shards))));
  return {
    bench: "sizing",
    question: "what do the shards of a node take?",
    machine: machineLine(),
    peers: [],
    method: [`one node holds all shards; it is measured ${SIZE.settleSeconds} s after ${SIZE.writes} writes`],
    figures,
  };
}

async function measure(nodes: readonly BenchNode[], shards: number): Promise<Figure[]> {
  const node = nodes[0] as BenchNode;
  const what = shards === 0 ? "no home" : `${shards} shards`;
  progress(what);
  if (shards > 0) await makeHome(nodes, BUCKET, shards);
  await putNewKeys(node, SIZE.writes);
  await sleep(1_000 * SIZE.settleSeconds);
  return [
    { name: `${what}: peak memory`, value: peakBytesOf(node) / 1e6, unit: "MB" },
    { name: `${what}: open files`, value: footprintOf(node).openFiles, unit: "" },
    { name: `${what}: data directory`, value: bytesBelow(node.dataDir) / 1e6, unit: "MB" },
  ];
}

function bytesBelow(dir: string): number {
  const sizeOf = (path: string): number => statSync(join(dir, path), { throwIfNoEntry: false })?.size ?? 0;
  return readdirSync(dir, { recursive: true, encoding: "utf8" }).reduce((sum, path) => sum + sizeOf(path), 0);
}
