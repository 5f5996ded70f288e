import { clientAt, type Reply } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../cluster.ts";

// A device that stories steer step by step: it sends batches with `seen` and contexts, or edits with names, and decides
// nothing by itself.

interface Told {
  readonly key: string;
  readonly value?: unknown;
  readonly siblings?: readonly { readonly value: unknown }[];
  readonly batches?: readonly { readonly edits: readonly { readonly n: number }[] }[];
}

export interface Item {
  readonly key: string;
  readonly [member: string]: unknown;
}

export const set = (key: string, value: unknown): Item => ({ action: "put", key, value });
export const drop = (key: string): Item => ({ action: "delete", key });
export const edit = (key: string, ...ops: object[]): Item => ({ action: "ops", key, ops });
export const plus = (by: number): object => ({ op: "increment", by });

export class Handheld {
  readonly records = new Map<string, Told>();
  /** The numbers of the edits in the last stream's marks, and the kinds of all its lines. */
  marks: number[] = [];
  kinds: string[] = [];
  token = "";
  headers: Readonly<Record<string, string>> = {};
  readonly #c: SimCluster;
  readonly #id: string;
  readonly #prefix: string;
  readonly #own = new Map<string, string>();

  constructor(c: SimCluster, id = "phone", prefix = "") {
    this.#c = c;
    this.#id = id;
    this.#prefix = prefix;
  }

  /** Follows the changes of bucket b up to the first token. */
  async hear(node: string): Promise<void> {
    const since = this.token === "" ? "" : `&since=${this.token}`;
    const path = `/v1/changes?bucket=b&prefix=${this.#prefix}&device=${this.#id}${since}`;
    const headers = { accept: "application/x-ndjson", ...this.headers };
    const response = await this.#c.request(node, { method: "GET", path, headers });
    if (response.status !== 200 || !response.body) throw new Error(`${response.status} ${await response.text()}`);
    [this.marks, this.kinds] = [[], []];
    const decoder = new TextDecoder();
    let text = "";
    for await (const chunk of response.body) {
      const lines = (text + decoder.decode(chunk, { stream: true })).split("\n");
      text = lines.pop() ?? "";
      for (const line of lines) if (line !== "" && this.#take(JSON.parse(line))) return;
    }
    throw new Error("the stream ended before a token");
  }

  #take({ kind, token, data }: { kind: string; token: string; data: Told }): boolean {
    this.kinds.push(kind);
    if (kind === "snapshot") this.records.clear();
    if (kind === "record") this.records.set(data.key, data);
    if (kind === "deleted") this.records.delete(data.key);
    if (kind === "edits") this.marks.push(...(data.batches ?? []).flatMap(({ edits }) => edits.map(({ n }) => n)));
    if (kind === "token") this.token = token;
    return kind === "token";
  }

  /** Sends a batch, and forgets its answer. */
  sendOnly(node: string, name: string, items: readonly Item[], more: object = {}): Promise<Reply> {
    const body = {
      seen: this.token,
      items: items.map((item) => ({ bucket: "b", context: this.#own.get(item.key), ...item })),
      ...more,
    };
    return clientAt(this.#c, node)("POST /v1/batch?atomic", body, { "idempotency-key": name, ...this.headers });
  }

  /** Sends a batch, and keeps what the answer says about its own values. Resolves with the status, and the problem or `late`. */
  async send(node: string, name: string, items: readonly Item[], more: object = {}): Promise<string> {
    const { status, json } = await this.sendOnly(node, name, items, more);
    if (status !== 200) return `${status} ${json.type}`;
    for (const [i, { key }] of items.entries())
      if (json.results[i].context) this.#own.set(key, json.results[i].context);
    return json.late ? "200 late" : "200";
  }

  /** Adds 1 to a counter, as the device's edit with this number. Resolves with the status. */
  async count(node: string, n: number, key: string): Promise<number> {
    const items = [{ bucket: "b", ...edit(key, plus(1)), edit: { id: 1_000 + n, n, names: [[]] } }];
    const body = { seen: this.token, edits: { device: this.#id, marks: {}, inDoubt: n - 1 }, items };
    return (await clientAt(this.#c, node)("POST /v1/batch?atomic", body, this.headers)).status;
  }
}

export const valuesOf = ({ value, siblings = [] }: Told): unknown[] =>
  [...new Set([value, ...siblings.map((one) => one.value)].map((one) => JSON.stringify(one)))]
    .sort()
    .map((one) => JSON.parse(one));

/** All values of each record of bucket b, sorted. */
export async function standing(c: SimCluster, node: string): Promise<Record<string, unknown[]>> {
  const reader = new Handheld(c, "reader");
  await reader.hear(node);
  return Object.fromEntries([...reader.records].map(([key, told]) => [key, valuesOf(told)]));
}

/** Nodes forget the names of requests, and shorten their logs. They are down meanwhile, since each second of theirs is work. */
export async function monthPasses(c: SimCluster): Promise<void> {
  await c.kernel.sleep(2_000);
  for (const node of c.names) await c.stop(node);
  // Receipts lie in one of ten buckets, by their day. After exactly 30 days a node would look into the same one.
  await c.kernel.sleep(33 * 86_400_000);
  await c.startAll();
  await c.converged();
  await c.kernel.sleep(65_000);
}
