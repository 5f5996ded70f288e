import { expect } from "vitest";
import { LAN } from "../../../../gossip/swim/profile.ts";
import { type Plan, plan } from "../../../../src/cluster/placement/balancer/planner.ts";
import { sorted } from "../../../../src/core/metadata/state.ts";
import { present } from "../../../../src/kernel/assert.ts";
import type { Config } from "../../../../src/runtime/config/types.ts";
import type { Env, Stream } from "../../../../src/runtime/env/env.ts";
import type { SimCluster, SimClusterOptions } from "../../../sim/cluster.ts";
import { newestState, runningAt, sendJson, settled } from "../../../sim/homes.ts";
import { get, put } from "../../../sim/scenarios/kit.ts";
import { agreed, startOne } from "../../control-plane/clusters.ts";
import { joinWish, tokenWish } from "../../control-plane/joining.ts";

// Whole simulated nodes under the steward.

export const GIVE_UP_MS = 30_000;

/** Options for a cluster whose nodes found it together, except those that join `later`. */
export function optionsWith(later: readonly string[], more: (config: Config) => Config = (config) => config) {
  const config = (base: Config, name: string): Config => {
    const owners = base.cluster.owners.filter(({ id }) => !later.includes(id));
    const joined = { owners: [], start: { kind: "joined" } } as const;
    const cluster = { ...base.cluster, owners, ...(later.includes(name) && joined) };
    const settings = { ...base.settings, "homes.give_up_after": GIVE_UP_MS };
    return more({ ...base, cluster, settings, gossip: { ...base.gossip, profile: LAN } });
  };
  return { config, tuning: () => ({ layout: { partitionBits: 2, leafBits: 4 } }) } satisfies Partial<SimClusterOptions>;
}

export async function found(c: SimCluster, later: readonly string[] = []): Promise<void> {
  const founders = c.names.filter((name) => !later.includes(name));
  for (const name of founders) c.start(name);
  const isReady = (name: string): boolean => {
    const { running, failure } = c.member(name);
    if (failure !== null) throw new Error(`${name} has ended: ${failure}`);
    const plane = running?.plane;
    return plane?.state != null && plane.readiness().ready;
  };
  await c.until(() => founders.every(isReady), 600_000, "a cluster");
}

export function leaderOf(c: SimCluster): string | undefined {
  const leads = (name: string) => c.member(name).running?.plane.status();
  const leaders = c.names.filter((name) => leads(name)?.role === "leader");
  return leaders.sort((a, b) => (leads(b)?.term ?? 0) - (leads(a)?.term ?? 0))[0];
}

export async function join(c: SimCluster, name: string): Promise<void> {
  const leader = present(leaderOf(c), "the cluster has a leader");
  const wallMs = Math.floor(present(c.member(leader).node, "it runs").env.clock.wallMs());
  await agreed(c, leader, tokenWish(c, 1, wallMs));
  await agreed(c, leader, joinWish(c, { name, region: c.member(name).spec.region, replace: null }));
  await startOne(c, name);
  await c.until(() => newestState(c).members.get(name)?.state === "active", 600_000, `${name} is active`);
}

/** The holders of each shard. */
export function table(c: SimCluster): string[][] {
  return sorted(newestState(c).homes).flatMap(({ holders }) => holders.map(({ holds }) => holds));
}

export function shardsAt(c: SimCluster, node: string): number {
  return table(c).filter((holds) => holds.includes(node)).length;
}

export function comingNodes(c: SimCluster): string[] {
  const changes = [...newestState(c).homes.values()].flatMap(({ holders }) => holders.map(({ change }) => change));
  return changes.flatMap((change) => (change?.kind === "coming" ? [change.node] : []));
}

/** Waits until the leader has nothing left to do, and the shards are settled. */
export async function atRest(c: SimCluster, withinMs = 180_000): Promise<void> {
  const isDone = (): boolean => {
    const state = newestState(c);
    if ([...state.homes.values()].some(({ holders }) => holders.some(({ change }) => change))) return false;
    if (state.sharding?.newcomers?.some((node) => c.member(node).running !== null)) return false;
    const planned = leadersPlan(c);
    return planned !== undefined && planned.transfers.length + planned.corrections.length === 0;
  };
  await seldomUntil(c, isDone, withinMs, "the steward has nothing to do");
}

/** Asks once a second, for conditions that cost much in a large cluster. */
export async function seldomUntil(c: SimCluster, isMet: () => boolean, withinMs: number, what: string): Promise<void> {
  for (const untilMs = c.kernel.nowMs + withinMs; !isMet(); await c.kernel.sleep(1_000))
    if (c.kernel.nowMs >= untilMs) throw new Error(`not within ${withinMs} ms: ${what}`);
}

export function leadersPlan(c: SimCluster): Plan | undefined {
  const leader = leaderOf(c);
  return leader === undefined ? undefined : plan(runningAt(c, leader).placement.balancer.plannerInputs(newestState(c)));
}

/** The answer to a POST, which must have this status. */
export async function post(c: SimCluster, node: string, path: string, body: unknown = {}, status = 200) {
  const response = await sendJson(c, node, "POST", path, body);
  const text = await response.text();
  expect([response.status, text]).toEqual([status, expect.anything()]);
  return JSON.parse(text);
}

/** Clients that write new keys, and remember which writes were acknowledged. */
export class Writers {
  readonly acknowledged: string[] = [];
  readonly failures: string[] = [];
  readonly #c: SimCluster;
  readonly #query: string;
  readonly #areNamed: boolean;
  readonly #filler: string;
  #count = 0;
  #isOn = false;
  #running: Promise<unknown> = Promise.resolve();

  /** @param areNamed true if each write has an Idempotency-Key, as those of the client library have */
  constructor(c: SimCluster, valueBytes: number, query = "", areNamed = false) {
    this.#areNamed = areNamed;
    this.#c = c;
    this.#query = query;
    this.#filler = "x".repeat(valueBytes);
  }

  get bytes(): number {
    return this.acknowledged.length * this.#filler.length;
  }

  async write(node: string): Promise<void> {
    const key = `k${this.#count++}`;
    const headers = this.#areNamed ? { "idempotency-key": key } : {};
    const response = await put(this.#c, node, key, `${key}${this.#filler}`, this.#query, headers);
    if (response.status === 204) this.acknowledged.push(key);
    else this.failures.push(`${node}: ${response.status} ${await response.text()}`);
  }

  async fill(nodes: readonly string[], count: number): Promise<void> {
    for (let i = 0; i < count; i += nodes.length) await Promise.all(nodes.map((node) => this.write(node)));
  }

  /** No write waits for the answer to an earlier one. */
  start(nodes: readonly string[], perSecond: number): void {
    this.#isOn = true;
    const run = async (): Promise<unknown> => {
      const writes: Promise<void>[] = [];
      while (this.#isOn) {
        writes.push(this.write(nodes[writes.length % nodes.length] ?? ""));
        await this.#c.kernel.sleep(1_000 / perSecond);
      }
      return Promise.all(writes);
    };
    this.#running = run();
  }

  async stop(): Promise<void> {
    this.#isOn = false;
    await this.#running;
  }

  /** The acknowledged keys that don't read back, once all holders have the same. */
  async lost(node: string): Promise<string[]> {
    await settled(this.#c, 600_000);
    const lost: string[] = [];
    for (let i = 0; i < this.acknowledged.length; i += 50)
      await Promise.all(
        this.acknowledged.slice(i, i + 50).map(async (key) => {
          if ((await get(this.#c, node, key)) !== `${key}${this.#filler}`) lost.push(key);
        }),
      );
    return lost;
  }
}

/** Tells `count` of all bytes that arrive on the streams of this Env's node, whichever side opened them. */
export function countReceived({ network }: Env, count: (bytes: number) => void): void {
  const counted = (stream: Stream): Stream => {
    const open = stream.open.bind(stream);
    stream.open = (handlers) =>
      open({
        onData: (bytes) => {
          count(bytes.length);
          handlers.onData(bytes);
        },
        onDrain: () => handlers.onDrain?.(),
        onClose: (reason) => handlers.onClose(reason),
      });
    return stream;
  };
  const [connect, listen] = [network.connect.bind(network), network.listen.bind(network)];
  network.connect = async (...given) => counted(await connect(...given));
  network.listen = (local, onStream, use) => listen(local, (stream) => onStream(counted(stream)), use);
}
