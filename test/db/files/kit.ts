import { createHash } from "node:crypto";
import { expect } from "vitest";
import { parts as partsSchema } from "../../../src/api/http/files/schemas.ts";
import { PART_BYTES } from "../../../src/db/values/file-values.ts";
import { type Settings, withPorts } from "../../api/gateway/ports.ts";
import { SMALL } from "../../api/s3/homes-kit.ts";
import type { Reply } from "../../cluster/placement/records-kit.ts";
import type { SimCluster, SimClusterOptions } from "../../sim/cluster.ts";

export const idOf = (name: string): string => name.padEnd(16, "-");

export const attachOp = (name: string, size: number, more: object = {}): object => ({
  op: "attach",
  upload: idOf(name),
  size,
  type: "image/png",
  ...more,
});

const hashOf = (data: Uint8Array | string): string => createHash("sha256").update(data).digest("hex").slice(0, 32);

/** The hashes of a file's parts and of the file, as the manual's commands compute them. */
export function hashesOf(...parts: Uint8Array[]): { parts: string[]; file: string } {
  return { parts: parts.map(hashOf), file: hashOf(parts.map((part) => `${hashOf(part)}\n`).join("")) };
}

export const inField = (field: string, ...ops: object[]): object => ({ op: "update", field, ops });

/** What readers see of the file that `attachOp` has attached. */
export const referenceOf = (name: string, size: number): object => ({ $file: idOf(name), size, type: "image/png" });

/** The status, and the type of a problem. */
export const outcomeOf = ({ status, json }: Reply): string => (status < 400 ? `${status}` : `${status} ${json?.type}`);

/** A client of one node. A record is named as `bucket/key`. */
export class FileClient {
  readonly #c: SimCluster;
  readonly #node: string;
  readonly #headers: Readonly<Record<string, string>>;

  constructor(c: SimCluster, node: string, token?: string) {
    this.#c = c;
    this.#node = node;
    this.#headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  }

  /** @param body bytes and text are sent as they are, and anything else as JSON */
  async ask(request: string, body?: unknown, more: Record<string, string> = {}): Promise<Reply & { bytes: Buffer }> {
    const [method = "", path = ""] = request.split(" ");
    const isBytes = body instanceof Uint8Array;
    const sent = isBytes ? new Uint8Array(body) : typeof body === "string" ? body : JSON.stringify(body);
    const json = path.startsWith("/v1/import") ? "application/x-ndjson" : "application/json";
    const headers = { "content-type": isBytes ? "image/png" : json, ...this.#headers, ...more };
    const asked = { method, path, headers, ...(body !== undefined && { body: sent }) };
    const response = await this.#c.request(this.#node, asked, { timeoutMs: 30_000 });
    const bytes = Buffer.from(await response.arrayBuffer());
    const isJson = /[/+]json/.test(response.headers.get("content-type") ?? "") && bytes.length > 0;
    const text = bytes.length < PART_BYTES ? bytes.toString() : "";
    return { status: response.status, headers: response.headers, bytes, text, json: isJson ? JSON.parse(text) : null };
  }

  async tries(...asked: Parameters<FileClient["ask"]>): Promise<string> {
    return outcomeOf(await this.ask(...asked));
  }

  part(record: string, name: string, part: number, bytes: Uint8Array): Promise<string> {
    return this.tries(`PUT /v1/uploads/${record}?upload=${idOf(name)}&part=${part}`, bytes);
  }

  /** Sends the bytes of a part from `from` up to `to`. */
  fragment(record: string, name: string, part: number, bytes: Uint8Array, from: number, to?: number): Promise<string> {
    const query = `upload=${idOf(name)}&part=${part}&offset=${from}&partSize=${bytes.length}`;
    return this.tries(`PUT /v1/uploads/${record}?${query}`, bytes.subarray(from, to));
  }

  async status(record: string, name: string): Promise<ReturnType<typeof partsSchema.parse>> {
    return partsSchema.strict().parse((await this.ask(`GET /v1/uploads/${record}?upload=${idOf(name)}`)).json);
  }

  async parts(record: string, name: string): Promise<number[]> {
    return (await this.status(record, name)).parts;
  }

  ops(record: string, ...ops: object[]): Promise<string> {
    return this.tries(`POST /v1/ops/${record}`, { ops });
  }

  /** Uploads a file of one part, and attaches it as the field `photo`. */
  async attach(record: string, name: string, bytes: Uint8Array): Promise<void> {
    expect(await this.part(record, name, 0, bytes)).toBe("204");
    expect(await this.ops(record, inField("photo", attachOp(name, bytes.length)))).toBe("200");
  }

  async has(record: string, name: string, bytes: Uint8Array): Promise<boolean> {
    return (await this.ask(`GET /v1/files/${record}?file=${idOf(name)}`)).bytes.equals(bytes);
  }
}

export type Three = readonly [FileClient, FileClient, FileClient];

/** Runs with a client at each node. No node has the port of S3. */
export function withFiles(
  run: (clients: Three, c: SimCluster) => Promise<void>,
  options: Omit<SimClusterOptions, "seed"> = {},
  settings: Settings = {},
): Promise<void> {
  const withClients = (c: SimCluster): Promise<void> =>
    run(c.names.map((name) => new FileClient(c, name)) as unknown as Three, c);
  return withPorts(1, { "s3.keep": "0s", ...settings }, withClients, { tuning: SMALL, ...options });
}

export async function quiet(c: SimCluster): Promise<void> {
  await c.converged();
  await c.kernel.sleep(3_000);
}
