import { expect, it, vi } from "vitest";
import { BlockingQueries } from "../../../src/api/consul/blocking-queries.ts";
import { Catalog, type Listed, withOwnerHealth, withTags } from "../../../src/api/consul/catalog.ts";
import { CatalogSync, SingleFlight } from "../../../src/api/consul/catalog-sync.ts";
import type { Instance } from "../../../src/api/consul/instance.ts";
import { LISTS } from "../../../src/api/consul/lists.ts";
import { arrayOf, ResponseCache, SLICE_CHARS } from "../../../src/api/consul/response-cache.ts";
import { present } from "../../../src/kernel/assert.ts";
import { fromUtf8 } from "../../../src/kernel/bytes.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { JOBS_PER_TURN } from "../../../src/runtime/async/pace.ts";
import { MemoryAccount } from "../../../src/runtime/env/memory-account.ts";

const soon: (() => void)[] = [];
const env = {
  clock: { wallMs: () => 0, monotonicMs: () => 0 },
  timers: { after: () => ({ cancel() {} }), soon: (call: () => void) => void soon.push(call) },
  rng: seededRng(1),
  account: new MemoryAccount({ accountBytes: 2 ** 20, reserveBytes: 0 }),
};

/** One turn of the event loop, with what follows from it. */
async function turn(): Promise<void> {
  for (const call of soon.splice(0)) call();
  for (let n = 0; n < 20; n++) await Promise.resolve();
}

async function inTurns<T>(work: Promise<T>): Promise<T> {
  let isDone = false;
  const done = work.finally(() => {
    isDone = true;
  });
  while (!isDone) await turn();
  return done;
}

it("one change wakes its watchers over many turns", async () => {
  const watches = new BlockingQueries(env, 7);
  let woken = 0;
  const all = Array.from({ length: 1_000 }, () =>
    watches.wait("a", watches.indexOf("a"), 1, undefined).then(() => woken++),
  );
  watches.changed("a");
  await turn();
  expect(woken).toBe(JOBS_PER_TURN);
  await inTurns(Promise.all(all));
});

it("a list is encoded once for all its readers, and only as far as they have read", async () => {
  const answers = new ResponseCache(env);
  const items = Array.from({ length: 1_000 }, (_, n) => `${n}`.padEnd(1_000, "ü"));
  const listed: Listed[] = [];
  let encoded = 0;
  const ask = (index: number): Promise<unknown> =>
    answers.to("web", { index, listed, silenceMs: null }, () => arrayOf(items, (item) => ++encoded && item));
  const readers = (await inTurns(Promise.all(Array.from({ length: 5 }, () => ask(1))))) as Response[];
  for (let n = 0; n < 20; n++) await turn();
  expect(encoded).toBe(Math.ceil(SLICE_CHARS / 1_003));
  await readers.pop()?.body?.cancel();
  for (const reader of readers) expect(await inTurns(reader.json())).toEqual(items);
  expect(encoded).toBe(items.length);
  await inTurns(((await inTurns(ask(2))) as Response).text());
  expect(encoded).toBe(2 * items.length);
});

it("a long list counts once for all its readers until the last has left, and is refused if it doesn't fit", async () => {
  const account = new MemoryAccount({ accountBytes: 300_000, reserveBytes: 0 });
  const answers = new ResponseCache({ ...env, account });
  const items = Array.from({ length: 1_000 }, (_, n) => `${n}`.padEnd(1_000));
  const listed: Listed[] = [];
  const ask = (index: number): Promise<unknown> =>
    answers.to("web", { index, listed, silenceMs: null }, () => arrayOf(items, (item) => item));
  const [first, ...others] = (await inTurns(Promise.all(Array.from({ length: 50 }, () => ask(1))))) as Response[];
  await expect(inTurns(ask(2))).rejects.toMatchObject({ slug: "overloaded" });
  expect(await inTurns(present(first, "a response").json())).toEqual(items);
  for (const { body } of others) await body?.cancel();
  expect(account.freeBytes("requests")).toBe(account.bytesMax);
});

const instanceOf = (name: string, id: string, tags: string[]): Instance => ({
  layout: 1,
  name,
  id,
  tags,
  node: "n",
  nodeAddress: "",
  datacenter: "eu",
  address: "",
  port: 0,
  meta: {},
  weight: 1,
  registeredMs: 0,
  checks: [],
});
const listedOf = (instances: readonly Instance[]): Listed[] =>
  instances.map((instance) => ({ instance, standing: "up" }));

/** The slices of the answer to `/v1/catalog/services`, for each of two readers. */
async function slicesOfTags(instances: readonly Instance[]): Promise<string[][]> {
  const [answers, listed] = [new ResponseCache(env), listedOf(instances)];
  const list = () =>
    present(LISTS.get("catalog/services"), "it is offered").make({ all: withOwnerHealth(listed) } as never);
  const read = async (): Promise<string[]> => {
    const { body } = await answers.to("tags", { index: 1, listed, silenceMs: null }, list);
    const slices: string[] = [];
    for await (const slice of body instanceof Uint8Array ? [body] : (body as ReadableStream<Uint8Array>))
      slices.push(fromUtf8(slice));
    return slices;
  };
  return inTurns(Promise.all([read(), read()]));
}

it("the tags of one service go out in slices, also if its instances share them", async () => {
  const tagsOf = (n: number): string[] => Array.from({ length: 16 }, (_, i) => `${n}-${i}`.padEnd(1_000, "x"));
  const many = (name: string, tags: (n: number) => string[]): Instance[] =>
    Array.from({ length: 200 }, (_, n) => instanceOf(name, `${n}`.padStart(3, "0"), tags(n)));
  const few = [[], ["x", "x"], [], ["x", '"y'], ["x"]].map((tags, n) => instanceOf("few", `${n}`, tags));
  const [slices = [], same] = await slicesOfTags([instanceOf("bare", "1", []), ...few, ...many("own", tagsOf)]);
  const own = Array.from({ length: 200 }, (_, n) => tagsOf(n)).flat();
  expect(JSON.parse(slices.join(""))).toEqual({ bare: [], few: ["x", '"y'], own });
  expect(same).toEqual(slices);
  expect(Math.max(...slices.map(({ length }) => length))).toBeLessThan(2 * SLICE_CHARS);
  const [ofShared = []] = await slicesOfTags(many("shared", () => tagsOf(0)));
  expect([JSON.parse(ofShared.join("")), ofShared.length]).toEqual([{ shared: tagsOf(0) }, 4]);
  expect(await slicesOfTags([])).toEqual([["{}"], ["{}"]]);
});

it("a question for a tag doesn't change the case of the other tags", () => {
  const catalog = new Catalog();
  for (let n = 0; n < 100; n++) catalog.set(`${n}`, instanceOf("web", `${n}`, ["All", `Own${n}`, "other"]));
  const lowering = vi.spyOn(String.prototype, "toLowerCase");
  const found = withTags(listedOf(catalog.all()), ["OWN7", "all"]);
  const { length: count } = lowering.mock.calls;
  lowering.mockRestore();
  expect([found.map(({ instance }) => instance.id), count]).toEqual([["7"], 4]);
});

it("instances for a starting node are encoded over several turns, and only while a link could carry them", async () => {
  const directory = new CatalogSync({ env, db: {}, replica: {}, config: { settings: {} } } as never, {} as never);
  const large = instanceOf("web", "1", ["x".repeat(2 ** 19)]);
  const textOf = (count: number): Promise<string | null> => {
    const listed = listedOf(Array.from({ length: count }, () => large));
    vi.spyOn(directory, "findHere").mockResolvedValue({ listed, index: 7, silenceMs: null });
    return inTurns(directory.textForOthers({ datacenter: null, name: null }));
  };
  expect(JSON.parse((await textOf(2)) ?? "")).toEqual({ listed: listedOf([large, large]), index: 7, silenceMs: null });
  expect(await textOf(10_000)).toBeNull();
});

it("callers share a run, but none that began before their call", async () => {
  const runs = new SingleFlight<number>();
  let count = 0;
  const call = (): Promise<number> => runs.run("a", async () => ++count);
  expect([...(await Promise.all([call(), call(), call()])), await call()]).toEqual([1, 2, 2, 3]);
});
