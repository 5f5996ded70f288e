import { expect, onTestFinished, test, vi } from "vitest";
import { FEED_BYTES } from "../../../src/db/changes/feed.ts";
import { NOTIFIED_AT_ONCE } from "../../../src/db/changes/followers.ts";
import { SHARD_BYTES } from "../../../src/db/changes/shard-feeds.ts";
import { StreamMemory } from "../../../src/db/stream-memory.ts";
import { MAX_FEED_CHARS } from "../../../src/db/tokens/feeds.ts";
import { MAX_SESSIONS } from "../../../src/db/tokens/sessions.ts";
import { MAX_TOKEN_CHARS } from "../../../src/db/tokens/signer.ts";
import { LruMap } from "../../../src/kernel/lru-map.ts";
import { ChangedKeys } from "../../../src/replica/read/changed-keys.ts";
import { JWT_CHARS_MAX } from "../../../src/security/oidc/jwt.ts";
import { type Json, until } from "../../api/http/harness.ts";
import { grantsOf, readUntil, Shop } from "../../db/rules/shop.ts";
import { connect } from "../../db/rules/sockets.ts";
import { settingsOf } from "../../runtime/config/settings-of.ts";
import { withPersons } from "./persons.ts";

// What persons cost a node: in memory, in one turn of its event loop, and against their limits.

const TEAMS = "read:shop/all/ write:shop/a/{groups}/ write:shop/b/{groups}/";
const groupsOf = (count: number): string[] => Array.from({ length: count }, (_, i) => `g${i}`);

/** A shop whose event loop can be kept from turning. */
async function crowd(rights = TEAMS) {
  const shop = new Shop(0);
  const issuer = await withPersons(shop.node, grantsOf(rights));
  let waiting: (() => void)[] | null = null;
  const soon = vi
    .spyOn(shop.node.env.timers, "soon")
    .mockImplementation((call) => void (waiting ? waiting.push(call) : Promise.resolve().then(call)));
  /** What `read` gives at the end of the turn in which the event happens. */
  const afterOneTurn = async <T>(cause: () => Promise<unknown>, read: () => T): Promise<T> => {
    const held: (() => void)[] = [];
    waiting = held;
    await cause();
    let steps = 0;
    await until(() => ++steps > 500);
    const result = read();
    waiting = null;
    for (const call of held) call();
    return result;
  };
  const open = (token: string): Promise<Response> =>
    shop.ask(token, { method: "GET", path: "/v1/changes?bucket=shop&since=now" });
  const follow = async (count: number) => {
    const readers = [];
    for (let i = 0; i < count; i++) {
      const reader = (await open(issuer.token(`p${i}`, { groups: groupsOf(100) }))).body?.getReader();
      await readUntil(reader, /event: token/);
      readers.push(reader);
    }
    return readers;
  };
  return { shop, issuer, soon, afterOneTurn, open, follow, access: shop.node.app.parts.access };
}

test("a person's rules are made again only after a change of that person's roles", async () => {
  const { shop, issuer, access } = await crowd();
  const ada = issuer.token("ada", { groups: groupsOf(100) });
  await shop.json(ada, "GET", "/v1/login");
  const before = access.holderOf(ada);
  await shop.token("other", "read:news");
  await shop.admin("PUT", "/v1/limits/other", { reads: 5 });
  await shop.setRole("customer", TEAMS);
  expect(access.holderOf(ada)).toBe(before);
  await shop.setRole("customer", "read:shop/all/");
  expect(access.holderOf(ada)?.ruleCount).toBe(1);
});

test("a change of the configuration is looked at once for all readers of a bucket", async () => {
  const { shop, follow } = await crowd();
  await follow(5);
  const looks = vi.spyOn(shop.node.app.parts.db.router.everywhere.policies, "fingerprintOf");
  await shop.admin("POST", "/v1/tokens", { roles: ["customer"], label: "more" });
  expect(looks).toHaveBeenCalledTimes(1);
});

test("a write that all may read, and a change of their role, reach many readers over several turns", async () => {
  const { shop, follow, afterOneTurn } = await crowd();
  const readers = await follow(48);
  const events: [() => Promise<unknown>, RegExp][] = [
    [() => shop.admin("PUT", "/v1/kv/shop/all/news", 1), /all\/news/],
    [() => shop.setRole("customer", TEAMS.replace("a/", "c/")).then(() => shop.node.advance(5_000)), /the end/],
  ];
  for (const [cause, end] of events) {
    let reached = 0;
    const all = Promise.all(readers.map((reader) => readUntil(reader, end).then(() => (reached += 1))));
    const early = await afterOneTurn(cause, () => reached);
    expect([early > 0, early < readers.length]).toEqual([true, true]);
    await all;
  }
});

test("commits for a crowd are noted in later turns, and a reader that goes on before has missed none", async () => {
  const { shop, issuer, open, afterOneTurn } = await crowd();
  const [ada, readers] = [issuer.token("ada"), [] as Parameters<typeof readUntil>[0][]];
  while (readers.length <= NOTIFIED_AT_ONCE) readers.push((await open(ada)).body?.getReader());
  for (const reader of readers) await readUntil(reader, /event: token/);
  const [eager, ...waiting] = readers;
  const told = Promise.all(waiting.map((reader) => readUntil(reader, /all\/1.*all\/2/s)));
  const noted = vi.spyOn(ChangedKeys.prototype, "noteCommit");
  onTestFinished(() => noted.mockRestore());
  const write = async (): Promise<void> => {
    for (const key of ["all/1", "all/2"]) await shop.admin("PUT", `/v1/kv/shop/${key}`, 1);
    expect(await readUntil(eager, /event: token/)).toMatch(/all\/1.*all\/2/s);
  };
  expect(await afterOneTurn(write, () => noted.mock.calls.length)).toBe(2);
  expect((await told).filter((text) => text.includes("all/2"))).toHaveLength(NOTIFIED_AT_ONCE);
});

test("persons who sign in at once are let in over several turns", async () => {
  const { shop, issuer, access, afterOneTurn } = await crowd();
  const verified = vi.spyOn(shop.node.app.parts.issuers, "verify");
  const tokens = groupsOf(40).map((name) => issuer.token(name));
  let all: Promise<unknown> | undefined;
  const signIn = async (): Promise<void> => {
    all = Promise.all(tokens.map((token) => access.check(token)));
  };
  expect(await afterOneTurn(signIn, () => verified.mock.calls.length)).toBeLessThan(20);
  await all;
  expect(tokens.filter((token) => access.holderOf(token))).toEqual(tokens);
});

test("an editor who has lost the right to write is cut off at the next message", async () => {
  const { shop, issuer } = await crowd("write:shop/all/");
  const ada = await connect(shop, "/v1/yjs/shop/all/note", issuer.token("ada"));
  await ada.until(/./s);
  await shop.setRole("customer", "read:shop/all/");
  ada.send(Uint8Array.of(0, 2, 2, 0, 0));
  expect(ada.closed).toEqual([1013]);
});

test("a node refuses a stream for whose rules it has no room, and ends those whose rules outgrow it", async () => {
  const { shop, issuer, open, follow } = await crowd();
  const { account } = shop.node.env;
  account.claim("documents").resize(account.freeBytes("streams") - 280_000);
  const [first, ...others] = await follow(4);
  const reading = others.map((reader) => readUntil(reader, /the end/));
  const many = issuer.token("eve", { groups: groupsOf(100) });
  expect(await (await open(many)).json()).toMatchObject({ status: 503, type: "too-many-streams" });
  await first?.cancel();
  expect((await open(many)).status).toBe(200);
  const elsewhere = groupsOf(13).map((name) => `read:news/${name}/{groups}/`);
  await shop.setRole("customer", `${TEAMS} ${elsewhere.join(" ")}`);
  shop.node.advance(5_000);
  expect(await Promise.race(reading)).toBe("");
});

test("the rules of a reader of a home count for each shard, until the reader leaves", async () => {
  const shop = new Shop(2);
  const ada = await shop.person(TEAMS, { groups: groupsOf(100) });
  const { account } = shop.node.env;
  const open = (): Promise<Response> => shop.ask(ada, { method: "GET", path: "/v1/changes?bucket=shop" });
  const taken = vi.spyOn(StreamMemory.prototype, "tryClaim");
  onTestFinished(() => taken.mockRestore());
  await (await open()).body?.cancel();
  const atHolders = taken.mock.calls.slice(1, 3).map(([bytes]) => bytes - FEED_BYTES - SHARD_BYTES);
  expect(atHolders.map((bytes) => bytes > 201 * 50)).toEqual([true, true]);
  await until(() => account.freeBytes("streams") === account.bytesMaxOf("streams"));
  // The forwarding node has room for its part, and the holders have none.
  account.claim("documents").resize(account.freeBytes("streams") - 3 * SHARD_BYTES);
  let status = 0;
  void open().then((answer) => (status = answer.status));
  await until(() => {
    shop.node.advance(10);
    return status !== 0;
  });
  expect(status).toBe(503);
});

test("a stream keeps its rights when the caches have forgotten its token", async () => {
  const { shop, issuer, access } = await crowd();
  const ada = issuer.token("ada");
  await shop.json(ada, "GET", "/v1/login");
  const holder = access.holderOf(ada) ?? undefined;
  const forgetful = vi.spyOn(LruMap.prototype, "get").mockReturnValue(undefined);
  const found = [access.holderOf(ada), access.holderOf(ada, holder)?.name];
  forgetful.mockRestore();
  expect(found).toEqual([null, "shop:ada"]);
});

test("a trial of many cases takes several turns", async () => {
  const { shop, soon } = await crowd();
  const grants = grantsOf(
    groupsOf(16)
      .map((name) => `read:shop/${name}/{a}/{b}/`)
      .join(" "),
  );
  const one = { claims: { a: groupsOf(100), b: groupsOf(100) }, verb: "read", record: "shop/g0/g1/g0/x" };
  const tried = await shop.admin("POST", "/v1/roles/new/try", { grants, cases: Array(20).fill(one) });
  expect(soon).toHaveBeenCalledTimes(5);
  expect(tried.cases[19].rights[0].why).toContain("make 10000 combinations, and only the first 100");
});

test.for([0, 2])("with %i shards, a 403 says which claim gave less than it lists", async (shards) => {
  const shop = new Shop(shards);
  const issuer = await withPersons(shop.node, grantsOf("write:shop/team/{groups}/ write:news/{desk}/"));
  const cases: [object, string][] = [
    [{ groups: groupsOf(150) }, "has 150 values, and only the first 100 give a right"],
    [{ groups: { g120: "owner" } }, "has a value that is neither a whole number nor a text of 1 to 255 characters"],
    [{ _claim_names: { groups: "src1" } }, "was left out of the token by its issuer, as happens with too many groups"],
    [{}, "is missing"],
  ];
  for (const [claims, why] of cases) {
    const token = issuer.token("ada", { ...claims });
    const refusal: Json = await (
      await shop.ask(token, { method: "PUT", path: "/v1/kv/shop/team/g120/x", body: 1 })
    ).json();
    const items = [{ action: "put", bucket: "shop", key: "team/g120/x", value: 1 }];
    const batch = await (await shop.ask(token, { method: "POST", path: "/v1/batch", body: { items } })).text();
    expect([refusal.status, refusal.detail.split(": ")[1]]).toEqual([
      403,
      `the claim groups ${why}; otherwise, an administrator gives it by a role`,
    ]);
    expect(batch).toContain(`the claim groups ${why}`);
  }
});

test.for([0, 2])("with %i shards, limits count the items of a batch, and a query as a read", async (shards) => {
  const shop = new Shop(shards);
  const ada = await shop.person("write:shop/");
  await shop.admin("PUT", "/v1/limits/customer", { writes: 2, reads: 20 });
  const post = async (path: string, body: unknown): Promise<string> => {
    const answer = await shop.ask(ada, { method: "POST", path, body });
    const { limit }: Json = await answer.json();
    return answer.status === 429 ? `${limit} ${answer.headers.get("retry-after")}` : "taken";
  };
  const batch = (count: number, item: object): Promise<string> =>
    post("/v1/batch", { items: groupsOf(count).map((key) => ({ bucket: "shop", key, ...item })) });
  const [put, get] = [{ action: "put", value: 1 }, { action: "get" }];
  expect([await batch(21, put), await batch(1, put)]).toEqual(["taken", "writes 10"]);
  for (let i = 0; i < 4; i++) expect(await post("/v1/query", { sql: "SELECT 1" })).toBe("taken");
  expect([await batch(30, get), await post("/v1/query", { sql: "SELECT 1" })]).toEqual(["taken", "reads 1"]);
  shop.node.advance(10_000);
  const lines = groupsOf(10).map((value) => JSON.stringify({ bucket: "shop", key: "k", value }));
  const headers = { "content-type": "application/x-ndjson" };
  await shop.json(ada, "POST", "/v1/import", lines.join("\n"), headers);
  expect(await batch(1, put)).toBe("writes 6");
});

test("the default limit of headers holds the largest tokens together", () => {
  // An EventSource that connects again has a token of changes in its URL, and one in Last-Event-ID.
  const tokens = JWT_CHARS_MAX + 2 * MAX_FEED_CHARS + (MAX_SESSIONS + 1) * (MAX_TOKEN_CHARS + 2);
  const [escapedKey, ofBrowser] = [3 * 1_024, 8 * 1_024];
  expect(settingsOf()["limits.header_bytes"]).toBeGreaterThan(tokens + escapedKey + ofBrowser);
});
