import { spawn, spawnSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { Agent, type IncomingMessage, request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
import { AwsV4Signer } from "aws4fetch";
import { CHUNK_BYTES, MANIFEST_TYPE } from "../src/storage/blobs/manifest.ts";
import { type Figure, machineLine, median, percentile, type Report } from "./machine.ts";
import { answers, sleep, somePort } from "./member.ts";
import { type BenchNode, importAll, withNodes } from "./nodes.ts";
import { oneOf, planOf, progress } from "./plan.ts";
import { newKey, newValue, Session } from "./workloads.ts";

// Question: how fast are small and large objects, does an upload delay other writes, does it survive kill -9 in little memory, and how
// long does the listing of a large bucket take?
// Peer: MinIO with one drive, if `minio` is on the PATH.
// Run: npm run -s bench -- objects [--upload-mb 10000] [--objects 1000000] [--only=small|listing|minio|large]   (Linux; needs that much free disk)

const PLAN = planOf("objects");
const SIZE = PLAN.sizes;
const PART_MIB = 16;
const PARTS = Math.ceil((SIZE.uploadMb * 1e6) / (PART_MIB * 2 ** 20));
const FOLDERS = 100;
const PORT = somePort(24_000);
const [OURS, PEER] = [`http://127.0.0.1:${PORT}`, `http://127.0.0.1:${PORT + 1}`];
const KEYS = { accessKeyId: "bench", secretAccessKey: "bench-secret" };
const CONNECTIONS = 32;
const agent = new Agent({ keepAlive: true, maxSockets: CONNECTIONS });
const ONLY = PLAN.texts("only").map((text) => oneOf("only", text, ["small", "listing", "minio", "large"]));
const isWanted = (part: string): boolean => ONLY.every((one) => one === part);

type Send = (body?: Uint8Array | string) => Promise<IncomingMessage>;

function sender(method: string, url: string, headers: Record<string, string>): Send {
  return async (body) => {
    const [answer] = (await once(
      request(url, { method, headers, agent })
        .on("error", () => {})
        .end(body),
      "response",
    )) as [IncomingMessage];
    if ((answer.statusCode ?? 500) >= 300) throw new Error(`${method} ${url}: ${await textOf(answer)}`);
    return answer;
  };
}

/** Signs ahead, so that the client's work for it is not measured. */
async function signed(method: string, url: string): Promise<Send> {
  const { headers } = await new AwsV4Signer({ ...KEYS, method, url, service: "s3", region: "us-east-1" }).sign();
  return sender(method, url, Object.fromEntries(headers));
}

const textOf = async (answer: IncomingMessage): Promise<string> => (await answer.toArray()).join("");
const ask = async (method: string, url: string, body?: Uint8Array | string): Promise<string> =>
  textOf(await (await signed(method, url))(body));

/** Latencies from the time when each request was due. */
async function paced(
  perSecond: number,
  isOver: (n: number) => boolean,
  send: (n: number) => Promise<IncomingMessage>,
): Promise<number[]> {
  const [startMs, running] = [performance.now(), [] as Promise<number>[]];
  for (let n = 0; !isOver(n); n++) {
    const dueMs = startMs + (1_000 * n) / perSecond;
    if (dueMs > performance.now()) await sleep(dueMs - performance.now());
    running.push(
      send(n)
        .then(textOf)
        .then(() => performance.now() - dueMs),
    );
  }
  return Promise.all(running);
}

async function smallObjects(name: string, url: string): Promise<Figure[]> {
  const [figures, body, count] = [[] as Figure[], randomBytes(1_024), 1_000 * SIZE.seconds];
  for (const method of ["PUT", "GET"]) {
    progress(`${name}: ${method} of small objects`);
    const all = await Promise.all(Array.from({ length: 3 * count }, (_, n) => signed(method, `${url}/box/small/${n}`)));
    const send = (n: number): Promise<IncomingMessage> => (all[n] as Send)(method === "PUT" ? body : undefined);
    const left = all.slice(0, count).keys();
    const startedMs = performance.now();
    await Promise.all(
      Array.from({ length: CONNECTIONS }, async () => {
        for (const n of left) await textOf(await send(n));
      }),
    );
    figures.push({
      name: `${name}: ${method} of 1 KiB, ${CONNECTIONS} at a time`,
      value: (1_000 * count) / (performance.now() - startedMs),
      unit: "req/s",
    });
    const round = (from: number): Promise<number[]> =>
      paced(
        1_000,
        (n) => n === count,
        (n) => send(from + n),
      );
    // V8 still compiles during the first round.
    const [early, ms] = [await round(count), await round(2 * count)];
    const note = `p50 ${median(ms).toFixed(1)} ms, p99 ${percentile(ms, 0.99).toFixed(1)} ms; longest of the round before ${Math.max(...early).toFixed(0)} ms`;
    figures.push({
      name: `${name}: ${method} at 1,000 a second, longest`,
      value: Math.max(...ms),
      unit: "ms",
      note,
      ...(url === OURS && { aim: { atMost: 50 } }),
    });
  }
  return figures;
}

/** Looks random, and is the same in each thread. */
const PATTERN = createHash("shake128", { outputLength: PART_MIB * 2 ** 20 }).digest();

/** Each chunk differs from all others. The bytes last until the next call. */
function partOf(number: number): Buffer {
  for (let at = 0; at < PATTERN.length; at += CHUNK_BYTES) PATTERN.writeUInt32BE(number, at);
  return PATTERN;
}

const beginUpload = async (object: string): Promise<string> =>
  `${object}?uploadId=${/<UploadId>(.*?)</.exec(await ask("POST", `${object}?uploads`))?.[1]}`;

/** Returns MiB a second. */
async function sendParts(upload: string, from: number, to: number): Promise<number> {
  const startedMs = performance.now();
  for (let number = from; number <= to; number++) await ask("PUT", `${upload}&partNumber=${number}`, partOf(number));
  return (1_000 * PART_MIB * (to - from + 1)) / (performance.now() - startedMs);
}

/** In a thread of its own, so that sending doesn't delay the client whose latencies are measured. */
async function sendPartsApart(...task: Parameters<typeof sendParts>): Promise<number> {
  return (await once(new Worker(new URL(import.meta.url), { workerData: task }), "message"))[0];
}

async function partsIn(upload: string): Promise<string[]> {
  const parts: string[] = [];
  for (let page = "<IsTruncated>true"; page.includes("<IsTruncated>true"); ) {
    page = await ask("GET", `${upload}&part-number-marker=${parts.length}`);
    parts.push(...(page.match(/<Part>.*?<\/Part>/g) ?? []));
  }
  return parts;
}

/** Completes an upload, downloads the object and compares it. Returns the download's MiB a second. */
async function completeAndCompare(upload: string, parts: number): Promise<number> {
  await ask("POST", upload, `<CompleteMultipartUpload>${(await partsIn(upload)).join("")}</CompleteMultipartUpload>`);
  const [startedMs, got, sent] = [performance.now(), createHash("sha1"), createHash("sha1")];
  for await (const bytes of await (await signed("GET", upload.split("?")[0] ?? ""))()) got.update(bytes);
  const seconds = (performance.now() - startedMs) / 1_000;
  for (let number = 1; number <= parts; number++) sent.update(partOf(number));
  if (!got.digest().equals(sent.digest())) throw new Error("the download differs from the upload");
  return (PART_MIB * parts) / seconds;
}

async function largeObject(node: BenchNode): Promise<Figure[]> {
  const peakMb = (): number =>
    Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${node.pid}/status`, "utf8"))?.[1]) * 0.001024;
  const session = new Session();
  const write = async (): Promise<IncomingMessage> => {
    const answer = await sender("PUT", `${node.url}/v1/kv/bench/${newKey()}`, session.writeHeaders())(newValue());
    session.keep(answer.headers["starling-session"]);
    return answer;
  };
  progress(`small writes, alone and beside an upload of ${PARTS * PART_MIB} MiB`);
  await paced(1_000, (n) => n === 1_000 * SIZE.seconds, write);
  const alone = percentile(await paced(200, (n) => n === 200 * SIZE.seconds, write), 0.99);
  const [upload, half] = [await beginUpload(`${OURS}/box/large`), PARTS >> 1];
  let up = 0;
  const sending = sendPartsApart(upload, 1, half).then((speed) => {
    up = speed;
  });
  const [beside] = await Promise.all([paced(200, () => up > 0, write).then((ms) => percentile(ms, 0.99)), sending]);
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
    const folders = (await ask("GET", `${OURS}/box?list-type=2&delimiter=/`)).match(/<Prefix>f/g)?.length;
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

async function ofMinio(): Promise<Figure[]> {
  const dir = mkdtempSync(join(tmpdir(), "starling-bench-"));
  const env = {
    PATH: process.env.PATH,
    HOME: dir,
    MINIO_ROOT_USER: KEYS.accessKeyId,
    MINIO_ROOT_PASSWORD: KEYS.secretAccessKey,
    MINIO_UPDATE: "off",
    MINIO_BROWSER: "off",
  };
  const server = spawn("minio", ["server", "--quiet", "--address", new URL(PEER).host, join(dir, "data")], {
    env,
    stdio: "ignore",
  });
  try {
    progress("MinIO: a large object");
    await answers(`${PEER}/minio/health/cluster`, 30_000);
    await ask("PUT", `${PEER}/box`);
    const [upload, parts] = [await beginUpload(`${PEER}/box/large`), Math.min(PARTS, 64)];
    return [
      { name: `MinIO: upload of ${parts * PART_MIB} MiB`, value: await sendParts(upload, 1, parts), unit: "MiB/s" },
      { name: "MinIO: download", value: await completeAndCompare(upload, parts), unit: "MiB/s" },
      ...(await smallObjects("MinIO", PEER)),
    ];
  } finally {
    server.kill("SIGKILL");
    await once(server, "exit");
    rmSync(dir, { recursive: true, force: true });
  }
}

function withBox<T>(measure: (node: BenchNode) => Promise<T>): Promise<T> {
  const prepared = ([node]: BenchNode[]): Promise<T> =>
    ask("PUT", `${OURS}/box`).then(() => measure(node as BenchNode));
  return withNodes(["a"], prepared, { settings: () => ["--s3.bind", new URL(OURS).host] });
}

export async function run(): Promise<Report> {
  const peer = spawnSync("minio", ["--version"], { encoding: "utf8" }).stdout?.split("\n")[0];
  const figures = [
    ...(isWanted("small") ? await withBox(() => smallObjects("Starling", OURS)) : []),
    ...(isWanted("listing") ? [await withBox(listing)] : []),
    ...(peer && isWanted("minio") ? await ofMinio() : []),
    ...(isWanted("large") ? await withBox(largeObject) : []),
  ];
  agent.destroy();
  return {
    bench: "objects",
    question: "how fast are objects, and what does a large upload cost?",
    machine: machineLine(),
    peers: peer ? [peer] : [],
    method: ["One node without tokens, which checks no signature. MinIO checks them."],
    figures,
  };
}

if (!isMainThread) parentPort?.postMessage(await sendParts(...(workerData as Parameters<typeof sendParts>)));
