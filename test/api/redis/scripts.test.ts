import { expect, it } from "vitest";
import { withBudget } from "../../../src/api/redis/scripts/budget.ts";
import { grantOf } from "../../../src/client/app/grants.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { nodesIn, setHome } from "../../sim/homes.ts";
import { connect, ONE_NODE, withRedis } from "./cluster.ts";
import type { Conversation, Value } from "./resp.ts";

// Replies and conversions are compared with Valkey's in test/e2e/redis-parity.test.ts.

const evalOf = (script: string, ...keys: string[]): string[] => ["EVAL", script, `${keys.length}`, ...keys];
const like = (pattern: RegExp): Value => expect.stringMatching(pattern);

function atOneNode(run: (client: Conversation, c: SimCluster) => Promise<void>, settings = {}): Promise<void> {
  return withRedis(async (c) => run(await connect(c, "eu"), c), settings, ONE_NODE);
}

const LIMITER =
  "local n = tonumber(redis.call('get', KEYS[1]) or 0) if n >= 5 then return 0 end return redis.call('incr', KEYS[1])";

it("exactly the limit of simultaneous scripts passes at one node, and the sum of both regions counts later", () =>
  withRedis(async (c) => {
    const clients = await Promise.all(Array.from({ length: 40 }, (_, n) => connect(c, n % 2 ? "eu" : "us")));
    const replies = await Promise.all(clients.map((client) => client.send(evalOf(LIMITER, "hits"))));
    expect(replies.filter((reply, n) => n % 2 && reply !== 0).sort()).toEqual([1, 2, 3, 4, 5]);
    await c.kernel.sleep(2_000);
    expect(await (await connect(c, "ap")).pipeline("GET hits", evalOf(LIMITER, "hits"))).toEqual(["10", 0]);
  }));

/** Scripts by the source from which they compute a key. Each returns the number of its calls so far. */
const COMPUTING: Readonly<Record<string, string>> = {
  "a counter": "local id = redis.call('incr', KEYS[1]) return id * redis.call('sadd', 'owners/' .. id, 'eve')",
  chance: "redis.call('incr', 'part/' .. math.random(1e9)) return redis.call('incr', KEYS[1])",
  "the time": "redis.call('incr', 'at/' .. table.concat(redis.call('time'))) return redis.call('incr', KEYS[1])",
};

async function expectAllToCompute(c: SimCluster, login: readonly string[] = []): Promise<void> {
  const clients = await Promise.all(Array.from({ length: 20 }, () => connect(c, "eu")));
  for (const [source, script] of Object.entries(COMPUTING)) {
    const run = evalOf(script, `count/${source}`);
    const replies = await Promise.all(clients.map((client) => client.pipeline(...login, run, run)));
    const counts = new Set(replies.flatMap((own) => own.slice(login.length)));
    expect(counts, source).toEqual(new Set(Array.from({ length: 40 }, (_, n) => n + 1)));
  }
}

it("simultaneous scripts all succeed if they compute their keys", () => atOneNode((_, c) => expectAllToCompute(c)));

it("they also succeed if each key must meet a read level", () =>
  withRedis(async (c) => {
    await clientAt(c, "eu")("PUT /v1/policies/redis", { show: "lww", r: "quorum" });
    await c.converged();
    await expectAllToCompute(c);
  }));

it("they also succeed if a key needs a lookup, which still refuses a set that is in use", () =>
  withRedis(
    async (c) => {
      const admin = clientAt(c, "eu");
      const writable = ["count/", "part/", "at/"].map((prefix) => `write:redis/${prefix}`);
      const grants = ["create:redis/owners/", "read:redis/team/{sub in owners/}/", ...writable].map(grantOf);
      await admin("PUT /v1/roles/member", { grants });
      await admin("PUT /v1/kv/redis/team/41/plan", 1);
      const login = `AUTH ${(await admin("POST /v1/tokens", { roles: ["member"], label: "eve" })).json.secret}`;
      await expectAllToCompute(c, [login]);
      const next = evalOf(COMPUTING["a counter"] as string, "count/a counter");
      expect(await (await connect(c, "eu")).pipeline(login, next)).toEqual(["+OK", like(/records that exist already/)]);
    },
    {},
    { ...ONE_NODE, secured: true },
  ));

it("a script follows a long chain of keys", () =>
  atOneNode(async (client) => {
    await client.send(["MSET", ...Array.from({ length: 60 }, (_, n) => [`${n}`, `${n + 1}`]).flat()]);
    const follow = "local key = KEYS[1] for i = 1, 60 do key = redis.call('get', key) end return key";
    expect(await client.send(evalOf(follow, "0"))).toBe("60");
  }));

it("a script's call is stopped before a write that exceeds the budget", () =>
  atOneNode(async (client) => {
    await client.send(["SADD", "a", ...Array.from({ length: 5_000 }, (_, n) => `${n}`)]);
    const script = evalOf("for i = 1, 4.8e7 do end return redis.call('rename', KEYS[1], KEYS[2])", "a", "b");
    expect(await client.pipeline(script, "SCARD a")).toEqual([like(STEPS), 5_000]);
  }));

const [STEPS, MEMORY, NESTING] = [/more than 50000000 steps/, /bytes of memory/, /nested too deeply/];
const STOPPED: readonly (readonly [script: string, reason: RegExp])[] = [
  ["while true do end", STEPS],
  ["while true do pcall(function() while true do end end) end", STEPS],
  ["while true do xpcall(error, function() while true do end end) end", STEPS],
  ["coroutine.wrap(function() while true do end end)()", STEPS],
  ["return string.find(string.rep('a', 3000), '.-.-.-.-b')", STEPS],
  ["while true do redis.pcall('get', 'k') end", STEPS],
  ["while true do redis.log(redis.LOG_DEBUG, redis.sha1hex('')) end", STEPS],
  ["local t = {} t[1], t[2] = t, t return t", STEPS],
  ["local t = {} for i = 1, 400 do t[i] = string.rep('x', 1000000) .. i end return #t", /steps|memory/],
  ["local s = 'x' while true do pcall(function() s = s .. s end) end", MEMORY],
  ["local s, t = string.rep('x', 1e5), {} for i = 1, 170 do t[i] = s end return t", /reply has more|memory/],
  ["local t = {} for i = 1, 180000 do t[i] = i end return t", /reply has more|steps/],
  ["return string.find(string.rep('a', 3e5), string.rep('a?', 3e5))", NESTING],
];

it("a script that exceeds a limit is stopped and writes nothing, and the next script works", () =>
  atOneNode(async (client) => {
    for (const [script, reason] of STOPPED) {
      const [reply, next] = await client.pipeline(
        evalOf(`redis.call('set', KEYS[1], 1) ${script}`, "k"),
        evalOf("return redis.call('exists', KEYS[1])", "k"),
      );
      expect([reply, reply, next], script).toEqual([like(/^-ERR the script was stopped/), like(reason), 0]);
    }
    expect(
      await client.pipeline(
        evalOf("local function f() return 1 + f() end return f()"),
        evalOf("for i = 1, 257 do redis.pcall('set', 'k' .. i, 1) end"),
        evalOf(`return 1${" ".repeat(256 * 1_024)}`),
        "DBSIZE",
      ),
    ).toEqual([like(/stack overflow/), like(/^-ERR too-many-items/), like(/at most 262144 bytes/), 0]);
    const deep = await client.send(evalOf("local t = {} t[1] = t return t"));
    expect(JSON.stringify(deep)).toBe(`${"[".repeat(64)}"-ERR reached lua stack limit"${"]".repeat(64)}`);
  }));

it("seeds beyond 32 bits give different numbers, cjson reads 1,000 levels, and NOSCRIPT has Redis' text", () =>
  atOneNode(async (client) => {
    const draw = (seed: number): string[] => evalOf(`math.randomseed(${seed}) return math.random(1e9)`);
    const [late, later, low] = await client.pipeline(draw(2 ** 40 + 5), draw(2 ** 40 + 6), draw(5));
    expect([late === later, late]).toEqual([false, low]);
    expect(
      await client.pipeline(
        evalOf("return struct.pack('>I4', 2^32 + 258)"),
        evalOf("redis.debug(redis.breakpoint()) return #cjson.encode(cjson.decode(('['):rep(1e3) .. (']'):rep(1e3)))"),
        evalOf("local function f() pcall(f) end f() return 1"),
        `EVALSHA ${"f".repeat(40)} 0`,
      ),
    ).toEqual(["\0\0\x01\x02", 2_000, 1, "-NOSCRIPT No matching script. Please use EVAL."]);
  }));

it("a reply of 100,000 items is within a script's limits", () =>
  atOneNode(async (client) => {
    const reply = await client.send(evalOf("local t = {} for i = 1, 100000 do t[i] = i end return t"));
    expect(reply).toEqual(Array.from({ length: 100_000 }, (_, at) => at + 1));
  }));

it("the clock stops a script whose steps are slow", async () => {
  let nowMs = 0;
  const clock = { monotonicMs: () => nowMs, wallMs: () => nowMs };
  const timers = { after: () => ({ cancel() {} }), soon() {} };
  const running = withBudget({ clock, timers }, async (newBudget) => {
    for (const budget = newBudget(); ; nowMs += 100) budget.spend(1);
  });
  await expect(running).rejects.toThrow(/stopped.*750 ms/);
});

it("the scripts of a transaction share one budget", () =>
  atOneNode(async (client) => {
    const long = evalOf("for i = 1, 3e7 do end return redis.call('incr', KEYS[1])", "n");
    expect((await client.pipeline("MULTI", long, long, "INCR n", "EXEC")).at(-1)).toEqual([1, like(STEPS), 2]);
  }));

it("slow scripts of many clients run one at a time, and other writes pass between them", () =>
  atOneNode(async (client, c) => {
    const others = await Promise.all(Array.from({ length: 8 }, () => connect(c, "eu")));
    const slow = evalOf("for i = 1, 1e6 do end return redis.call('incr', KEYS[1])", "done");
    const all = Promise.all(others.map((other) => other.send(slow)));
    const seen = new Set<Value>();
    while (!seen.has(8)) seen.add(await client.send(evalOf("return redis.call('incrby', KEYS[1], 0)", "done")));
    expect([...seen].filter((count) => count !== 0)).toEqual((await all).sort());
  }));

it("a script leaves nothing for the next one, which gets other random numbers", () =>
  atOneNode(async (client) => {
    const state = evalOf(
      "return {cjson.encode(1/3), collectgarbage('setpause', 200), collectgarbage('count'), #KEYS, redis.call('get', 'none') == false}",
    );
    const random = evalOf("return math.random(1e9)");
    const spoil = evalOf(
      "cjson.encode_number_precision(2) collectgarbage('setpause', 1) collectgarbage('stop') math.randomseed(1) KEYS[1] = 1 redis.setresp(3)",
    );
    const [before, , after, , first, , second] = await client.pipeline(
      state,
      spoil,
      state,
      spoil,
      random,
      spoil,
      random,
    );
    expect(before).toEqual(["0.33333333333333", 200, expect.any(Number), 0, 1]);
    expect(after).toEqual(before);
    expect(first).not.toBe(second);
    const names = "local names = {} for name in pairs(_G) do names[#names + 1] = name end return names";
    const forbidden = /^(?:io|debug|package|require|dofile|loadfile|print|[gs]etfenv|newproxy)$/;
    expect(((await client.send(evalOf(names))) as string[]).filter((name) => forbidden.test(name))).toEqual([]);
  }));

it("schemas apply to each call, and what a script can't do is refused by name", () =>
  atOneNode(async (client, c) => {
    await clientAt(c, "eu")("PUT /v1/schemas/redis?prefix=hits:", { type: "integer", maximum: 2 });
    expect(await client.pipeline(evalOf("for i = 1, 3 do redis.call('incr', 'hits:1') end"), "GET hits:1")).toEqual([
      like(/^-ERR invalid/),
      "2",
    ]);
    for (const call of ["'scan', 0", "'keys', '*'", "'select', 1", "'multi'", "'eval', '', 0", "'script', 'flush'"])
      expect(await client.send(evalOf(`redis.call(${call})`))).toMatch(/not allowed from script/);
    expect(await client.send(evalOf("redis.call('lpush', 'k', 1)"))).toMatch(/doesn't support LPUSH/);
    expect(await client.send(evalOf("redis.set_repl(redis.REPL_NONE)"))).toMatch(/only REPL_ALL/);
    expect(await client.send(evalOf("return struct.pack('i8', 2^40)"))).toMatch(/more than 4 bytes/);
  }));

it("scripts log at most ten short lines a second", async () => {
  const lines: string[] = [];
  const onLog = (line: unknown): void => void lines.push(JSON.stringify(line));
  const script = evalOf("for i = 1, 20 do redis.log(redis.LOG_WARNING, string.rep('x', 2000)) end");
  await withRedis(async (c) => void (await (await connect(c, "eu")).send(script)), {}, { ...ONE_NODE, onLog });
  const logged = lines.filter((line) => line.includes("redis.script-log"));
  expect(logged).toEqual(Array(10).fill(like(/"x{1024}"/)));
});

it("the cache evicts the oldest scripts, and EVAL evicts none that was loaded", () =>
  atOneNode(async (client) => {
    const large = (n: number): string => `return redis.sha1hex(ARGV[1]) --${n}`.padEnd(256 * 1_024);
    const loaded = await client.send(["SCRIPT", "LOAD", "return 1"]);
    const oldest = await client.send([...evalOf(large(0)), large(0)]);
    const exists = `SCRIPT EXISTS ${loaded} ${oldest}`;
    expect(await client.send(exists)).toEqual([1, 1]);
    for (let n = 1; n <= 64; n++) await client.send(["EVAL", large(n), "-1"]);
    expect(await client.send(exists)).toEqual([1, 0]);
  }));

it("a setting turns scripts off", () =>
  atOneNode(
    async (client) => {
      const replies = await client.pipeline(evalOf("return 1"), "EVALSHA 0 0", "SCRIPT LOAD return");
      expect(replies).toEqual(Array(3).fill(like(/turned off.*redis\.scripts/)));
    },
    { "redis.scripts": "false" },
  ));

it("with set_nx = majority, a script's SET NX is decided at one node", () =>
  withRedis(
    async (c) => {
      const lock = evalOf("return redis.call('set', KEYS[1], 'mine', 'nx')", "lock");
      const clients = [await connect(c, "eu"), await connect(c, "us")];
      expect(await Promise.all(clients.map((client) => client.pipeline(lock, lock)))).toEqual([
        ["+OK", null],
        ["+OK", null],
      ]);
    },
    { "redis.set_nx": "majority" },
  ));

it("a holder runs a script that only the client's node knows", () =>
  withRedis(
    async (c) => {
      await setHome(c, "eu", { buckets: ["redis"], regions: { eu: 1 }, shards: 1 });
      const client = await connect(c, "us1");
      const script = "return {redis.call('incr', KEYS[1]), '\xff', {double = 0.5}, {set = {[1] = true}}}";
      const [sha] = await client.pipeline(["SCRIPT", "LOAD", script], "HELLO 3");
      expect(await client.send(`EVALSHA ${sha} 1 n`)).toEqual([1, "\xff", ",0.5", new Set([1])]);
      expect(await client.send(evalOf("while true do end", "n"))).toMatch(STEPS);
      expect(await (await connect(c, "eu1")).pipeline("GET n", `SCRIPT EXISTS ${sha}`)).toEqual(["1", [0]]);
    },
    {},
    { nodes: nodesIn({ eu: 1, us: 1 }) },
  ));
