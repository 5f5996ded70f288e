import { assert } from "../../../src/kernel/assert.ts";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { nodesIn, setHome } from "../../sim/homes.ts";
import { untilAtRest } from "../../sim/rest.ts";
import { pick } from "../../sim/workload.ts";
import { connect, withRedis } from "./cluster.ts";
import type { Value } from "./resp.ts";

// Redis clients at whole nodes, through network partitions, crashes, stalls, full disks and clocks that differ.

const STEPS = 40;
const COMMANDS = "incr incr multi watch member member field contest contest".split(" ");
const FAULTS = "cut one-way one-way heal heal crash stall full clock".split(" ");
const REPLY_MS = 30_000;
const LOCK_SECONDS = 3_600;

/** What a client knows about its write. */
type Outcome = "done" | "refused" | "unknown";

function outcomeOf(reply: Value): Outcome {
  if (Array.isArray(reply)) return outcomeOf(reply[0] ?? null);
  assert(!String(reply).startsWith("-ERR internal"), `a command failed inside a node: ${reply}`);
  if (/^-(?:UNAVAILABLE|OOM) /.test(String(reply))) return "refused";
  return reply === "closed" || String(reply).startsWith("-") ? "unknown" : "done";
}

class Life {
  readonly #c: SimCluster;
  readonly #rng: Rng;
  readonly #open: Promise<unknown>[] = [];
  /** The nth increment adds 4^n, so each digit of the sum says how often one increment counted. */
  readonly #increments: Outcome[] = [];
  readonly #transactions: Outcome[] = [];
  /** The numbers of the transactions that have a WATCH and a RENAME. */
  readonly #renamed: number[] = [];
  /** For each member of the set and field of the hash, the outcomes of its addition and of its later removal at the same node. */
  readonly #parts: { readonly name: string; readonly added: Outcome; readonly removed: Outcome }[] = [];
  /** For each contested key, each node's reply to SET NX. */
  readonly #contests: Map<string, Value>[] = [];
  /** `key=value` for each read of a contested key. */
  readonly #shown = new Set<string>();

  constructor(c: SimCluster, seed: number) {
    this.#c = c;
    this.#rng = seededRng(seed);
  }

  /** Returns how often each thing happened. */
  async live(): Promise<Record<string, number>> {
    const [c, rng] = [this.#c, this.#rng];
    for (let step = 0; step < STEPS; step++) {
      const node = pick(c.names, rng);
      if (rng.below(3) === 0) this.#strike(pick(FAULTS, rng), node);
      else this.#open.push(this.#command(pick(COMMANDS, rng), node, step));
      await c.kernel.sleep(pick([0, 5, 40, 100, 200, 400, 3_000], rng));
    }
    c.heal();
    for (const name of c.names) this.#fill(name, false);
    await Promise.all(this.#open);
    await c.startAll();
    // A node outside the home may still be waiting to dial its holders again.
    await untilAtRest(c, { timersMs: 8_000 });
    await this.#judge();
    const outcomes = [...this.#increments, ...this.#transactions, ...this.#parts.map(({ added }) => added)];
    const replies = this.#contests.flatMap((contest) => [...contest.values()]);
    const count = <T>(all: readonly T[], wanted: T): number => all.filter((one) => one === wanted).length;
    return {
      acknowledged: count(outcomes, "done"),
      refused: count(outcomes, "refused"),
      unknown: count([...outcomes, ...replies.map(outcomeOf)], "unknown"),
      winners: count(replies, "+OK"),
      losers: count(replies, null),
    };
  }

  #fill(name: string, isFull: boolean): void {
    const { node } = this.#c.member(name);
    if (node) node.disk.isFull = isFull;
  }

  #strike(fault: string, name: string): void {
    const [c, rng] = [this.#c, this.#rng];
    const { node, running } = c.member(name);
    const others = c.names.filter((other) => other !== name);
    if (fault === "cut") for (const other of others) c.kernel.cut(name, other);
    else if (fault === "one-way") for (const other of others) c.kernel.cut(other, name, { oneWay: true });
    else if (fault === "heal") {
      c.heal();
      for (const one of c.names) this.#fill(one, false);
    } else if (fault === "stall") c.stall(name, rng.below(4_000));
    else if (fault === "full") this.#fill(name, true);
    else if (fault === "clock") node?.clock.jump(rng.below(200) - 100);
    else if (running) {
      this.#fill(name, false);
      c.crash(name, "machine");
      c.start(name);
    }
  }

  /** Sends the commands on a new connection, and resolves with the last reply. */
  async #send(node: string, ...commands: string[]): Promise<Value> {
    const client = await connect(this.#c, node).catch(() => null);
    if (!client) return "-UNAVAILABLE no connection";
    const timeout = this.#c.kernel.sleep(REPLY_MS).then(() => ["closed"]);
    const replies = await Promise.race([client.pipeline(...commands), timeout]);
    client.stream.close();
    return replies.at(-1) ?? null;
  }

  /** Keeps reading a contested key at a contender's node, where that contender's value would show first. */
  async #readUntil(reply: Promise<Value>, node: string, key: string): Promise<void> {
    const isReplied = reply.then(() => true);
    for (let pauseMs = 10; !(await Promise.race([isReplied, this.#c.kernel.sleep(pauseMs)])); pauseMs *= 1.3)
      this.#open.push(this.#send(node, `GET ${key}`).then((value) => this.#shown.add(`${key}=${value}`)));
  }

  async #command(kind: string, node: string, step: number): Promise<void> {
    if (kind === "contest") {
      const replies = new Map<string, Value>();
      const key = `lock${this.#contests.push(replies) - 1}`;
      const contend = async (name: string): Promise<void> => {
        // Without a pause, timestamps are often equal.
        await this.#c.kernel.sleep(pick([0, 0, 0, 100, 300, 8_000], this.#rng));
        const reply = this.#send(name, `SET ${key} ${name} NX EX ${LOCK_SECONDS}`);
        await this.#readUntil(reply, name, key);
        replies.set(name, await reply);
      };
      await Promise.all(this.#c.names.map(contend));
    } else if (["incr", "multi", "watch"].includes(kind)) {
      const outcomes = kind === "incr" ? this.#increments : this.#transactions;
      const at = outcomes.push("unknown") - 1;
      const by = 4n ** BigInt(at);
      const commands = ["MULTI", `INCRBY t:a ${by}`, `HINCRBY t:b n ${by}`, "EXEC"];
      if (kind === "watch") {
        // The key t:AT shows whether the RENAME was applied together with the increments.
        commands.splice(-1, 0, `SET t:new${at} v`, `RENAME t:new${at} t:${at}`);
        commands.unshift("WATCH t:a");
        this.#renamed.push(at);
      }
      const reply = await this.#send(node, ...(kind === "incr" ? [`INCRBY hits ${by}`] : commands));
      outcomes[at] = reply === null || String(reply).startsWith("-EXECABORT") ? "refused" : outcomeOf(reply);
    } else {
      const name = `${kind}${step}`;
      const [add, remove] =
        kind === "member" ? [`SADD set ${name}`, `SREM set ${name}`] : [`HSET hash ${name} v`, `HDEL hash ${name}`];
      const added = outcomeOf(await this.#send(node, add));
      const reply = added === "done" && this.#rng.below(2) === 0 ? await this.#send(node, remove) : 0;
      // Another holder may not have the addition yet, and then removes nothing.
      this.#parts.push({ name, added, removed: reply === 0 ? "refused" : outcomeOf(reply) });
    }
  }

  async #judge(): Promise<void> {
    const reads = ["GET hits", "GET t:a", "HGET t:b n", "SMEMBERS set", "HKEYS hash"];
    const locks = this.#contests.map((_, at) => `GET lock${at}`);
    const views: Value[][] = [];
    for (const node of this.#c.names) views.push(await (await connect(this.#c, node)).pipeline(...reads, ...locks));
    assert(new Set(views.map((view) => JSON.stringify(view))).size === 1, `nodes differ: ${JSON.stringify(views)}`);
    const [hits = null, first = null, second = null, members, fields, ...holders] = views[0] ?? [];
    mustCount("INCRBY", hits, this.#increments);
    mustCount("MULTI", first, this.#transactions);
    assert(first === second, `a transaction was applied in part: ${first} and ${second}`);
    for (const at of this.#renamed) {
      const names = await this.#send(this.#c.names[0] as string, `MGET t:new${at} t:${at}`);
      const expected = [null, (BigInt(String(first)) >> BigInt(2 * at)) % 4n === 1n ? "v" : null];
      assert(
        JSON.stringify(names) === JSON.stringify(expected),
        `RENAME number ${at} has left ${JSON.stringify(names)}`,
      );
    }
    const present = new Set([members, fields].flat());
    for (const { name, added, removed } of this.#parts) {
      if (added === "refused" || removed === "done") assert(!present.has(name), `${name} should be absent`);
      if (added === "done" && removed === "refused") assert(present.has(name), `${name} is lost`);
    }
    for (const [at, replies] of this.#contests.entries()) {
      const [holder, text] = [holders[at] ?? null, `lock${at} is ${holders[at]} after ${JSON.stringify([...replies])}`];
      const winners = [...replies.values()].filter((reply) => reply === "+OK").length;
      assert(winners <= 1, `two winners: ${text}`);
      assert(winners === 0 || holder !== null, `the winner's key is gone: ${text}`);
      this.#shown.add(`lock${at}=${holder}`);
      for (const [name, reply] of replies)
        if (reply === null || outcomeOf(reply) === "refused")
          assert(!this.#shown.has(`lock${at}=${name}`), `the value of the loser ${name} was read: ${text}`);
      assert(winners === 0 || replies.get(String(holder)) === "+OK", `the winner's value was displaced: ${text}`);
    }
  }
}

function mustCount(what: string, sum: Value, outcomes: readonly Outcome[]): void {
  const allowed = { done: [1n], refused: [0n], unknown: [0n, 1n] };
  for (const [at, outcome] of outcomes.entries()) {
    const times = (BigInt(String(sum ?? 0)) >> BigInt(2 * at)) % 4n;
    assert(allowed[outcome].includes(times), `${what} number ${at} was ${outcome}, and counts ${times} times`);
  }
}

/** Every third seed has its bucket in a home, and every second seed has a policy that resolves conflicts. */
export async function liveWithRedis(seed: number): Promise<Record<string, number>> {
  let tally = {};
  const hasHome = seed % 3 === 0;
  const run = async (c: SimCluster): Promise<void> => {
    if (hasHome) await setHome(c, "eu", { buckets: ["redis"], regions: { eu: 3 }, shards: 2, together: ":" });
    const admin = clientAt(c, c.names[0] as string);
    if (seed % 2 === 0) await admin("PUT /v1/policies/redis", { show: "lww", settle: true });
    await (await connect(c, c.names[0] as string)).pipeline("SET hits 0", "HSET t:b n 0", "SET t:a 0");
    await c.kernel.sleep(1_000);
    tally = await new Life(c, seed).live();
  };
  await withRedis(run, { "redis.set_nx": "majority" }, { seed, ...(hasHome && { nodes: nodesIn({ eu: 3, us: 1 }) }) });
  return tally;
}
