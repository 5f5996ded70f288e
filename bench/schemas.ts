import { Agent, request } from "node:http";
import { type Figure, machineLine, percentile, type Report } from "./machine.ts";
import { cpuSecondsOf, until } from "./member.ts";
import { type BenchNode, withNodes } from "./nodes.ts";
import { planOf, progress } from "./plan.ts";

// Question: how much more processor time does a small write take in a bucket with a schema? Peer: the same writes to a bucket without
// one, at the same node, in turns.
// Run: npm run -s bench -- schemas [--writes 20000] [--rounds 9]

const SIZE = planOf("schemas").sizes;
const AT_ONCE = 32;
const KEYS = 1_000;
const [PLAIN, CHECKED] = ["plain", "check"];

const SCHEMA = {
  type: "object",
  required: ["title", "author", "state"],
  additionalProperties: false,
  properties: {
    title: { type: "string", minLength: 1, maxLength: 200 },
    author: { type: "string", pattern: "^[a-z][a-z0-9]{2,31}$" },
    state: { enum: ["open", "done"] },
    due: { type: "string", format: "date" },
    points: { type: "integer", minimum: 0 },
  },
};

const taskOf = (n: number): object => ({
  title: `Water the plants, round ${n}`,
  author: "ada",
  state: n % 2 === 0 ? "open" : "done",
  due: "2031-05-17",
  points: n,
});

interface Write {
  readonly method: string;
  readonly path: string;
  readonly body: unknown;
}

const put = (path: string, body: unknown): Write => ({ method: "PUT", path, body });
const assign = (path: string, fields: object): Write => ({
  method: "POST",
  path: `/v1/ops/${path}`,
  body: {
    ops: Object.entries(fields).map(([name, value]) => ({ op: "update", field: name, ops: [{ op: "assign", value }] })),
  },
});

/** The `n`th write of each kind. The first round of keys makes the records. */
const WORKLOADS: Readonly<Record<string, (bucket: string, n: number) => Write>> = {
  "a JSON value of five members": (bucket, n) => put(`/v1/kv/${bucket}/json/${n % KEYS}`, taskOf(n)),
  "one field of a map of five": (bucket, n) =>
    assign(`${bucket}/map/${n % KEYS}`, n < KEYS ? taskOf(n) : { points: n }),
};

export async function run(): Promise<Report> {
  const figures = await withNodes(["eu"], ([node]) => measure(new Writer(node as BenchNode)));
  return {
    bench: "schemas",
    question: "how much more processor time does a small write take in a bucket with a schema?",
    machine: machineLine(),
    peers: [],
    method: [
      `One node, ${AT_ONCE} connections, ${KEYS} keys in each bucket. Medians of ${SIZE.rounds} rounds of ${SIZE.writes} writes to each bucket.`,
    ],
    figures,
  };
}

async function measure(writer: Writer): Promise<Figure[]> {
  try {
    await until("the schema is set", async () => (await writer.send(put(`/v1/schemas/${CHECKED}`, SCHEMA))) === 200);
    const refusal = await writer.send(put(`/v1/kv/${CHECKED}/json/0`, { title: "" }));
    if (refusal !== 422) throw new Error(`an invalid write got status ${refusal}, so nothing would be measured`);
    const figures: Figure[] = [];
    for (const [name, writeOf] of Object.entries(WORKLOADS)) figures.push(...(await compare(writer, name, writeOf)));
    return figures;
  } finally {
    writer.close();
  }
}

async function compare(writer: Writer, name: string, writeOf: (bucket: string, n: number) => Write): Promise<Figure[]> {
  const plainUs: number[] = [];
  const checkedUs: number[] = [];
  for (const bucket of [PLAIN, CHECKED]) await writer.spentUs(KEYS, (n) => writeOf(bucket, n));
  // Round 0 warms up: V8 compiles for the first 20,000 writes, so smaller rounds measure the compiler.
  // The buckets change places, so that neither always pays for the other's flush.
  for (let round = 0; round <= SIZE.rounds; round++) {
    progress(`${name}: round ${round} of ${SIZE.rounds}`);
    for (const bucket of round % 2 === 0 ? [PLAIN, CHECKED] : [CHECKED, PLAIN]) {
      const us = await writer.spentUs(SIZE.writes, (n) => writeOf(bucket, KEYS + round * SIZE.writes + n));
      if (round > 0) (bucket === PLAIN ? plainUs : checkedUs).push(us);
    }
  }
  const ratios = checkedUs.map((us, round) => us / (plainUs[round] ?? Number.NaN));
  const note = `rounds from ${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`;
  return [
    { name: `${name}, without a schema`, value: percentile(plainUs, 0.5), unit: "µs" },
    { name: `${name}, with a schema`, value: percentile(checkedUs, 0.5), unit: "µs" },
    { name: "the second beside the first", value: percentile(ratios, 0.5), unit: "×", aim: { atMost: 1.15 }, note },
  ];
}

class Writer {
  readonly #node: BenchNode;
  readonly #agent = new Agent({ keepAlive: true });

  constructor(node: BenchNode) {
    this.#node = node;
  }

  /** The node's processor time for each of these writes. */
  async spentUs(count: number, writeOf: (n: number) => Write): Promise<number> {
    const beforeSeconds = cpuSecondsOf(this.#node);
    let next = 0;
    const connection = async (): Promise<void> => {
      while (next < count) {
        const write = writeOf(next++);
        const status = await this.send(write);
        if (status >= 300) throw new Error(`${write.method} ${write.path} got status ${status}`);
      }
    };
    await Promise.all(Array.from({ length: AT_ONCE }, connection));
    return (1e6 * (cpuSecondsOf(this.#node) - beforeSeconds)) / count;
  }

  /** Resolves with the status. */
  send({ method, path, body }: Write): Promise<number> {
    return new Promise((resolve, reject) => {
      const options = { method, agent: this.#agent, headers: { "content-type": "application/json" } };
      request(this.#node.url + path, options, (answer) =>
        answer.resume().on("end", () => resolve(answer.statusCode ?? 0)),
      )
        .on("error", reject)
        .end(JSON.stringify(body));
    });
  }

  close(): void {
    this.#agent.destroy();
  }
}
