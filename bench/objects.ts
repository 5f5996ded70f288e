import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { MANIFEST_TYPE } from "../src/storage/blobs/manifest.ts";
import { type Figure, machineLine, median, percentile, type Report } from "./machine.ts";
import { answers, sleep } from "./member.ts";
import { type BenchNode, importAll } from "./nodes.ts";
import { besideMinio } from "./objects-beside-minio.ts";
import { oneOf, planOf, progress } from "./plan.ts";
import {
  agent,
  ask,
  beginUpload,
  completeAndCompare,
  PART_MIB,
  paced,
  partsIn,
  sender,
  sendParts,
  sendPartsApart,
} from "./s3-client.ts";
import { S3_URL, withBox } from "./s3-node.ts";
import { newKey, newValue, Session } from "./workloads.ts";

// Question: how fast are large objects, does an upload delay other writes, does it survive kill -9 in little memory, and how
// long does the listing of a large bucket take?
// Peer: MinIO with one drive, if `minio` is on the PATH.
// Run: npm run -s bench -- objects [--upload-mb 10000] [--objects 1000000] [--only=listing|minio|large]   (Linux; needs that much free disk)

const PLAN = planOf("objects");
const SIZE = PLAN.sizes;
const PARTS = Math.ceil((SIZE.uploadMb * 1e6) / (PART_MIB * 2 ** 20));
const FOLDERS = 100;
const TURNS = { turns: Math.min(5, SIZE.seconds), smallObjects: 1_000 * SIZE.seconds, parts: Math.min(PARTS, 32) };
const ONLY = PLAN.texts("only").map((text) => oneOf("only", text, ["listing", "minio", "large"]));
const isWanted = (part: string): boolean => ONLY.every((one) => one === part);

/** The p99 of small writes alone and beside these parts, in turns, because a disk has moods. `up` is in MiB a second. */
async function writesBeside(
  node: BenchNode,
  upload: string,
  parts: number,
): Promise<Record<"alone" | "beside" | "up", number>> {
  const session = new Session();
  const write = async (): Promise<IncomingMessage> => {
    const answer = await sender("PUT", `${node.url}/v1/kv/bench/${newKey()}`, session.writeHeaders())(newValue());
    session.keep(answer.headers["starling-session"]);
    return answer;
  };
  progress(`small writes, alone and beside an upload of ${PARTS * PART_MIB} MiB`);
  await paced(1_000, (n) => n === 1_000 * SIZE.seconds, write);
  const [alone, beside, speeds]: [number[], number[], number[]] = [[], [], []];
  const step = Math.ceil(parts / TURNS.turns);
  for (let done = 0; done < parts; done += step) {
    alone.push(...(await paced(200, (n) => n === 200 * SIZE.seconds, write)));
    const turn = speeds.length;
    const sending = sendPartsApart(upload, done + 1, Math.min(parts, done + step)).then((speed) => speeds.push(speed));
    beside.push(...(await Promise.all([paced(200, () => speeds.length > turn, write), sending]))[0]);
  }
  return { alone: percentile(alone, 0.99), beside: percentile(beside, 0.99), up: median(speeds) };
}

async function largeObject(node: BenchNode): Promise<Figure[]> {
  const peakMb = (): number =>
    Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${node.pid}/status`, "utf8"))?.[1]) * 0.001024;
  const [upload, half] = [await beginUpload(`${S3_URL}/box/large`), PARTS >> 1];
  const { alone, beside, up } = await writesBeside(node, upload, half);
  const broken = sendParts(upload, half + 1, half + 1).catch(() => {});
  await sleep(50);
  const before = peakMb();
  await Promise.all([node.kill(), broken]);
  node.startAgain();
  await answers(`${node.url}/health/ready`, 60_000);
  const kept = (await partsIn(upload)).length;
  if (kept < half) throw new Error(`of ${half} parts that were answered, ${kept} are listed after kill -9`);
  progress("the rest of the upload after kill -9, and the download");
  const rest = await sendParts(upload, kept + 1, PARTS);
  const down = await completeAndCompare(upload, PARTS);
  const note = `p99 ${alone.toFixed(1)} ms alone, ${beside.toFixed(1)} ms beside the first half of the upload, which went at ${Math.round(up)} MiB/s`;
  return [
    {
      name: "p99 of 200 writes a second beside an upload, to p99 alone",
      value: beside / alone,
      unit: "×",
      aim: { atMost: 2 },
      note,
    },
    { name: "Starling: upload, one part at a time", value: rest, unit: "MiB/s" },
    { name: "Starling: download", value: down, unit: "MiB/s" },
    {
      name: `peak memory for ${PARTS * PART_MIB} MiB up and down, with kill -9 in the middle`,
      value: Math.max(before, peakMb()),
      unit: "MB",
      aim: { atMost: 512 },
    },
  ];
}

async function listing(node: BenchNode): Promise<Figure> {
  const value = {
    layout: 1,
    id: "0",
    atMs: 1,
    order: 1,
    etag: "0".repeat(32),
    body: { size: 1, data: "eA==" },
    headers: {},
  };
  const version = { type: "register", contentType: MANIFEST_TYPE, value: { $b64: btoa(JSON.stringify(value)) } };
  const lineOf = (n: number): string =>
    JSON.stringify({ bucket: "box", key: `f${n % FOLDERS}/${n}`, type: "map", value: { null: version } });
  progress(`importing and listing ${SIZE.objects} objects`);
  for (let from = 0; from < SIZE.objects; from += 10_000)
    await importAll(
      node,
      Array.from({ length: Math.min(10_000, SIZE.objects - from) }, (_, i) => lineOf(from + i)),
    );
  const ms: number[] = [];
  for (let round = 0; round < 5; round++) {
    const startedMs = performance.now();
    const folders = (await ask("GET", `${S3_URL}/box?list-type=2&delimiter=/`)).match(/<Prefix>f/g)?.length;
    if (folders !== FOLDERS) throw new Error(`the listing has ${folders} folders`);
    ms.push(performance.now() - startedMs);
  }
  return {
    name: `top level of ${SIZE.objects} objects in ${FOLDERS} folders, longest`,
    value: Math.max(...ms),
    unit: "ms",
    aim: { atMost: 200 },
    note: `in each round ${ms.map(Math.round).join(", ")}`,
  };
}

export async function run(): Promise<Report> {
  const peer = spawnSync("minio", ["--version"], { encoding: "utf8" }).stdout?.split("\n")[0];
  const figures = [
    ...(isWanted("listing") ? [await withBox(listing)] : []),
    ...(peer && isWanted("minio") ? await besideMinio(TURNS) : []),
    ...(isWanted("large") ? await withBox(largeObject) : []),
  ];
  agent.destroy();
  return {
    bench: "objects",
    question: "how fast are objects, and what does a large upload cost?",
    machine: machineLine(),
    peers: peer ? [peer] : [],
    method: ["One node. Beside MinIO it checks signatures, and the figures are medians of turns after a first one."],
    figures,
  };
}
