import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Figure, median } from "./machine.ts";
import { answers, somePort } from "./member.ts";
import { type BenchNode, withNodes } from "./nodes.ts";
import { progress } from "./plan.ts";
import { ask, beginUpload, CONNECTIONS, completeAndCompare, keys, sendParts, signed, textOf } from "./s3-client.ts";

// A part of objects.ts. Starling and MinIO take turns at the same work, and both check signatures.

export interface TurnSizes {
  readonly turns: number;
  readonly smallObjects: number;
  readonly parts: number;
}

const PORT = somePort(24_000);
const [OURS, PEER] = [`http://127.0.0.1:${PORT}`, `http://127.0.0.1:${PORT + 1}`];
const WORKS = [
  { name: `PUT of 1 KiB, ${CONNECTIONS} at a time`, unit: "req/s", atLeast: 1 },
  { name: `GET of 1 KiB, ${CONNECTIONS} at a time`, unit: "req/s", atLeast: 1 },
  { name: "upload, one part at a time", unit: "MiB/s", atLeast: 0.8 },
  { name: "download", unit: "MiB/s", atLeast: 0.8 },
] as const;

/** Returns requests a second. */
async function smallRate(method: string, folder: string, count: number): Promise<number> {
  const body = method === "PUT" ? randomBytes(1_024) : undefined;
  const left = (await Promise.all(Array.from({ length: count }, (_, n) => signed(method, `${folder}/${n}`)))).values();
  const work = async (): Promise<void> => {
    for (const send of left) await textOf(await send(body));
  };
  const startedMs = performance.now();
  await Promise.all(Array.from({ length: CONNECTIONS }, work));
  return (1_000 * count) / (performance.now() - startedMs);
}

/** One rate for each of WORKS. */
async function ratesIn(folder: string, { smallObjects, parts }: TurnSizes): Promise<number[]> {
  const small = [await smallRate("PUT", folder, smallObjects), await smallRate("GET", folder, smallObjects)];
  const upload = await beginUpload(`${folder}/large`);
  return [...small, await sendParts(upload, 1, parts), await completeAndCompare(upload, parts)];
}

async function compare(sizes: TurnSizes): Promise<Figure[]> {
  const turns: Record<string, number[]>[] = [];
  for (const url of [OURS, PEER]) await ask("PUT", `${url}/box`);
  for (let turn = 0; turn <= sizes.turns; turn++) {
    progress(`beside MinIO: turn ${turn} of ${sizes.turns}`);
    const rates: Record<string, number[]> = {};
    for (const url of turn % 2 ? [OURS, PEER] : [PEER, OURS]) rates[url] = await ratesIn(`${url}/box/${turn}`, sizes);
    turns.push(rates);
  }
  return WORKS.map(({ name, unit, atLeast }, at) => {
    const ratesOf = (url: string): number[] => turns.map((rates) => rates[url]?.[at] ?? 0);
    const middleOf = (url: string): number => Math.round(median(ratesOf(url).slice(1)));
    const [cold = 0, ...ratios] = ratesOf(OURS).map((rate, turn) => rate / (ratesOf(PEER)[turn] ?? 0));
    const each = `in each turn ${ratios.map((ratio) => ratio.toFixed(2)).join(", ")}; just after the start ${cold.toFixed(2)}`;
    const note = `${middleOf(OURS)} to ${middleOf(PEER)} ${unit}; ${each}`;
    return { name: `${name}, to MinIO`, value: median(ratios), unit: "×", aim: { atLeast }, note };
  });
}

async function makeKeys({ url, dataDir }: BenchNode): Promise<typeof keys> {
  const authorization = `Bearer ${readFileSync(join(dataDir, "admin-token"), "utf8").trim()}`;
  const answer = await fetch(`${url}/v1/tokens`, {
    method: "POST",
    headers: { authorization, "content-type": "application/json" },
    body: JSON.stringify({ roles: ["writer"], label: "bench" }),
  });
  if (!answer.ok) throw new Error(`no token was made: ${await answer.text()}`);
  const { token, s3Secret } = (await answer.json()) as { token: string; s3Secret: string };
  return { accessKeyId: token, secretAccessKey: s3Secret };
}

async function withMinio<T>(run: () => Promise<T>): Promise<T> {
  const dir = mkdtempSync(join(tmpdir(), "starling-bench-"));
  const env = {
    PATH: process.env.PATH,
    HOME: dir,
    MINIO_ROOT_USER: keys.accessKeyId,
    MINIO_ROOT_PASSWORD: keys.secretAccessKey,
    MINIO_UPDATE: "off",
    MINIO_BROWSER: "off",
  };
  const server = spawn("minio", ["server", "--quiet", "--address", new URL(PEER).host, join(dir, "data")], {
    env,
    stdio: "ignore",
  });
  try {
    await answers(`${PEER}/minio/health/cluster`, 30_000);
    return await run();
  } finally {
    server.kill("SIGKILL");
    await once(server, "exit");
    rmSync(dir, { recursive: true, force: true });
  }
}

export function besideMinio(sizes: TurnSizes): Promise<Figure[]> {
  const run = async ([node]: BenchNode[]): Promise<Figure[]> => {
    Object.assign(keys, await makeKeys(node as BenchNode));
    return withMinio(() => compare(sizes));
  };
  return withNodes(["a"], run, { settings: () => ["--s3.bind", new URL(OURS).host, "--security.clients", "tokens"] });
}
