import { createHash } from "node:crypto";
import { once } from "node:events";
import { Agent, type IncomingMessage, request } from "node:http";
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
import { AwsV4Signer } from "aws4fetch";
import { CHUNK_BYTES } from "../src/storage/blobs/manifest.ts";
import { atRate } from "./open-loop.ts";

// A lean client of S3, for the benchmarks of objects.

export const PART_MIB = 16;
export const CONNECTIONS = 32;
/** A server that checks signatures replaces them. */
export const keys = { accessKeyId: "bench", secretAccessKey: "bench-secret" };
export const agent = new Agent({ keepAlive: true, maxSockets: CONNECTIONS });

export type Send = (body?: Uint8Array | string) => Promise<IncomingMessage>;

export function sender(method: string, url: string, headers: Record<string, string>): Send {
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
export async function signed(method: string, url: string): Promise<Send> {
  const { headers } = await new AwsV4Signer({ ...keys, method, url, service: "s3", region: "us-east-1" }).sign();
  return sender(method, url, Object.fromEntries(headers));
}

export const textOf = async (answer: IncomingMessage): Promise<string> => (await answer.toArray()).join("");
export const ask = async (method: string, url: string, body?: Uint8Array | string): Promise<string> =>
  textOf(await (await signed(method, url))(body));

/** Latencies from the time when each request was due. */
export function paced(
  perSecond: number,
  isOver: (n: number) => boolean,
  send: (n: number) => Promise<IncomingMessage>,
): Promise<number[]> {
  return atRate(perSecond, isOver, async (n, dueMs) => {
    await textOf(await send(n));
    return performance.now() - dueMs;
  });
}

/** Looks random, and is the same in each thread. */
const PATTERN = createHash("shake128", { outputLength: PART_MIB * 2 ** 20 }).digest();

/** Each chunk differs from all others. The bytes last until the next call. */
function partOf(upload: string, number: number): Buffer {
  for (let at = 0; at < PATTERN.length; at += CHUNK_BYTES) PATTERN.write(`${number} ${upload}`.padEnd(500), at);
  return PATTERN;
}

export const beginUpload = async (object: string): Promise<string> =>
  `${object}?uploadId=${/<UploadId>(.*?)</.exec(await ask("POST", `${object}?uploads`))?.[1]}`;

/** Returns MiB a second. */
export async function sendParts(upload: string, from: number, to: number): Promise<number> {
  const startedMs = performance.now();
  for (let number = from; number <= to; number++)
    await ask("PUT", `${upload}&partNumber=${number}`, partOf(upload, number));
  return (1_000 * PART_MIB * (to - from + 1)) / (performance.now() - startedMs);
}

/** In a thread of its own, so that sending doesn't delay the client whose latencies are measured. */
export async function sendPartsApart(...task: Parameters<typeof sendParts>): Promise<number> {
  return (await once(new Worker(new URL(import.meta.url), { workerData: task }), "message"))[0];
}

export async function partsIn(upload: string): Promise<string[]> {
  const parts: string[] = [];
  for (let page = "<IsTruncated>true"; page.includes("<IsTruncated>true");) {
    page = await ask("GET", `${upload}&part-number-marker=${parts.length}`);
    parts.push(...(page.match(/<Part>.*?<\/Part>/g) ?? []));
  }
  return parts;
}

/** Completes an upload, downloads the object and compares it. Returns the download's MiB a second. */
export async function completeAndCompare(upload: string, parts: number): Promise<number> {
  await ask("POST", upload, `<CompleteMultipartUpload>${(await partsIn(upload)).join("")}</CompleteMultipartUpload>`);
  const [startedMs, got, sent] = [performance.now(), createHash("sha1"), createHash("sha1")];
  for await (const bytes of await (await signed("GET", upload.split("?")[0] ?? ""))()) got.update(bytes);
  const seconds = (performance.now() - startedMs) / 1_000;
  for (let number = 1; number <= parts; number++) sent.update(partOf(upload, number));
  if (!got.digest().equals(sent.digest())) throw new Error("the download differs from the upload");
  return (PART_MIB * parts) / seconds;
}

if (!isMainThread) parentPort?.postMessage(await sendParts(...(workerData as Parameters<typeof sendParts>)));
