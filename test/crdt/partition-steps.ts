// The steps of a schedule. A step is a kind and three numbers; equal steps give equal runs, so a schedule shrinks by
// leaving steps out.

import { present } from "../../src/kernel/assert.ts";
import type { Env, EnvNode } from "./partition-env.ts";
import { faults } from "./partition-faults.ts";
import { leafOfKey } from "./partition-host.ts";

/** What a step does: at `node`, with two numbers to draw by, and another node. */
export type StepOf = (env: Env, node: EnvNode, b: number, c: number, other: EnvNode) => void;
export type Step = readonly [kind: string, a: number, b: number, c: number];

export function runStep(env: Env, [kind, a, b, c]: Step): void {
  const node = env.node(a % env.nodes.length);
  if (!node.gone) present(steps[kind], `a step ${kind}`)(env, node, b, c, env.other(node, b));
}

const steps: Readonly<Record<string, StepOf>> = {
  ...faults,
  write: (env, node, b, c) => {
    if (env.isOwner(node)) env.commit(node, env.key(b), env.drawOps(c), "blind", "writes");
  },
  guestWrite: (env, node, b, c) => {
    if (!env.isOwner(node)) env.commit(node, env.key(b), env.drawOps(c), "blind", "as a guest writes");
  },
  /** A client writes at any owner what it saw elsewhere. */
  context: (env, node, b, c) => {
    const seen = env.client(c).seen.get(env.key(b)) ?? [];
    if (env.isOwner(node) && seen.length > 0) env.commit(node, env.key(b), env.drawOps(c), seen, "with context writes");
  },
  /** Asks owner after owner until a quorum has it. */
  quorumWrite: (env, node, b, c) => {
    const entry = env.isOwner(node) ? env.commit(node, env.key(b), env.drawOps(c), "blind", "at quorum writes") : null;
    const owners = env.ownersSeenBy(node);
    for (let i = 0; entry && i < owners.length && !env.oracle.quorum.has(entry); i++) {
      const peer = env.node(present(owners[(i + c) % owners.length], "an owner"));
      if (peer === node || !env.linked(node, peer)) continue;
      env.exchange(peer, node);
      env.exchange(node, peer);
    }
  },
  /** A read at one owner, in a session: it answers when it knows what the client has seen. */
  read: (env, node, b, c) => {
    const [key, client] = [env.key(b), env.client(c)];
    const { vector } = node.disk.at(leafOfKey(key));
    if (!env.isOwner(node) || node.disk.damaged.has(leafOfKey(key)) || !vector.reaches(client.token)) return;
    env.answer(client, key, node.disk.row(key).cells, vector);
  },
  quorumRead: (env, node, b, c) => env.quorumRead(node, b, c),
  push: (env, node, _, c, to) => {
    const entries = node.disk.log.filter((e) => e.actor === node.actor).slice(-1 - (c % 3));
    if (entries.length > 0 && env.linked(node, to)) env.send(node, to, { type: "entries", entries });
  },
  ask: (env, node, _b, _c, to) => env.ask(node, to),
  digest: (env, node, _b, _c, to) => env.digest(node, to),
  exchange: (env, node, _, c, to) => env.exchange(node, to, c % 3 === 0),
  /** A copy is made now; it may arrive after anything. */
  fetchCopy: (env, node, _b, _c, to) => {
    if (env.linked(node, to)) env.sendCopy(to, node, node.disk.known(node.actor));
  },
  /** The next of a copy's leaves. */
  adopt: (_, node) => node.disk.adoptSome(node.disk.adopting?.left.slice(0, 1) ?? []),
  deliver: (env, _n, _b, c) => {
    const i = c % Math.max(1, env.inFlight.length);
    const message = env.inFlight[i];
    const from = message && env.node(message.from);
    if (!message || !from || !(from.gone || env.linked(from, env.node(message.to)))) return;
    env.inFlight.splice(i, 1);
    env.receive(message);
  },
};
