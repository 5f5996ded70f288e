// What goes wrong in the world: links, processes, disks; and what operators do: configurations, force removal, closing.

import { SEQ_LIMIT } from "../../crdt/index.ts";
import { present } from "../../src/kernel/assert.ts";
import type { ActorId } from "../../src/kernel/ids.ts";
import { nodeOfActor } from "../../src/kernel/ids.ts";
import type { Env, EnvNode } from "./partition-env.ts";
import { leafOfKey, PartitionHost, poolVerdict } from "./partition-host.ts";
import type { StepOf } from "./partition-steps.ts";

// ---- processes and disks

function notReady(node: EnvNode): void {
  node.ready = false;
  node.levelledWith = new Set();
}

function restart(env: Env, node: EnvNode): void {
  node.actor = env.newActor(node.name);
  node.disk = node.disk.clone(); // without what was in memory only
  node.reads = [];
  env.story.push(`${node.name} restarts as ${node.actor}`);
}

/** A schedule never spoils the last sound copy of a leaf: no rule could heal that. */
function soundElsewhere(env: Env, node: EnvNode, leaf?: number): boolean {
  const others = env.nodes.filter((n) => n !== node && !n.gone);
  if (leaf === undefined) return !others.some((n) => n.disk.damaged.size > 0);
  const holdsAll = (n: EnvNode): boolean =>
    n.disk.soundLeaf(leaf) && n.disk.state.vector.reaches(node.disk.state.vector);
  const isKept = others.some((n) => env.config.new.includes(n.id) && holdsAll(n));
  return isKept && !others.some((n) => n.disk.damaged.has(leaf));
}

function destroyRow(env: Env, node: EnvNode, key: string): boolean {
  if (!node.disk.rows.has(key) || !soundElsewhere(env, node, leafOfKey(key))) return false;
  env.oracle.whileDestroying(env.nodes, node, env.owners, () => node.disk.loseRow(key));
  return true;
}

const restore: StepOf = (env, node, b, c) => {
  const saved = node.backups[b % Math.max(1, node.backups.length)];
  if (!saved || !soundElsewhere(env, node)) return;
  env.oracle.whileDestroying(env.nodes, node, env.owners, () => {
    node.disk = saved.disk.clone();
    node.config = saved.config;
    if (c % 3 === 0) node.disk.forgetLog();
    restart(env, node);
    notReady(node);
  });
  env.story.push(`  from a backup${c % 3 === 0 ? " without its log" : ""}`);
};

// ---- configurations

/** One configuration after the other: who was no owner in between isn't ready, and its old acknowledgements are void. */
export function learnUpTo(env: Env, node: EnvNode, version: number): void {
  while (node.config < version) {
    const before = env.ownersSeenBy(node);
    node.config += 1;
    if (env.isOwner(node) && !before.includes(node.id)) notReady(node);
    for (const id of before) if (!env.ownersSeenBy(node).includes(id)) node.disk.acks.delete(id);
  }
}

function learn(env: Env, node: EnvNode): void {
  learnUpTo(env, node, env.configs.length - 1);
  if (!env.isOwner(node) && node.disk.state.vector.size === 0) return;
  for (const [actor, verdict] of env.closed) node.disk.close(actor, verdict);
}

function commitConfig(env: Env, old: readonly number[], next: readonly number[]): void {
  env.configs.push({ old, new: next });
  env.story.push(`configuration ${env.configs.length - 1}: ${old.join("")} → ${next.join("")}`);
}

const isJoint = (env: Env): boolean => env.config.old.join() !== env.config.new.join();

const change: StepOf = (env, node, b, c, to) => {
  if (isJoint(env) || to.gone) return;
  const now = env.config.new;
  if (now.includes(node.id) && !now.includes(to.id))
    commitConfig(
      env,
      now,
      now.map((id) => (id === node.id ? to.id : id)),
    );
  else if (!now.includes(node.id)) commitConfig(env, now, [...now, node.id]);
  else if (now.length > 2)
    commitConfig(
      env,
      now,
      now.filter((id) => id !== node.id),
    );
  if (c % 2) for (const n of env.nodes) if (!n.gone) learn(env, n);
  if (c % 4 !== 1) return; // else a move in a hurry: whoever is new asks one owner, and that should be it
  const source = env.node(present(now[b % now.length], "an owner"));
  for (const id of env.config.new) if (!now.includes(id)) env.exchange(env.node(id), source);
  finish(env);
};

/** A joint configuration ends when the new ones are ready and every old one runs under it. */
function finish(env: Env): void {
  if (!isJoint(env)) return;
  const { old, new: next } = env.config;
  const last = env.configs.length - 1;
  const added = next.filter((id) => !old.includes(id)).map((id) => env.node(id));
  const caughtUp = added.every((n) => n.ready && n.config === last);
  if (caughtUp && old.every((id) => env.node(id).gone || env.node(id).config === last)) commitConfig(env, next, next);
}

/** A guest or a removed owner forgets. */
function drop(env: Env, node: EnvNode, handsOffFirst: boolean): void {
  if (env.isOwner(node)) return;
  const owners = env.ownersSeenBy(node);
  if (handsOffFirst) for (const id of owners) env.exchange(node, env.node(id));
  if (env.isOwner(node) || node.disk.state.vector.size === 0 || !node.disk.mayDrop(env.ownersSeenBy(node))) return;
  for (const entry of node.disk.log) env.oracle.forgotten(env.nodes, entry, node, env.ownersSeenBy(node).length);
  env.oracle.remember(node);
  node.disk = new PartitionHost();
  node.actor = env.newActor(node.name);
  env.story.push(`${node.name} drops the partition and is ${node.actor} now`);
}

// ---- closing

/** The node's earlier runs are over; all of them, if the node is. */
function close(env: Env, node: EnvNode): void {
  const known = new Set(env.oracle.writes.map((entry) => entry.actor));
  for (const actor of known)
    if (nodeOfActor(actor) === node.name && (node.gone || actor !== node.actor)) closeActor(env, actor);
}

/** Every member, guests too, says what it holds of it. */
function closeActor(env: Env, actor: ActorId): void {
  const members = env.nodes.filter((n) => !n.gone);
  if (members.some((n) => n.disk.state.vector.seq(actor) === SEQ_LIMIT) && env.closed.has(actor)) return;
  const verdict = poolVerdict(members.map((n) => n.disk.holdings(actor)));
  env.closed.set(actor, verdict);
  for (const n of members) if (env.isOwner(n) || n.disk.state.vector.size > 0) n.disk.close(actor, verdict);
  env.story.push(`actor ${actor} is closed at ${verdict.upTo}, then ${verdict.later.length} entries`);
}

/** Force removal of a node that won't come back. */
const remove: StepOf = (env, node) => {
  const left = env.config.new.filter((id) => id !== node.id);
  if (env.nodes.some((n) => n.gone) || left.length < 2 || !soundElsewhere(env, node)) return;
  const destroy = (): void => {
    node.gone = true;
  };
  env.oracle.whileDestroying(env.nodes, node, env.owners, destroy, (actor) => nodeOfActor(actor) === node.name);
  env.story.push(`${node.name} is dead for ever and removed by force`);
  commitConfig(
    env,
    env.config.old.filter((id) => id !== node.id),
    left,
  );
  close(env, node);
};

export const faults: Readonly<Record<string, StepOf>> = {
  lose: (env, _n, _b, c) => {
    env.inFlight.splice(c % Math.max(1, env.inFlight.length), 1);
  },
  duplicate: (env, _n, _b, c) => {
    const message = env.inFlight[c % Math.max(1, env.inFlight.length)];
    if (message) env.inFlight.push(message);
  },
  cut: (env, node, _b, _c, to) => {
    env.cutLinks.add(`${node.id}${to.id}`);
  },
  healLinks: (env) => env.cutLinks.clear(),
  restart,
  /** A backup is a copy: made beside sound rows only. */
  backup: (env, node) => {
    if (!node.disk.isSound()) return;
    node.backups = [...node.backups.slice(-1), { disk: node.disk.clone(), config: node.config }];
    env.story.push(`a backup of ${node.name} is made`);
  },
  restore,
  cutLog: (env, node, b) => {
    if (!env.isOwner(node)) return;
    node.disk.scrub();
    const before = node.disk.log;
    node.disk.cutLog(node.id, env.ownersSeenBy(node), 1 + (b % 8));
    const left = new Set(node.disk.log);
    for (const entry of before) if (!left.has(entry)) env.oracle.forgotten(env.nodes, entry, node, 1);
    // Else nobody could help those behind its floor: neither this node, nor they it.
    if (left.size < before.length && !node.disk.isSound()) env.oracle.violation("log cut beside damage", node.name);
    env.story.push(`${node.name} cuts ${before.length - left.size} entries of its log`);
  },
  damage: (env, node, b) => {
    if (!destroyRow(env, node, env.key(b))) return;
    node.disk.quarantine(leafOfKey(env.key(b)));
    env.story.push(`the row ${env.key(b)} of ${node.name} has a bad checksum`);
  },
  loseRow: (env, node, b) => {
    if (destroyRow(env, node, env.key(b))) env.story.push(`the row ${env.key(b)} of ${node.name} vanishes`);
  },
  scrub: (_, node) => node.disk.scrub(),
  learn,
  change,
  finish,
  drop: (env, node, _, c) => drop(env, node, c % 2 === 1),
  remove,
  close,
};

/** Faults stop, links heal; the cluster must become quiet. */
export function settle(env: Env): void {
  env.story.push("--- faults stop");
  env.cutLinks.clear();
  const living = (): EnvNode[] => env.nodes.filter((n) => !n.gone);
  let before = "";
  let quiet = 0;
  for (let round = 0; round < 30 && quiet < 2; round++) {
    for (const n of living()) learn(env, n);
    for (const n of living()) {
      n.disk.adoptSome(n.disk.adopting?.left ?? []);
      n.disk.scrub();
    }
    for (const aboutRows of [false, true])
      for (const a of living()) for (const b of living()) if (a !== b) env.exchange(a, b, aboutRows);
    finish(env);
    for (const n of env.nodes) {
      if (!n.gone) drop(env, n, false);
      if (quiet > 0) close(env, n); // of those that are gone, too: a disk may have gone back behind the verdict
    }
    const now = signature(env);
    quiet = now === before ? quiet + 1 : 0;
    before = now;
  }
  if (quiet < 2) env.oracle.violation("never quiet", "after 30 rounds");
}

function signature(env: Env): string {
  const nodes = env.nodes.map(({ disk, config }) => {
    const rows = [...disk.rows].map(([key, row]) =>
      [key, [...row.cells.keys()].sort(), [...row.stubs.keys()].sort()].join("/"),
    );
    return [config, disk.state.vector.entries().join(";"), ...rows.sort(), ...disk.damaged.keys()].join(" ");
  });
  return `${env.configs.length}|${nodes.join("|")}`;
}
