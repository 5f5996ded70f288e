import { type CommandRequest, OutcomeUnknown } from "../../src/cluster/control-plane/api.ts";
import { initialPlacement } from "../../src/cluster/placement/balancer/initial-placement.ts";
import { allShards, holdersOf, type Shard } from "../../src/cluster/placement/shard-map.ts";
import type { HeldShard } from "../../src/cluster/placement/shards/held-shard.ts";
import type { Step } from "../../src/core/metadata/holder-commands.ts";
import { type Holders, type HomeSettings, nodesOf } from "../../src/core/metadata/homes.ts";
import type { ControlState } from "../../src/core/metadata/state.ts";
import { InputError, present } from "../../src/kernel/assert.ts";
import type { RunningNode } from "../../src/node/node.ts";
import type { NodeSpec, SimCluster } from "./cluster.ts";
import type { ClientResponse } from "./http.ts";

// What tests do with the homes of a simulated cluster.

/** `nodesIn({ eu: 2, us: 1 })`: eu1, eu2 and us1. */
export function nodesIn(counts: Readonly<Record<string, number>>): NodeSpec[] {
  return Object.entries(counts).flatMap(([region, count]) =>
    Array.from({ length: count }, (_, i) => ({ name: `${region}${i + 1}`, region })),
  );
}

export function runningAt(c: SimCluster, node: string): RunningNode {
  return present(c.member(node).running, `${node} runs`);
}

const running = (c: SimCluster): string[] => c.names.filter((name) => c.member(name).running !== null);

/** The newest state that any running node has. */
export function newestState(c: SimCluster): ControlState {
  const states = running(c).flatMap((name) => runningAt(c, name).plane.state ?? []);
  return present(states.sort((a, b) => b.version - a.version)[0], "some node has a state");
}

export function heldAt(c: SimCluster, node: string, shard: Shard): HeldShard | undefined {
  return c.member(node).running?.placement.shards.find(shard.number);
}

export function holdersNow(c: SimCluster, shard: Shard): Holders {
  return present(holdersOf(newestState(c), shard), `${shard.name} is a shard`);
}

/** The names of the shards' folders on a node's disk. */
export function foldersAt(c: SimCluster, node: string): string[] {
  return c.member(node).node?.disk.storesIn("/data/shards") ?? [];
}

export function sendJson(
  c: SimCluster,
  node: string,
  method: string,
  path: string,
  body: unknown,
): Promise<ClientResponse> {
  return c.request(node, { method, path, headers: { "content-type": "application/json" }, body: JSON.stringify(body) });
}

/** Starts all nodes, and waits until each has the agreed state and the group has a leader. */
export async function founded(c: SimCluster): Promise<void> {
  await c.startAll();
  await c.converged();
  const isReady = (name: string): boolean => runningAt(c, name).plane.readiness().ready;
  await c.until(() => c.names.every((name) => isReady(name) && runningAt(c, name).plane.state), 120_000, "a cluster");
}

/** Makes or changes a home as an operator does, and waits until its shards are settled. */
export async function setHome(c: SimCluster, home: string, settings: unknown): Promise<void> {
  const response = await sendJson(c, present(running(c)[0], "a node runs"), "PUT", `/cluster/homes/${home}`, settings);
  const text = await response.text();
  if (response.status !== 200) throw new Error(`PUT /cluster/homes/${home}: ${response.status} ${text}`);
  await settled(c);
}

/** Makes a home as nodes did below feature level 4: the secret hash chooses its shards. */
export async function setSecretHome(c: SimCluster, home: string, settings: HomeSettings): Promise<void> {
  const holders = initialPlacement(newestState(c), settings);
  const wish = { kind: "set-home", home, settings, holders, by: "tester", reason: null, ifVersion: null } as const;
  await proposeAt(c, present(running(c)[0], "a node runs"), wish, 20_000);
  await settled(c);
}

/** The wish may be refused, or agreed long after its time. */
export async function proposeAt(
  cluster: SimCluster,
  name: string,
  wish: CommandRequest,
  withinMs: number,
): Promise<void> {
  const proposed = cluster.member(name).running?.plane.propose(wish, withinMs);
  const ended = proposed?.catch((error: unknown) => {
    if (!(error instanceof InputError || error instanceof OutcomeUnknown)) throw error;
  });
  // The promises of a process that is killed never resolve.
  await Promise.race([ended, cluster.kernel.sleep(withinMs)]);
}

/** Begins changes of holders, as the steward does. The steward is paused first, or it would undo them. */
export async function takeSteps(c: SimCluster, ...steps: Step[]): Promise<void> {
  const { plane } = runningAt(c, present(running(c)[0], "a node runs"));
  const said = { by: "tester", reason: null, ifVersion: null };
  await plane.propose({ kind: "rebalance", order: { what: "pause" }, ...said }, 20_000);
  const result = await plane.propose({ kind: "change-holders", steps, ...said }, 20_000);
  if (!result.ok) throw new Error(result.message);
}

/** Null when no holder comes or goes, each node has exactly the folders that the table names, and the holders of each shard are ready and
 *  have equal vectors and digests; else what is missing. Nodes that don't run are left out. */
export function whyNotSettled(c: SimCluster): string | null {
  const state = newestState(c);
  for (const name of running(c)) {
    if (runningAt(c, name).plane.state?.sharding?.version !== state.sharding?.version)
      return `${name} has an old table`;
    const wanted = allShards(state).filter((shard) => nodesOf(holdersNow(c, shard)).includes(name));
    const names = wanted.map((shard) => shard.name).sort();
    if (String(foldersAt(c, name)) !== String(names))
      return `${name} has the folders ${foldersAt(c, name)}, not ${names}`;
  }
  for (const shard of allShards(state)) {
    const why = whyShardNotSettled(c, shard, present(holdersOf(state, shard), "it is from this state"));
    if (why !== null) return `${shard.name}: ${why}`;
  }
  return null;
}

function whyShardNotSettled(c: SimCluster, shard: Shard, { holds, change, unopened = [] }: Holders): string | null {
  if (change)
    return `${change.node} is ${change.kind}: ${c.member(change.node).running?.placement.shards.waits.get(shard.name)}`;
  const up = holds.filter((node) => c.member(node).running !== null);
  const late = up.find((node) => unopened.includes(node) || !heldAt(c, node, shard)?.isReady);
  if (late) return `${late} is not ready: ${runningAt(c, late).placement.shards.waits.get(shard.name)}`;
  const [first, ...others] = up.map(
    (node) => present(heldAt(c, node, shard), "it is ready").replica.status().partitions,
  );
  const isEqual = others.every((partitions) =>
    partitions.every(({ vector, digest }, i) => first?.[i]?.digest === digest && first[i].vector.equals(vector)),
  );
  return isEqual ? null : `vectors or digests differ among ${up.join(", ")}`;
}

export async function settled(c: SimCluster, withinMs = 120_000): Promise<void> {
  const untilMs = c.kernel.nowMs + withinMs;
  for (let why = whyNotSettled(c); why !== null; why = whyNotSettled(c)) {
    if (c.kernel.nowMs >= untilMs) throw new Error(`homes are not settled within ${withinMs} ms: ${why}`);
    await c.kernel.sleep(200);
  }
}
