import { describe, expect, it, onTestFinished, vi } from "vitest";
import { shardAt } from "../../src/cluster/placement/shard-map.ts";
import { pagingOf } from "../../src/db/conflicts/listing.ts";
import { mergedPage } from "../../src/db/conflicts/merged-pages.ts";
import { present } from "../../src/kernel/assert.ts";
import { fromUtf8 } from "../../src/kernel/bytes.ts";
import { MemoryAccount } from "../../src/runtime/env/memory-account.ts";
import type { Json } from "../api/http/harness.ts";
import { removeExtraRoom } from "./no-extra-room.ts";
import { contextWith, SETUPS, type Setup } from "./setups.ts";

const MIB = 2 ** 20;
const LARGE = JSON.stringify("x".repeat(60_000));

/** Lets work run that waits for no timer. */
async function settle(): Promise<void> {
  for (let steps = 0; steps < 20_000; steps++) await Promise.resolve();
}

/** A client of a stream of lines, which reads only when the test says so. */
class Client {
  readonly chunks: Uint8Array[] = [];
  readonly reader: ReadableStreamDefaultReader<Uint8Array>;
  hasEnded = false;

  constructor({ status, body }: Response) {
    expect(status).toBe(200);
    this.reader = present(body, "it is a stream").getReader();
    this.reader.closed.then(this.#end, this.#end);
  }

  get lines(): Json[] {
    const text = this.chunks.map((chunk) => fromUtf8(chunk)).join("");
    return text.split("\n").flatMap((line) => (line ? [JSON.parse(line)] : []));
  }

  get keys(): Set<string> {
    return new Set(this.lines.flatMap(({ kind, data }) => (kind === "record" ? [data.key] : [])));
  }

  get token(): string | undefined {
    return this.lines.findLast(({ kind }) => kind === "token")?.token;
  }

  /** Reads on in the background, and stalls with the first chunk that has at least this many bytes. */
  read(stallAtBytes = Number.POSITIVE_INFINITY): this {
    this.reader.read().then(({ value }) => {
      if (!value) return;
      this.chunks.push(value);
      if (value.length < stallAtBytes) this.read(stallAtBytes);
    }, this.#end);
    return this;
  }

  readonly #end = (): void => {
    this.hasEnded = true;
  };
}

/** A node with the account of a node with 256 MiB. */
async function smallNode({ openReal }: Setup) {
  const size = vi.spyOn(MemoryAccount.prototype, "bytesMax", "get").mockReturnValue(52 * MIB);
  onTestFinished(() => size.mockRestore());
  removeExtraRoom();
  const { node } = await openReal();
  const { account } = node.around.env;
  const ask = (path: string): Promise<Response> =>
    node.call("GET", path, { headers: { accept: "application/x-ndjson" } });
  const follow = async (query: string): Promise<Client> => new Client(await ask(`/v1/changes?bucket=b${query}`));
  const write = async (count: number, body: string, prefix = "k"): Promise<void> => {
    const headers = { "content-type": "application/json" };
    for (let i = 0; i < count; i++)
      expect((await node.call("PUT", `/v1/kv/b/${prefix}${i}`, { headers, body })).ok).toBe(true);
  };
  /** Lets time pass until the condition holds. */
  const eventually = async (condition: () => boolean): Promise<void> => {
    await settle();
    for (let ticks = 0; ticks < 50 && !condition(); ticks++) {
      node.advance(250);
      await settle();
    }
    expect(condition()).toBe(true);
  };
  const tokenNow = async (): Promise<string | undefined> => {
    const client = (await follow("&since=now")).read();
    await eventually(() => client.token !== undefined);
    await client.reader.cancel();
    return client.token;
  };
  const used = (): number => account.usage().find(({ part }) => part === "streams")?.bytes ?? 0;
  const leaveFree = (bytes: number): void => account.claim("documents").resize(account.freeBytes("streams") - bytes);
  return { node, account, ask, follow, write, eventually, tokenNow, used, leaveFree };
}

const many = <T>(length: number, make: () => Promise<T>): Promise<T[]> => Promise.all(Array.from({ length }, make));

describe.each(SETUPS)("streams $name", (setup) => {
  it("send a backlog in pieces, and release all memory when they end", async () => {
    const { follow, write, eventually, tokenNow, used } = await smallNode(setup);
    const since = await tokenNow();
    await write(20, LARGE);
    const client = (await follow(`&since=${since}`)).read();
    await eventually(() => client.keys.size === 20 && client.lines.at(-1).kind === "token");
    expect(Math.max(...client.chunks.map(({ length }) => length))).toBeLessThan(3 * LARGE.length);
    await client.reader.cancel();
    await eventually(() => used() === 0);
  });

  it("count the pages of stalled clients, which lose their streams when others wait", async () => {
    const { ask, follow, write, eventually, used, leaveFree } = await smallNode(setup);
    await write(8, LARGE);
    const stalled = [...(await many(20, () => follow(""))), new Client(await ask("/v1/export?bucket=b"))];
    const healthy = await follow("");
    const before = used();
    for (const client of stalled) client.read(LARGE.length);
    await eventually(() => stalled.every(({ chunks }) => (chunks.at(-1)?.length ?? 0) >= LARGE.length));
    expect(used() - before).toBeGreaterThan(stalled.length * LARGE.length);
    await eventually(() => !stalled.some(({ hasEnded }) => hasEnded));

    leaveFree(0);
    for (const path of ["/v1/changes?bucket=b", "/v1/export?bucket=b", "/v1/conflicts/events"])
      expect(await (await ask(path)).json()).toMatchObject({ status: 503, type: "too-many-streams" });
    healthy.read();
    await eventually(() => healthy.keys.size === 8 && healthy.token !== undefined);
    await eventually(() => stalled.some(({ hasEnded }) => hasEnded));
    expect(healthy.hasEnded).toBe(false);
    for (const { reader } of [healthy, ...stalled]) await reader.cancel().catch(() => {});
    await eventually(() => used() === 0);
  });

  it("send all changes to a reader whose keys don't fit into memory, and a token only after them", async () => {
    const { follow, write, eventually, used, leaveFree } = await smallNode(setup);
    const client = (await follow("&since=now")).read(1);
    await eventually(() => client.token !== undefined);
    leaveFree(0);
    const before = used();
    await write(600, "1", "long-".repeat(100));
    expect(used() - before).toBeLessThan(150_000);
    client.chunks.length = 0;
    client.read();
    await eventually(() => client.keys.size === 600 && client.lines.at(-1).kind === "token");
    if (setup.shards <= 1) expect(client.lines.filter(({ kind }) => kind === "token").length).toBeLessThan(4);
  });
});

it.each(SETUPS.slice(0, 2))("$name, all readers share one buffer of a large change", async (setup) => {
  const { follow, write, eventually, used } = await smallNode(setup);
  const clients = (await many(30, () => follow("&since=now"))).map((client) => client.read(LARGE.length));
  await eventually(() => clients.every(({ token }) => token !== undefined));
  const before = used();
  await write(1, LARGE);
  await eventually(() => clients.every(({ keys }) => keys.size === 1));
  expect(new Set(clients.map(({ chunks }) => chunks.at(-1))).size).toBe(1);
  expect(used() - before).toBeLessThan(2 * LARGE.length);
});

it("a small node has room for 1,000 readers", async () => {
  const { ask } = await smallNode(present(SETUPS[1], "it has a home"));
  const responses = await many(1_000, () => ask("/v1/changes?bucket=b&since=now"));
  expect(new Set(responses.map(({ status }) => status))).toEqual(new Set([200]));
});

it.each(SETUPS)(
  "$name, listings shrink with the free memory, and large responses are refused without it",
  async (setup) => {
    const { node, account, write } = await smallNode(setup);
    await write(12, LARGE);
    const list = (query: string): Promise<Json> => node.json("GET", `/v1/kv/b?${query}`);
    expect((await list("values")).items).toHaveLength(12);
    const other = account.claim("requests");
    other.resize(account.freeBytes("requests") - 2 * MIB);
    const pages = [await list("values")];
    while (pages.at(-1).cursor) pages.push(await list(`values&cursor=${pages.at(-1).cursor}`));
    expect(pages.length).toBeGreaterThan(2);
    expect(pages.flatMap(({ items }) => items)).toHaveLength(12);
    other.resize(account.bytesMax);
    expect(await list("values")).toMatchObject({ status: 503, type: "overloaded" });
    expect((await list("limit=1")).items).toHaveLength(1);
    expect(account.freeBytes("requests")).toBe(0);
  },
);

it("a page of conflicts from many shards keeps to its size, and the next pages have the rest", async () => {
  const { everywhere } = present(SETUPS[0], "it has no home").open().db.router;
  const shards = Array.from({ length: 16 }, (_, index) => shardAt({ home: "h", first: 1 }, index));
  const json = "x".repeat(MIB);
  const all = Array.from({ length: 32 }, (_, i) => ({ bucket: "b", key: `k${10 + i}`, openedMs: 0, id: "", json }));
  const scope = { shards, needsAll: true, elsewhere: [] };
  const pages: string[][] = [];
  let cursor: string | undefined;
  do {
    const query = { bucket: "b", order: "key", cursor } as const;
    const page = await mergedPage(everywhere, contextWith(), query, scope, async ({ index }, request) => {
      const { after } = pagingOf(everywhere, request);
      return { items: all.filter(({ key }, i) => i % 16 === index && key > (after?.key ?? "")), next: null };
    });
    pages.push(page.items.map(({ key }) => key));
    ({ cursor } = page);
  } while (cursor !== undefined);
  expect(pages.flat()).toEqual(all.map(({ key }) => key));
  expect(Math.max(...pages.map(({ length }) => length))).toBe(4);
});
