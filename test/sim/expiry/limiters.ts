import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { connect, withRedis } from "../../api/redis/cluster.ts";
import type { Conversation } from "../../api/redis/resp.ts";
import { startOne } from "../../cluster/control-plane/clusters.ts";
import { type SimCluster, THREE_REGIONS } from "../cluster.ts";
import { sendJson } from "../homes.ts";
import { untilAtRest } from "../rest.ts";
import { pick } from "../workload.ts";
import { judgeLimiter, type Outage, type Step, type Timing } from "./limiter-history.ts";

// Rate limiters in three regions, through network partitions and restarts.

const OFFSET_MS_MAX = 50;
const TIMING: Timing = { windowMs: 1_000, slackMs: 2 * OFFSET_MS_MAX + 5, delayMs: 250, recoveryMs: 3_000 };
const TRAFFIC_MS = 6 * TIMING.windowMs;
/** The sum of so many powers of two is a safe integer. */
const INCREMENTS_MAX = 52;

/** `redis` sets the TTL with a second command if the key was absent. `http` sends it with each increment. */
const STYLES = ["redis", "redis", "http"] as const;

interface Limiter {
  readonly key: string;
  readonly style: (typeof STYLES)[number];
  readonly steps: Step[];
  increments: number;
}

export interface LimiterCounts {
  keys: number;
  windows: number;
  /** Keys that a node incremented after the end of a TTL that an outage had kept from it. */
  missedTtls: number;
}

function bitsOf(count: unknown): number[] {
  if (!/^\d+$/.test(String(count ?? 0))) throw new Error(`${count} is not a count`);
  return [...BigInt(String(count ?? 0)).toString(2)].reverse().flatMap((bit, at) => (bit === "1" ? [at] : []));
}

class Traffic {
  readonly outages: Outage[] = [];
  readonly #c: SimCluster;
  readonly #rng: Rng;
  readonly #untilMs: number;
  /** By node and key. */
  readonly #connections = new Map<string, Conversation>();
  /** The nodes that restart. Their clients finish the current call first: Redis, too, loses a TTL that is never sent. */
  readonly #closed = new Set<string>();
  readonly #busy: string[] = [];

  constructor(c: SimCluster, rng: Rng) {
    this.#c = c;
    this.#rng = rng;
    this.#untilMs = c.kernel.nowMs + TRAFFIC_MS;
  }

  async client(node: string, limiter: Limiter): Promise<void> {
    const { kernel } = this.#c;
    const pauseMs = pick([900, 1_500, 3_000], this.#rng);
    for (;;) {
      const waitMs = this.#rng.below(pauseMs);
      if (kernel.nowMs + waitMs >= this.#untilMs) return;
      await kernel.sleep(waitMs);
      if (limiter.increments >= INCREMENTS_MAX) return;
      if (this.#closed.has(node)) continue;
      this.#busy.push(node);
      await this.#count(node, limiter, limiter.increments++);
      this.#busy.splice(this.#busy.indexOf(node), 1);
    }
  }

  async #count(node: string, { key, style, steps }: Limiter, increment: number): Promise<void> {
    const [c, by] = [this.#c, 2 ** increment];
    if (style === "http") {
      const sentMs = c.kernel.nowMs;
      const path = `/v1/ops/redis/${key}?ttl=${TIMING.windowMs}ms`;
      const response = await sendJson(c, node, "POST", path, { ops: [{ op: "increment", by }] });
      const counted = bitsOf(await response.text());
      steps.push({ node, sentMs, atMs: c.kernel.nowMs, increment, setsTtl: true, counted });
      return;
    }
    const redis = this.#connections.get(`${node} ${key}`) ?? (await connect(c, node));
    this.#connections.set(`${node} ${key}`, redis);
    const sentMs = c.kernel.nowMs;
    const count = await redis.send(`INCRBY ${key} ${by}`);
    steps.push({ node, sentMs, atMs: c.kernel.nowMs, increment, counted: bitsOf(count) });
    if (count !== by) return;
    await c.kernel.sleep(this.#rng.below(20));
    const ttlSentMs = c.kernel.nowMs;
    const [, after] = await redis.pipeline(`PEXPIRE ${key} ${TIMING.windowMs}`, `GET ${key}`);
    steps.push({ node, sentMs: ttlSentMs, atMs: c.kernel.nowMs, setsTtl: true, counted: bitsOf(after) });
  }

  async faults(): Promise<void> {
    const [c, rng] = [this.#c, this.#rng];
    for (let pauseMs = rng.below(TRAFFIC_MS); c.kernel.nowMs + pauseMs < this.#untilMs;) {
      await c.kernel.sleep(pauseMs);
      const node = pick(c.names, rng);
      const fromMs = await (rng.below(3) === 0 ? this.#restart(node) : this.#partition(node));
      this.outages.push({ node, fromMs, untilMs: c.kernel.nowMs });
      pauseMs = TIMING.recoveryMs + rng.below(TIMING.windowMs);
    }
  }

  /** Resolves at the end of the outage, with its beginning. */
  async #partition(node: string): Promise<number> {
    const fromMs = this.#c.kernel.nowMs;
    this.#c.cutRegion(node);
    await this.#c.kernel.sleep(this.#rng.below(4 * TIMING.windowMs));
    this.#c.heal();
    return fromMs;
  }

  async #restart(node: string): Promise<number> {
    const c = this.#c;
    this.#closed.add(node);
    await c.until(() => !this.#busy.includes(node), 10_000, "the node's clients have their replies");
    const fromMs = c.kernel.nowMs;
    if (this.#rng.below(2) === 0) await c.stop(node);
    else c.crash(node);
    for (const name of this.#connections.keys()) if (name.startsWith(node)) this.#connections.delete(name);
    await c.kernel.sleep(this.#rng.below(2 * TIMING.windowMs));
    await startOne(c, node);
    this.#closed.delete(node);
    return fromMs;
  }
}

function describe({ node, atMs, counted, increment, setsTtl }: Step): string {
  const did = [increment !== undefined && `increment ${increment}`, setsTtl && "TTL"].filter(Boolean).join(" and ");
  return `  ${Math.round(atMs)} ${node}: ${did || "read"}, counts [${counted}]`;
}

/** Throws if a key stays or an ended window counts again, with the key's history. */
export async function runLimiters(seed: number): Promise<LimiterCounts> {
  const rng = seededRng(seed);
  const counts: LimiterCounts = { keys: 0, windows: 0, missedTtls: 0 };
  const clockOf = (): { offsetMs: number } => ({ offsetMs: rng.below(2 * OFFSET_MS_MAX) - OFFSET_MS_MAX });
  const nodes = THREE_REGIONS.map((node) => ({ ...node, clock: clockOf() }));

  const run = async (c: SimCluster): Promise<void> => {
    for (const [at, a] of c.regions.entries())
      for (const b of c.regions.slice(at + 1))
        c.kernel.links.setQuality(a, b, { delayMs: 30 + rng.below(90), jitterMs: 10 });
    const limiters = STYLES.map((style, at): Limiter => ({ key: `${style}${at}`, style, steps: [], increments: 0 }));
    const traffic = new Traffic(c, rng);
    const clients = limiters.flatMap((limiter) => c.names.map((node) => traffic.client(node, limiter)));
    await Promise.all([traffic.faults(), ...clients]);
    await untilAtRest(c, { timersMs: TIMING.windowMs + 2 * TIMING.slackMs });

    for (const { key, steps } of limiters) {
      for (const node of c.names) {
        const atMs = c.kernel.nowMs;
        const counted = bitsOf(await c.getJsonIfAny(node, `/v1/kv/redis/${key}`));
        steps.push({ node, sentMs: atMs, atMs, counted, isLast: true });
      }
      const { windows, hasMissedTtl, violation } = judgeLimiter(steps, traffic.outages, TIMING);
      const outages = traffic.outages.map((o) => `  ${o.node} is away from ${o.fromMs | 0} until ${o.untilMs | 0}`);
      if (violation !== null) throw new Error([`${key}: ${violation}`, ...outages, ...steps.map(describe)].join("\n"));
      counts.keys += 1;
      counts.windows += windows;
      counts.missedTtls += Number(hasMissedTtl);
    }
  };
  await withRedis(run, {}, { seed, nodes });
  return counts;
}
