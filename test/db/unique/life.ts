import { assert } from "../../../src/kernel/assert.ts";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { clientAt, type Reply } from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, nodesIn, setHome } from "../../sim/homes.ts";
import { movesEnded } from "../../sim/moves.ts";
import { untilAtRest } from "../../sim/rest.ts";
import { pick } from "../../sim/workload.ts";
import { type Creation, type History, violationsIn } from "./history.ts";

// Clients create, update, delete and read unique keys through network partitions, crashes, stalls, skewed clocks and moves.

const STEPS = 30;
const KEYS = ["user/a", "user/b"];
const ACTIONS = "race create create delete delete delete update update read".split(" ");
const FAULTS = "cut cut one-way heal heal crash stall clock clock".split(" ");
const POLICIES = [{ show: "lww" }, { show: "fww", settle: true }, { show: "max", settle: true }, { show: "siblings" }];
const CLIENT_TIMEOUT_MS = 5_000;
const ATTEMPTS_MAX = 60;

const namesIn = (text: string): string[] => [...new Set(text.match(/creation-\d+/g))];

class Life {
  readonly history: History = { creations: [], deletes: [], reads: [], finals: [] };
  readonly #c: SimCluster;
  readonly #rng: Rng;
  readonly #isMap: boolean;
  readonly #open: Promise<unknown>[] = [];
  #count = 0;
  #isOver = false;
  /** Mostly only one node is cut off, so that the others have a majority. */
  #cutOff: string | null = null;

  constructor(c: SimCluster, seed: number) {
    this.#c = c;
    this.#rng = seededRng(seed);
    this.#isMap = this.#rng.below(2) === 0;
  }

  async live(moves: boolean): Promise<void> {
    const [c, rng] = [this.#c, this.#rng];
    const readers = KEYS.map((key) => this.#readInSession(key));
    const moveAt = moves ? rng.below(STEPS / 2) : -1;
    for (let step = 0; step < STEPS; step++) {
      const node = pick(c.names, rng);
      if (step === moveAt) this.#open.push(this.#move());
      if (rng.below(3) === 0) this.#strike(pick(FAULTS, rng), node);
      else this.#open.push(this.#act(pick(ACTIONS, rng), node, pick(KEYS, rng)));
      await c.kernel.sleep(pick([0, 100, 400, 1_000, 1_000, 3_000, 6_000], rng));
    }
    this.#isOver = true;
    c.heal();
    await c.startAll();
    await Promise.all([...this.#open, ...readers]);
    if (moves) await movesEnded(c);
    await untilAtRest(c, { timersMs: 8_000 });
    for (const node of c.names)
      for (const key of KEYS) {
        const { status, text } = await clientAt(c, node)(`GET /v1/kv/b/${key}?view=record`);
        assert(status === 200 || status === 404, `the last read of ${key} at ${node} got ${text}`);
        this.history.finals.push({ key, names: status === 200 ? namesIn(text) : [] });
      }
  }

  #strike(fault: string, name: string): void {
    const [c, rng] = [this.#c, this.#rng];
    const { node, running } = c.member(name);
    const others = c.names.filter((other) => other !== name);
    if (fault === "heal") {
      c.heal();
      this.#cutOff = null;
    } else if (fault === "cut" || fault === "one-way") {
      if (this.#cutOff && rng.below(4) > 0) return;
      this.#cutOff = name;
      for (const other of others) c.kernel.cut(other, name, { oneWay: fault === "one-way" });
    } else if (fault === "stall") c.stall(name, rng.below(12_000));
    else if (fault === "clock") node?.clock.jump(pick([300, 20_000, 3_600_000], rng) * pick([1, -1], rng));
    else if (running) {
      c.crash(name, "machine");
      c.start(name);
    }
  }

  /** Null if no response has come. */
  async #send(node: string, request: string, body?: unknown, headers = {}): Promise<Reply | null> {
    const sent = clientAt(this.#c, node)(request, body, headers).catch(() => null);
    const reply = await Promise.race([sent, this.#c.kernel.sleep(CLIENT_TIMEOUT_MS).then(() => null)]);
    assert(reply?.status !== 500 && reply?.json?.type !== "bad-op", `${request} at ${node}: ${reply?.text}`);
    return reply;
  }

  async #move(): Promise<void> {
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const reply = await this.#send(pick(this.#c.names, this.#rng), "POST /v1/buckets/b/move", { to: "eu" });
      if (reply && reply.status < 300) return;
      await this.#c.kernel.sleep(1_000);
    }
  }

  async #act(action: string, node: string, key: string): Promise<unknown> {
    if (action === "race") return Promise.all(this.#c.names.map((name) => this.#create(name, key)));
    if (action === "create") return this.#create(node, key);
    const read = await this.#read(node, key, `reader-${++this.#count}`, action === "read" ? "&r=quorum" : "");
    const [name] = namesIn(read?.status === 200 ? read.text : "");
    if (action === "read" || !name) return;
    await this.#c.kernel.sleep(pick([0, 0, 300, 4_000], this.#rng));
    const headers = { "starling-context": read?.json.context };
    const at = pick([node, node, ...this.#c.names], this.#rng);
    if (action === "update") return this.#write(at, key, "note", name, headers);
    this.history.deletes.push({ key, name, startMs: this.#c.kernel.nowMs });
    return this.#send(at, `DELETE /v1/kv/b/${key}`, undefined, headers);
  }

  #write(node: string, key: string, field: string, name: string, headers: object): Promise<Reply | null> {
    if (!this.#isMap) return this.#send(node, `PUT /v1/kv/b/${key}`, { [field]: name }, headers);
    return this.#send(
      node,
      `POST /v1/ops/b/${key}`,
      { ops: [{ op: "update", field, ops: [{ op: "assign", value: name }] }] },
      headers,
    );
  }

  /** Retries at any node until it knows the outcome. Some creations meet a fault at their own node. */
  async #create(first: string, key: string): Promise<void> {
    const [{ kernel, names }, rng] = [this.#c, this.#rng];
    const name = `creation-${++this.#count}`;
    if (rng.below(5) === 0 && !this.#cutOff) this.#open.push(this.#strikeSoon(first));
    let outcome: Creation["outcome"] = "refused";
    for (let attempt = 0, node = first; attempt < ATTEMPTS_MAX; attempt++, node = pick(names, rng)) {
      const headers = { "if-none-match": "*", "idempotency-key": name };
      const reply = await this.#write(node, key, "owner", name, headers);
      const type = reply?.json?.type;
      if (reply && reply.status < 300) outcome = "won";
      else if (type === "key-taken") outcome = "lost";
      else if (reply?.status !== 503 || type === "no-holder") outcome = "unknown";
      if (outcome !== "unknown") break;
      await kernel.sleep(1_000);
    }
    this.history.creations.push({ key, name, outcome, endMs: kernel.nowMs });
  }

  /** Cuts the node off soon, often in the moment in which it has written a value, and perhaps lets it crash. */
  async #strikeSoon(node: string): Promise<void> {
    const [c, rng] = [this.#c, this.#rng];
    const { promise, resolve } = Promise.withResolvers<void>();
    const cut = (): void => {
      stop?.();
      if (!this.#isOver) this.#strike("cut", node);
      resolve();
    };
    const stop = c.member(node).running?.replica.subscribe((event) => {
      if (event.kind === "committed" && event.row.cells.size > 0) cut();
    });
    const isTimedOut = c.kernel.sleep(pick([rng.below(700), 2_000, 2_000], rng)).then(() => true);
    if (await Promise.race([promise, isTimedOut])) cut();
    await c.kernel.sleep(rng.below(200));
    if (!this.#isOver && rng.below(2) === 0) this.#strike("crash", node);
  }

  async #read(node: string, key: string, session: string, level: string, headers = {}): Promise<Reply | null> {
    const { kernel } = this.#c;
    const startMs = kernel.nowMs;
    const reply = await this.#send(node, `GET /v1/kv/b/${key}?view=record${level}`, undefined, headers);
    if (reply?.status !== 200 && reply?.status !== 404) return null;
    const names = reply.status === 200 ? namesIn(reply.text) : [];
    this.history.reads.push({ key, names, session, isQuorum: level === "&r=quorum", startMs, endMs: kernel.nowMs });
    return reply;
  }

  async #readInSession(key: string): Promise<void> {
    for (let token: string | null = null; !this.#isOver; await this.#c.kernel.sleep(600)) {
      const headers: object = token ? { "starling-session": token } : {};
      const node = pick(this.#c.names, this.#rng);
      const reply = await this.#read(node, key, `session of ${key}`, token ? "&r=session" : "", headers);
      token = reply?.headers.get("starling-session") ?? token;
    }
  }
}

/** In every third seed, the bucket moves into a home. Returns how often each thing happened. */
export async function liveWithUniqueKeys(seed: number): Promise<Record<string, number>> {
  const moves = seed % 3 === 0;
  const tally: Record<string, number> = {};
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    if (moves) await setHome(c, "eu", { buckets: ["eu-"], regions: { eu: 3 }, shards: 1 });
    const admin = clientAt(c, c.names[0] as string);
    for (const [request, body] of [
      ["PUT /v1/buckets/b", { unique: ["user/"] }],
      ["PUT /v1/policies/b", POLICIES[seed % POLICIES.length]],
      // Only a bucket with a record can move.
      ["PUT /v1/kv/b/other", 1],
    ] as const) {
      const { status, text } = await admin(request, body);
      assert(status < 300, `${request}: ${text}`);
    }
    await c.kernel.sleep(1_000);
    const life = new Life(c, seed);
    await life.live(moves);
    const { creations, deletes, reads } = life.history;
    const violations = violationsIn(life.history);
    assert(violations.length === 0, violations.join("\n"));
    for (const { outcome } of creations) tally[outcome] = (tally[outcome] ?? 0) + 1;
    Object.assign(tally, { deletes: deletes.length, reads: reads.length });
    if (moves) tally.moved = Number((await admin("GET /v1/buckets?bucket=b")).json.buckets[0].home === "eu");
  };
  await inCluster(seed, run, moves ? { nodes: nodesIn({ eu: 3, us: 1 }) } : {});
  return tally;
}
