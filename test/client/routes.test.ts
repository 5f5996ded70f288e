import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { connect, type Options } from "../../src/client/index.ts";
import { hashOf } from "../../src/client/routes.ts";
import { publicHashOf } from "../../src/cluster/placement/public-hash.ts";

const KEYS = Array.from({ length: 40 }, (_, i) => `k${i}`);

/** Nodes whose names begin with their region. Both shards of each bucket have the same holders. */
function cluster(urls = ["eu1", "eu2", "eu3", "us1"]) {
  const told = { version: 1 as number | null, holders: ["eu2", "eu3", "us1"], down: "", mapStatus: 200 };
  const writes: { node: string; name: string | null; session: string | null }[] = [];
  const questions: string[] = [];
  const send: NonNullable<Options["fetch"]> = async (url, init) => {
    const [{ host: node, pathname }, sent] = [new URL(String(url)), new Headers(init?.headers)];
    if (init?.method === "GET") questions.push(`${node}${pathname}`);
    else writes.push({ node, name: sent.get("idempotency-key"), session: sent.get("starling-session") });
    if (node === told.down) throw new TypeError("fetch failed");
    const headers = new Headers({ "starling-node": node, "starling-region": node.slice(0, 2) });
    const holders = told.holders.map((one) => ({ node: one, region: one.slice(0, 2) }));
    const map = { version: told.version, seed: 7, together: "/", shards: [holders, holders] };
    if (pathname.endsWith("/shards"))
      return Response.json(told.mapStatus === 200 ? map : { type: "forbidden" }, { status: told.mapStatus, headers });
    if (told.version !== null) headers.set("starling-shard-map", String(told.version));
    headers.set("starling-session", `t${writes.length}`);
    return Response.json({ errors: [] }, { headers });
  };
  const starling = connect({ nodes: urls.map((node) => `http://${node}`), fetch: send });
  const shop = starling.bucket("shop");
  /** Returns the nodes that were asked, sorted. */
  const askedBy = async (write: (key: string) => Promise<unknown> = (key) => shop.at(key).set(1), keys = KEYS) => {
    writes.length = 0;
    for (const key of keys) await write(key);
    // The client's questions end in the background.
    await vi.advanceTimersByTimeAsync(0);
    return [...new Set(writes.map(({ node }) => node))].sort();
  };
  /** Lets the client's next round of questions happen. */
  const learn = async (afterMs = 5_000): Promise<void> => {
    vi.advanceTimersByTime(afterMs);
    await askedBy();
  };
  return { told, writes, questions, starling, shop, askedBy, learn };
}

beforeEach(() => void vi.useFakeTimers({ toFake: ["Date"] }));
afterEach(() => void vi.useRealTimers());

test("client and nodes have the same hash", () => {
  for (const key of ["", "a", "größe/𝄞", "x".repeat(1_024)])
    expect(hashOf(2 ** 32 - 1, `shop\0${key}`)).toBe(publicHashOf(2 ** 32 - 1, "shop", key));
});

test("keys spread over the holders of the nearest region, and keys that are together share one, also in batches", async () => {
  const { askedBy, learn, shop, starling } = cluster();
  await learn();
  expect(await askedBy()).toEqual(["eu2", "eu3"]);
  const one = await askedBy((key) => starling.withSession().bucket("shop").at(`order/${key}`).set(1));
  expect(one).toHaveLength(1);
  expect(await askedBy((key) => shop.edit((at) => at(`order/${key}`).set(1)))).toEqual(one);
});

test("only the given URLs are asked, and a far holder is not preferred to a near node", async () => {
  const { askedBy, learn, questions } = cluster(["eu1", "us1"]);
  await learn();
  expect(await askedBy()).toEqual(["eu1"]);
  expect(questions.sort()).toEqual(["eu1/health/ready", "eu1/v1/buckets/shop/shards", "us1/health/ready"]);
});

test("nothing is asked by a short script, with one URL, or for a bucket without a shard map", async () => {
  const [short, single, plain] = [cluster(), cluster(["eu1"]), cluster()];
  plain.told.version = null;
  await short.askedBy(undefined, KEYS.slice(0, 15));
  for (const one of [single, plain]) await one.learn();
  expect([...short.questions, ...single.questions, ...plain.questions]).toEqual([]);
});

test("a map that is refused changes nothing, and is asked for once in a round", async () => {
  const { askedBy, learn, told, questions } = cluster();
  told.mapStatus = 403;
  await learn();
  expect(await askedBy()).toEqual(["eu1"]);
  expect(questions.filter((one) => one.endsWith("/shards"))).toHaveLength(1);
});

test("a write goes on to the next holder with its name and session, and no write waits for the lost one again", async () => {
  const { askedBy, learn, told, writes } = cluster();
  await learn();
  told.down = "eu2";
  await askedBy();
  const at = writes.findIndex(({ node }) => node === "eu2");
  expect(writes[at + 1]).toEqual({ node: "eu3", name: writes[at]?.name, session: writes[at]?.session });
  await learn(10_000);
  expect(await askedBy()).toEqual(["eu3"]);
  told.down = "";
  await learn();
  expect(await askedBy()).toEqual(["eu2", "eu3"]);
});

test("a stale map is replaced, and dropped when the bucket leaves its home", async () => {
  const { askedBy, learn, told } = cluster();
  await learn();
  Object.assign(told, { version: 2, holders: ["eu3"] });
  await learn();
  expect(await askedBy()).toEqual(["eu3"]);
  told.version = null;
  await askedBy(undefined, ["one"]);
  expect(await askedBy()).toEqual(["eu1"]);
});

test("conditional writes, and requests just after an import, go to the first node", async () => {
  const { askedBy, learn, shop, starling } = cluster();
  await learn();
  expect(await askedBy((key) => shop.at(key).set(1, { onlyIf: "absent" }))).toEqual(["eu1"]);
  expect(await askedBy((key) => shop.edit((at) => at(key, { onlyIf: "absent" }).set(1)))).toEqual(["eu1"]);
  await starling.import(["{}"]);
  expect(await askedBy()).toEqual(["eu1"]);
  await learn();
  expect(await askedBy()).toEqual(["eu2", "eu3"]);
});

test.each([
  [255, ["eu2", "eu3"]],
  [256, ["eu1"]],
])("the maps of 256 buckets are kept: after %i others", async (others, nodes) => {
  const { askedBy, learn, starling } = cluster();
  await learn();
  for (let i = 0; i < others; i++) await starling.bucket(`b${i}`).at("k").set(1);
  expect(await askedBy(undefined, KEYS.slice(0, 15))).toEqual(nodes);
});
