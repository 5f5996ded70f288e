import { randomBytes } from "node:crypto";
import { Agent, request } from "node:http";
import type { Rng } from "../../src/kernel/rng.ts";
import { pause } from "./faults.ts";

// A mixed load for one node that crashes, and the history of its writes, by which crash-judge.ts judges the node afterwards.

export const HOME = { buckets: ["homed"], regions: { eu: 1 }, shards: 4 };
export const BUCKETS = ["plain", "homed"] as const;

const CLIENTS = 8;
const LARGE_BYTES_MAX = 500_000;
const FILLER = randomBytes(LARGE_BYTES_MAX).toString("base64");

export interface Write {
  readonly number: number;
  readonly kind: "put" | "delete" | "increment";
  readonly bucket: string;
  readonly key: string;
  readonly valueBytes: number;
  /** Its Idempotency-Key. */
  readonly name: string | null;
  readonly sentAt: number;
  /** When it was acknowledged, or a scan showed it. */
  confirmedAt: number;
}

export interface Answer {
  readonly status: number;
  readonly text: string;
  readonly isReplayed: boolean;
}

/** Connections to one run of a node. `fetch` would cost more processor time than the node does. */
export class Caller {
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 2 * CLIENTS });
  readonly #url: string;

  constructor(url: string) {
    this.#url = url;
  }

  /** Repeats the request while the node answers that it isn't ready. Rejects if the connection breaks. */
  async ask(method: string, path: string, body?: string, name: string | null = null): Promise<Answer> {
    for (let tries = 1; ; tries++) {
      const answer = await this.#askOnce(method, path, body, name);
      if (answer.status !== 503 || tries === 2_000) return answer;
      await pause(10);
    }
  }

  #askOnce(method: string, path: string, body: string | undefined, name: string | null): Promise<Answer> {
    const headers = { ...(body && { "content-type": "application/json" }), ...(name && { "idempotency-key": name }) };
    return new Promise((resolve, reject) => {
      const asked = request(this.#url + path, { method, headers, agent: this.#agent }, (response) => {
        const parts: Buffer[] = [];
        const isReplayed = response.headers["idempotent-replayed"] === "true";
        response.on("data", (part: Buffer) => parts.push(part)).on("error", reject);
        response.on("end", () =>
          resolve({ status: response.statusCode ?? 0, text: Buffer.concat(parts).toString(), isReplayed }),
        );
      });
      asked.on("error", reject).end(body);
    });
  }

  send(write: Write): Promise<Answer> {
    const { kind, bucket, key, name } = write;
    if (kind === "increment") return this.ask("POST", `/v1/ops/${bucket}/${key}`, '{"ops":[{"op":"increment"}]}', name);
    if (kind === "delete") return this.ask("DELETE", `/v1/kv/${bucket}/${key}`, undefined, name);
    return this.ask("PUT", `/v1/kv/${bucket}/${key}`, `"${valueOfPut(write)}"`, name);
  }

  close(): void {
    this.#agent.destroy();
  }
}

export function valueOfPut({ number, valueBytes }: Write): string {
  const from = number % (FILLER.length - LARGE_BYTES_MAX);
  return `${number}:${FILLER.slice(from, from + valueBytes)}`;
}

export function textOf({ status, text }: Answer, what: string): string {
  if (status >= 300) throw new Error(`${what}: ${status} ${text.slice(0, 500)}`);
  return text;
}

export interface LoadOptions {
  /** Begins each key and each name. */
  readonly prefix: string;
  readonly rng: Rng;
  /** The present moment, by any clock that doesn't go back. */
  readonly now: () => number;
  /** The share of writes with a value of 250 kB on average. */
  readonly largeShare: number;
}

/** All clients increment the same counters. Each other key has one client, which repeats a write until it is answered. So the
 *  writes of such a key have one order, and only the last one can be in doubt. */
export class CrashLoad {
  readonly writes: Write[] = [];
  readonly prefix: string;
  readonly #options: LoadOptions;
  /** By client. */
  readonly #unanswered = new Map<number, Write>();

  constructor(options: LoadOptions) {
    this.prefix = options.prefix;
    this.#options = options;
  }

  /** Resolves when `isOver` says so or the node is gone, and no request is under way. */
  async run(url: string, isOver: () => boolean = () => false): Promise<void> {
    const caller = new Caller(url);
    const client = async (number: number): Promise<void> => {
      try {
        while (!isOver()) await this.#step(caller, number);
      } catch (error) {
        const { code = "" } = error as NodeJS.ErrnoException;
        if (!["ECONNRESET", "ECONNREFUSED", "EPIPE"].includes(code)) throw error;
      }
    };
    await Promise.all(Array.from({ length: CLIENTS }, (_, number) => client(number))).finally(() => caller.close());
  }

  async #step(caller: Caller, client: number): Promise<void> {
    const { rng, now } = this.#options;
    if (!this.#unanswered.has(client) && rng.below(20) === 0) return this.#scan(caller);
    const write = this.#unanswered.get(client) ?? this.#draw(client);
    this.#unanswered.set(client, write);
    textOf(await caller.send(write), `${write.kind} of ${write.bucket}/${write.key}`);
    write.confirmedAt = Math.min(write.confirmedAt, now());
    this.#unanswered.delete(client);
  }

  /** A node shows a value only when it is durable, so a scan confirms what it shows. */
  async #scan(caller: Caller): Promise<void> {
    const { rng, now, prefix } = this.#options;
    const path = `/v1/kv/${BUCKETS[rng.below(2)]}?values&prefix=${prefix}hot-`;
    const { items } = JSON.parse(textOf(await caller.ask("GET", path), path)) as { items: { value: string }[] };
    for (const { value } of items) {
      const write = this.writes[Number.parseInt(value, 10)];
      if (!write || valueOfPut(write) !== value) throw new Error(`${path} shows ${value}, which nobody has sent`);
      write.confirmedAt = Math.min(write.confirmedAt, now());
    }
  }

  #draw(client: number): Write {
    const { rng, now, prefix } = this.#options;
    const number = this.writes.length;
    const { kind, key, valueBytes = 10 + rng.below(300) } = this.#drawChange(client, number);
    const name = kind === "increment" || rng.below(4) > 0 ? `${prefix}request-${number}` : null;
    const bucket = BUCKETS[rng.below(2)] ?? "plain";
    const write = { number, kind, bucket, key: prefix + key, valueBytes, name, sentAt: now(), confirmedAt: Infinity };
    this.writes.push(write);
    return write;
  }

  #drawChange(client: number, number: number): Pick<Write, "kind" | "key"> & { readonly valueBytes?: number } {
    const { rng, largeShare } = this.#options;
    if (rng.unit() < largeShare) return { kind: "put", key: `large-${client}`, valueBytes: rng.below(LARGE_BYTES_MAX) };
    const choice = rng.below(10);
    if (choice < 3) return { kind: "put", key: `new-${number}` };
    if (choice < 6) return { kind: "increment", key: `counter-${rng.below(12)}` };
    return { kind: choice < 9 ? "put" : "delete", key: `hot-${client}-${rng.below(4)}` };
  }
}
