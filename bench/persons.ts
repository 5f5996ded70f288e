import { readFileSync } from "node:fs";
import { Agent, type IncomingMessage, request } from "node:http";
import { join } from "node:path";
import { serveTrialIssuer, TRIAL_AUDIENCE, type TrialIssuer } from "../src/cli/demo/trial-issuer.ts";
import { type Figure, machineLine, percentile, type Report } from "./machine.ts";
import { cpuSecondsOf, sleep, until } from "./member.ts";
import { HELD_FLAGS, heldBytesOf, residentBytesOf } from "./memory.ts";
import { type BenchNode, withNodes } from "./nodes.ts";
import { planOf, progress } from "./plan.ts";
import { Session } from "./workloads.ts";

// Question: what does a node spend on each of 1,000 persons who follow a live list of their own, and does a write cost more for them?
// Peer: the same node with ten persons. Each person has a JWT, a connection and ten records. All limits are the defaults.
// Run: npm run -s bench -- persons [--persons 1000] [--changes | --live-query]

const PLAN = planOf("persons");
const SIZE = PLAN.sizes;
const FEW = 10;
const RECORDS_EACH = 10;
const WRITE_EVERY_MS = 5;
const AT_ONCE = 20;
/** The writes of the warm-up that are sent at once: one for each record of the few. */
const BURST = FEW * RECORDS_EACH;

type Asked = readonly [method: string, path: string, body?: unknown];
const WAYS: Readonly<Record<string, Asked>> = {
  changes: ["GET", "/v1/changes?bucket=shop"],
  "live query": ["POST", "/v1/query?live", { sql: "SELECT key, v FROM carts" }],
};

export async function run(): Promise<Report> {
  const { persons } = SIZE;
  const { issuer, close } = await serveTrialIssuer(0, "bench");
  const options = { nodeFlags: HELD_FLAGS, settings: () => ["--security.clients", "tokens"] };
  const ways = Object.entries(WAYS);
  const named = ways.filter(([name]) => PLAN.isSet(name.replace(" ", "-")));
  const figures: Figure[] = [];
  try {
    for (const [name, way] of named.length > 0 ? named : ways) {
      progress(`${name}: ${FEW} persons`);
      const found = await withNodes(
        ["eu"],
        ([node]) => measure(new Shop(node as BenchNode, issuer, way), persons),
        options,
      );
      figures.push(...found.map((figure) => ({ ...figure, name: `${name}: ${figure.name}` })));
    }
  } finally {
    await close();
  }
  return {
    bench: "persons",
    question: `what does each of ${persons} persons cost who follow a live list of their own at one node?`,
    machine: machineLine(),
    peers: [],
    method: [
      "Processor time and resident memory include the process that runs statements; held memory is the node's alone.",
    ],
    figures,
  };
}

async function measure(shop: Shop, persons: number): Promise<Figure[]> {
  try {
    await shop.fill(persons);
    await shop.open(0, FEW);
    progress(`warming up with ${SIZE.warmUp} writes`);
    for (let left = SIZE.warmUp; left > 0; left -= BURST) await shop.writeTo(FEW, BURST, 0);
    await shop.writeTo(FEW, SIZE.writes);
    const few = await shop.spentMs(() => shop.writeTo(FEW, SIZE.writes));
    const before = await shop.memory();
    const more = persons - FEW;
    progress(`${persons} persons`);
    const openMs = await shop.spentMs(() => shop.open(FEW, persons));
    const after = await shop.memory();
    const idleMs = await shop.spentMs(() => sleep(1_000 * SIZE.idleSeconds));
    const many = await shop.spentMs(() => shop.writeTo(FEW, SIZE.writes));
    const delaysMs = await shop.writeTo(persons, persons);
    return [
      { name: "memory held for each person", value: (after.held - before.held) / more / 1e3, unit: "kB" },
      { name: "resident memory for each person", value: (after.resident - before.resident) / more / 1e3, unit: "kB" },
      { name: "processor time to sign in and send the list", value: openMs / more, unit: "ms" },
      {
        name: "processor time while nobody writes",
        value: (idleMs / persons) * (60 / SIZE.idleSeconds),
        unit: "ms/min each",
      },
      { name: `processor time of a write, ${FEW} follow`, value: few / SIZE.writes, unit: "ms" },
      { name: `processor time of a write, ${persons} follow`, value: many / SIZE.writes, unit: "ms" },
      { name: "the second beside the first", value: many / few, unit: "×", aim: { atMost: 1.5 } },
      { name: "until a write is in its list, p50", value: percentile(delaysMs, 0.5), unit: "ms" },
      { name: "until a write is in its list, p99", value: percentile(delaysMs, 0.99), unit: "ms" },
      { name: "events with another person's key", value: shop.foreign, unit: "", aim: { atMost: 0 } },
    ];
  } finally {
    shop.close();
  }
}

/** One node, and the persons who follow their carts there. */
class Shop {
  foreign = 0;
  readonly #node: BenchNode;
  readonly #issuer: TrialIssuer;
  readonly #way: Asked;
  readonly #agent = new Agent({ keepAlive: true });
  readonly #tokens: string[] = [];
  /** By the token of their person. */
  readonly #sessions = new Map<string, Session>();
  /** When each value was sent that its person hasn't seen yet, oldest first. */
  readonly #unseen: { readonly value: number; readonly sentMs: number }[][] = [];
  #delaysMs: number[] = [];
  #lastValue = 0;

  constructor(node: BenchNode, issuer: TrialIssuer, way: Asked) {
    this.#node = node;
    this.#issuer = issuer;
    this.#way = way;
  }

  async fill(persons: number): Promise<void> {
    const admin = readFileSync(join(this.#node.dataDir, "admin-token"), "utf8").trim();
    const grants = [{ verb: "write", bucketPrefix: "shop", keyPattern: "cart/{sub}/" }];
    await this.#ask(admin, ["PUT", "/v1/roles/customer", { grants }]);
    const trust = { url: this.#issuer.url, audiences: [TRIAL_AUDIENCE], roles: ["customer"] };
    await this.#ask(admin, ["PUT", "/v1/issuers/shop", trust]);
    const lines = Array.from({ length: persons * RECORDS_EACH }, (_, i) =>
      JSON.stringify({ bucket: "shop", key: `cart/p${i % persons}/${Math.floor(i / persons)}`, value: "v0" }),
    );
    const headers = { authorization: `Bearer ${admin}`, "content-type": "application/x-ndjson" };
    const imported = await fetch(`${this.#node.url}/v1/import`, { method: "POST", headers, body: lines.join("\n") });
    const told = await imported.text();
    if (!told.includes(`"written":${lines.length}`)) throw new Error(told);
    for (let i = 0; i < persons; i++) this.#tokens.push(this.#issuer.token(`p${i}`));
    for (const token of this.#tokens) this.#sessions.set(token, new Session());
    if (this.#way[0] === "GET") return;
    const columns = [{ name: "v", type: "text", path: [] }];
    await this.#ask(admin, ["PUT", "/v1/tables/carts", { bucket: "shop", columns, indexes: [] }]);
    await until("the table is built", async () => (await this.#ask(admin, ["GET", "/v1/tables"])).includes('"ready"'));
  }

  /** Resolves when each of these persons has the whole list. */
  async open(from: number, to: number): Promise<void> {
    let next = from;
    const opener = async (): Promise<void> => {
      while (next < to) await this.#follow(next++);
    };
    await Promise.all(Array.from({ length: AT_ONCE }, opener));
  }

  async #follow(person: number): Promise<void> {
    const stream = await this.#send(this.#tokens[person] ?? "", this.#way);
    const unseen: { value: number; sentMs: number }[] = [];
    this.#unseen[person] = unseen;
    let keys = 0;
    let rest = "";
    await new Promise<void>((resolve) => {
      stream.on("error", () => {}); // `close` breaks it off
      stream.on("data", (part: string) => {
        const events = (rest + part).split("\n\n");
        rest = events.pop() ?? "";
        const text = events.join();
        for (const [, owner] of text.matchAll(/"cart\/p(\d+)\//g))
          if (Number(owner) !== person) this.foreign += 1;
          else if (++keys === RECORDS_EACH) resolve();
        const newest = Math.max(0, ...[...text.matchAll(/"v(\d+)"/g)].map(([, value]) => Number(value)));
        while (unseen[0] && unseen[0].value <= newest)
          this.#delaysMs.push(performance.now() - (unseen.shift()?.sentMs ?? 0));
      });
    });
  }

  /** Lets the first persons write to their carts in turn. Resolves with the time that each write took to show in its list. */
  async writeTo(persons: number, writes: number, everyMs = WRITE_EVERY_MS): Promise<number[]> {
    this.#delaysMs = [];
    const startMs = performance.now();
    const answers: Promise<string>[] = [];
    for (let i = 0; i < writes; i++) {
      await sleep(startMs + i * everyMs - performance.now());
      const person = i % persons;
      const value = ++this.#lastValue;
      this.#unseen[person]?.push({ value, sentMs: performance.now() });
      const key = `cart/p${person}/${Math.floor(i / persons) % RECORDS_EACH}`;
      answers.push(this.#ask(this.#tokens[person] ?? "", ["PUT", `/v1/kv/shop/${key}`, `v${value}`]));
    }
    await Promise.all(answers);
    await until("each write is in its list", async () => this.#delaysMs.length === writes);
    return this.#delaysMs;
  }

  async spentMs(job: () => Promise<unknown>): Promise<number> {
    const spent = (): number => this.#pids().reduce((sum, pid) => sum + cpuSecondsOf({ pid }), 0);
    const before = spent();
    await job();
    return (spent() - before) * 1_000;
  }

  /** In bytes. */
  async memory(): Promise<{ held: number; resident: number }> {
    const held = await heldBytesOf(this.#node);
    return { held, resident: this.#pids().reduce((sum, pid) => sum + residentBytesOf({ pid }), 0) };
  }

  close(): void {
    this.#agent.destroy();
  }

  #pids(): number[] {
    const { pid } = this.#node;
    return [pid, ...(readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").match(/\d+/g) ?? []).map(Number)];
  }

  async #ask(token: string, asked: Asked): Promise<string> {
    return (await (await this.#send(token, asked)).toArray()).join("");
  }

  /** Rejects unless the node has taken the request. */
  async #send(token: string, [method, path, body]: Asked): Promise<IncomingMessage> {
    const session = path.startsWith("/v1/kv/") ? this.#sessions.get(token) : undefined;
    const headers = {
      authorization: `Bearer ${token}`,
      "content-type": "application/json",
      ...session?.writeHeaders(),
    };
    const answer = await new Promise<IncomingMessage>((resolve, reject) =>
      request(this.#node.url + path, { method, headers, agent: this.#agent }, resolve)
        .on("error", reject)
        .end(JSON.stringify(body)),
    );
    session?.keep(answer.headers["starling-session"]);
    answer.setEncoding("utf8");
    if ((answer.statusCode ?? 0) >= 300) throw new Error(`${method} ${path}: ${(await answer.toArray()).join("")}`);
    return answer;
  }
}
