import { beforeAll, expect, it } from "vitest";
import { engineOf } from "../../../src/replica/documents/engines.ts";
import { LAYOUT } from "../../../src/replica/replica.ts";
import { connect, withRedis } from "../../api/redis/cluster.ts";
import type { SimCluster } from "../cluster.ts";
import { sendJson, setHome } from "../homes.ts";
import { moved } from "../moves.ts";
import { recordedEntries } from "../old-formats/recorded.ts";

// Feature level 5 stored TTLs by dots. Such records still expire at their times, also beside today's writes.

beforeAll(() => engineOf("yjs"));

/** Second 0 of the recording, by the simulator's clock. */
const ZERO_MS = -8_000;
/** The recorded entries are numbered for one partition. */
const tuning = () => ({ layout: { ...LAYOUT, partitionBits: 0 } });

/** Writes are Redis commands, in which `K` is the key, or the names below. `@40` makes a write's TTL end at second 40. */
const HTTP_OPS: Readonly<Record<string, readonly object[]>> = {
  ttl: [],
  enable: [{ op: "enable" }],
  bound: [{ op: "bound", value: 90, min: 0 }],
  take: [{ op: "take" }],
  increment: [{ op: "increment" }],
  add: [{ op: "add", elements: ["x"] }],
  field: [{ op: "update", field: "f", ops: [{ op: "assign", value: "x" }] }],
};

/** `first` and `apart` describe the entries in old-formats/ttls-by-dots.txt. Only `later` is run. */
interface Story {
  /** At `eu`, from second 0. */
  readonly first?: string;
  /** At `eu` and then at `us`, during a network partition from second 4. */
  readonly apart?: readonly [eu: string, us: string];
  /** At `ap`, at second 33, after the upgrade. */
  readonly later?: string;
}

/** The seconds at which all records are read. TTLs end between them. */
const READ_AT = [35, 45, 55, 65];

/** What nodes at level 5 showed at each of those seconds. */
const STORED: Readonly<Record<string, readonly [Story, string]>> = {
  register: [{ first: "SET K a PX @40" }, "a | - | - | -"],
  "register, extended": [{ first: "SET K a PX @3; ttl @50" }, "a | a | - | -"],
  "register, made permanent": [{ first: "SET K a PX @40; PERSIST K" }, "a | a | a | a"],
  counter: [{ first: "increment @40; increment" }, "2 | - | - | -"],
  "bounded counter": [{ first: "bound @50", apart: ["take", "take"] }, "88 | 88 | - | -"],
  flag: [{ first: "enable @40" }, "true | - | - | -"],
  set: [{ first: "add @60; SADD K y; ttl @50" }, '["x","y"] | ["x","y"] | - | -'],
  map: [{ first: "field @50; HINCRBY K n 2" }, '{"f":"x","n":2} | {"f":"x","n":2} | - | -'],
  number: [{ first: "SET K 5 PX @40; INCR K" }, '{"$count":1,"$value":"5"} | - | - | -'],
  document: [{ first: "text; ttl @50" }, '{"text":"eu"} | {"text":"eu"} | - | -'],
  "siblings with two TTLs": [{ apart: ["SET K a PX @60", "SET K b PX @40"] }, "b | a | a | -"],
  "siblings, one without a TTL": [{ apart: ["SET K a", "SET K b PX @50"] }, "b | b | a | a"],
  "counters created with two TTLs": [{ apart: ["increment @40", "increment @60"] }, "2 | 2 | 2 | -"],
  "sets created with and without a TTL": [{ apart: ["add @40", "SADD K y"] }, '["x","y"] | ["y"] | ["y"] | ["y"]'],
  "a TTL beside an increment": [{ first: "INCRBY K 5", apart: ["ttl @40", "INCR K"] }, "6 | 1 | 1 | 1"],
  "a TTL beside an increment of the same sum": [{ first: "INCRBY K 5", apart: ["INCR K", "ttl @40"] }, "6 | 6 | 6 | 6"],
  "a shorter TTL beside a field": [
    { first: "field @60", apart: ["ttl @40", "HSET K g y"] },
    '{"f":"x","g":"y"} | {"f":"x","g":"y"} | {"f":"x","g":"y"} | -',
  ],
  "two new TTLs": [{ first: "add @40", apart: ["ttl @60", "ttl @50"] }, '["x"] | ["x"] | ["x"] | -'],
  "a TTL beside a PUT": [{ first: "SET K a", apart: ["ttl @40", "SET K b PX @60"] }, "b | b | b | -"],
  "a delete beside an increment": [{ first: "increment @50", apart: ["DEL K", "INCRBY K 7"] }, "7 | 7 | - | -"],
  "recreated after a delete": [
    { first: "field @40; DEL K; HSET K g y; ttl @60" },
    '{"g":"y"} | {"g":"y"} | {"g":"y"} | -',
  ],
  "recreated after its expiry": [{ first: "increment @2", apart: ["", "INCRBY K 7; ttl @50"] }, "7 | 7 | - | -"],
  "recreated without a TTL": [{ first: "add @2", apart: ["SADD K y", ""] }, '["y"] | ["y"] | ["y"] | ["y"]'],
  "extended beside a recreation": [
    { first: "field @5", apart: ["ttl @60", "wait; HSET K g y; ttl @40"] },
    '{"f":"x","g":"y"} | {"f":"x"} | {"f":"x"} | -',
  ],
};

/** Writes after the upgrade follow the rules of one server. */
const CHANGED: Readonly<Record<string, readonly [Story, string]>> = {
  "an increment keeps the TTL": [{ first: "increment @50", later: "INCR K" }, "2 | 2 | - | -"],
  // The recorded shares belong to runs that these disks don't know, so only a new delivery can be sold.
  "a sale keeps the TTL": [{ first: "bound @50", later: "increment; increment; take" }, "91 | 91 | - | -"],
  "an element keeps the TTL": [{ first: "add @40", later: "SADD K y" }, '["x","y"] | - | - | -'],
  "a field keeps a changed TTL": [
    { first: "field @60; ttl @40", later: "HSET K g y" },
    '{"f":"x","g":"y"} | - | - | -',
  ],
  "an edit keeps the TTL": [{ first: "text; ttl @40", later: "text" }, '{"text":"ap"} | - | - | -'],
  "a longer TTL": [{ first: "SET K a PX @40", later: "ttl @60" }, "a | a | a | -"],
  "a shorter TTL": [{ first: "increment @60", later: "ttl @40" }, "1 | - | - | -"],
  "a first TTL": [{ first: "enable", later: "ttl @50" }, "true | true | - | -"],
  "a longer TTL with an increment": [{ first: "increment @40", later: "increment @60" }, "2 | 2 | 2 | -"],
  "a longer TTL, and then an increment": [{ first: "increment @40", later: "ttl @60; INCR K" }, "2 | 2 | 2 | -"],
  "no TTL": [{ first: "increment @40", later: "PERSIST K" }, "1 | 1 | 1 | 1"],
  "a PUT ends the TTL": [{ first: "SET K a PX @40", later: "SET K b" }, "b | b | b | b"],
  "a delete ends the TTL": [{ first: "increment @40", later: "DEL K; INCRBY K 7" }, "7 | 7 | 7 | 7"],
  "a recreation revives nothing": [{ first: "increment @32", later: "INCRBY K 7; ttl @50" }, "7 | 7 | - | -"],
  "one TTL for concurrent values": [{ apart: ["increment @40", "INCRBY K 7"], later: "ttl @50" }, "8 | 8 | - | -"],
};

const STORIES = Object.entries({ ...STORED, ...CHANGED }).map(([name, [story, expected]]) => ({
  name,
  key: name.replaceAll(/\W+/g, "-"),
  expected,
  ...story,
}));
type Told = (typeof STORIES)[number];

async function writeLater(c: SimCluster, node: string): Promise<void> {
  const redis = await connect(c, node);
  const write = async (key: string, line: string): Promise<void> => {
    const msUntil = (_: string, second: string): string =>
      String(Math.round(ZERO_MS + 1_000 * Number(second) - c.kernel.nowMs));
    const words = line
      .replace(" K", ` ${key}`)
      .replace(/@(\d+)/, msUntil)
      .split(" ");
    const [name = "", ttlMs] = words;
    if (/^[A-Z]/.test(name)) return expect(String(await redis.send(words)), line).not.toMatch(/^-/);
    const asText = {
      method: "PUT",
      path: `/v1/documents/redis/${key}`,
      headers: { "content-type": "text/plain" },
      body: node,
    };
    const response = await (name === "text"
      ? c.request(node, asText)
      : sendJson(c, node, "POST", `/v1/ops/redis/${key}${ttlMs ? `?ttl=${ttlMs}ms` : ""}`, { ops: HTTP_OPS[name] }));
    expect(response.ok, `${line}: ${await response.text()}`).toBe(true);
  };
  const tell = async (story: Told): Promise<void> => {
    for (const line of story.later?.split("; ") ?? []) await write(story.key, line);
  };
  await Promise.all(STORIES.map(tell));
}

async function shown(c: SimCluster, node: string, { key, first }: Told): Promise<string> {
  const path = `/v1/${first?.startsWith("text") ? "documents" : "kv"}/redis/${key}`;
  const response = await c.request(node, { method: "GET", path });
  const text = await response.text();
  return response.status === 404 ? "-" : text;
}

async function restart(c: SimCluster): Promise<void> {
  for (const node of c.names) await c.stop(node);
  await c.startAll();
}

async function move(c: SimCluster): Promise<void> {
  await setHome(c, "home", { buckets: ["other"], regions: { eu: 1, us: 1, ap: 1 }, shards: 1 });
  await moved(c, "eu", "home", "redis");
}

it.each([
  ["where they are", []],
  ["after a restart", [restart]],
  ["after a move", [move]],
])("records of level 5 expire at their times %s", (_, events) => {
  const run = async (c: SimCluster): Promise<void> => {
    const untilSecond = (second: number): Promise<void> => {
      expect(c.kernel.nowMs).toBeLessThan(ZERO_MS + 1_000 * second);
      return c.kernel.sleep(ZERO_MS + 1_000 * second - c.kernel.nowMs);
    };
    await c.replica("eu").receive(recordedEntries("ttls-by-dots.txt"));
    await c.converged();
    for (const event of events) await event(c);
    await untilSecond(33);
    await writeLater(c, "ap");

    const timelines = c.names.flatMap((node) => STORIES.map((story) => ({ node, story, values: [] as string[] })));
    for (const second of READ_AT) {
      await untilSecond(second);
      await Promise.all(timelines.map(async ({ node, story, values }) => values.push(await shown(c, node, story))));
    }
    expect(timelines.map(({ node, story, values }) => `${node}, ${story.name}: ${values.join(" | ")}`)).toEqual(
      timelines.map(({ node, story }) => `${node}, ${story.name}: ${story.expected}`),
    );
  };
  return withRedis(run, {}, { tuning });
});
