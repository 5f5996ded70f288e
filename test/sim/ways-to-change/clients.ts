import { setImmediate } from "node:timers/promises";
import { vi } from "vitest";
import type { ProgramParts } from "../../../src/cli/program.ts";
import { runProgram } from "../../../src/cli/run.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { S3, Client as S3Client } from "../../api/s3/client.ts";
import { settingsOf } from "../../runtime/config/settings-of.ts";
import { SimCluster } from "../cluster.ts";
import { founded } from "../homes.ts";
import { clientsAt, type Clients as SimClients } from "../serial-order/clients.ts";

// All interfaces of one simulated node. The client library and the CLI use real timers, which a simulation forbids. So
// they run outside of it, and the simulation advances only while it serves one of their requests.

/** Only `Clients.fetch` resolves this address. */
export const NODE_URL = "http://eu.invalid";

export interface Clients extends SimClients {
  readonly s3: S3Client;
  readonly fetch: typeof fetch;
  /** Runs `body` in the simulation, after the bodies of earlier calls. */
  simulate<T>(body: () => Promise<T>): Promise<T>;
}

function withGateways(base: Config): Config {
  const { host } = base.client.bind;
  const settings = { "redis.bind": `${host}:6379`, "s3.bind": S3["s3.bind"].replace("HOST", host) };
  return { ...base, settings: settingsOf(settings) };
}

export async function startCluster(): Promise<Clients> {
  const cluster = new SimCluster({ seed: 1, config: withGateways });
  let last: Promise<unknown> = Promise.resolve();
  const simulate = <T>(body: () => Promise<T>): Promise<T> => {
    // Real timers are forbidden until the simulation's last turn of the event loop has ended.
    const result = last.then(() => cluster.kernel.run(body)).finally(() => setImmediate());
    last = result.catch(() => {});
    return result;
  };
  const simulatedFetch: typeof fetch = async (url, init) => {
    const request = new Request(url, init);
    const body = new Uint8Array(await request.arrayBuffer());
    const path = request.url.slice(new URL(request.url).origin.length);
    const plain = { method: request.method, path, headers: Object.fromEntries(request.headers) };
    const [{ status, headers }, bytes] = await simulate(async () => {
      const response = await cluster.request("eu", { ...plain, ...(body.length > 0 && { body }) });
      return [response, await response.arrayBuffer()] as const;
    });
    return new Response(bytes.byteLength > 0 ? bytes : null, { status, headers });
  };
  const clients = await simulate(() => founded(cluster).then(() => clientsAt(cluster, "eu")));
  return { ...clients, s3: new S3Client(cluster, "eu"), fetch: simulatedFetch, simulate };
}

function notHere(): never {
  throw new Error("this needs a process of its own");
}

export const PROGRAM_PARTS: ProgramParts = {
  version: "",
  main: "",
  runNode: notHere,
  waitFor: notHere,
  recover: notHere,
  openRestoring: notHere,
};

/** Runs a command of the CLI, and throws its output if it fails. The global `fetch` must be `Clients.fetch`. */
export async function starling(...words: string[]): Promise<void> {
  let printed = "";
  const spies = [process.stdout, process.stderr].map((stream) =>
    vi.spyOn(stream, "write").mockImplementation((text) => {
      printed += text;
      return true;
    }),
  );
  const code = await runProgram([process.execPath, "starling", ...words, "--node", NODE_URL], PROGRAM_PARTS);
  for (const spy of spies) spy.mockRestore();
  if (code !== 0) throw new Error(`exit code ${code}: ${printed}`);
}

export interface Reply {
  readonly headers: Headers;
  readonly text: string;
}

/** Sends a request from outside the simulation, and throws if it is refused.
 *  @param line as in `PUT /v1/kv/b/k`
 *  @param body an object is sent as JSON */
export async function send(
  { fetch }: Clients,
  line: string,
  body?: string | object,
  headers: Record<string, string> = {},
): Promise<Reply> {
  const [method = "", path = ""] = line.split(" ");
  const content = body !== undefined && {
    body: typeof body === "string" ? body : JSON.stringify(body),
    headers: { "content-type": "application/json", ...headers },
  };
  const response = await fetch(NODE_URL + path, { method, headers, ...content });
  const text = await response.text();
  if (!response.ok) throw new Error(`${line}: ${response.status} ${text}`);
  return { headers: response.headers, text };
}
