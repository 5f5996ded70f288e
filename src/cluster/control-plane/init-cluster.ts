import { encodeCommand } from "../../core/metadata/codec.ts";
import { COMMAND_LEVEL, type CommandOf } from "../../core/metadata/commands.ts";
import { ControlMachine } from "../../core/metadata/state-machine.ts";
import { present } from "../../kernel/assert.ts";
import { toHex, utf8, Writer } from "../../kernel/bytes.ts";
import { LEVEL_KNOWN } from "../../kernel/features.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { ClusterConfig, Config } from "../../runtime/config/types.ts";
import { formatAddress } from "../../runtime/env/env.ts";
import type { PlaneApi } from "./api.ts";
import type { PeerTags } from "./gossip-tags.ts";

// Initializes a new cluster: which node bootstraps it, and the first command of its Raft log.

/** One of the initial members of a cluster. */
export interface Founder {
  readonly id: string;
  readonly region: string;
  readonly zone: string;
  /** Address at which to dial the node until gossip has a newer one. */
  readonly peer: string | null;
}

/** What a node that has neither log nor state may do to get a cluster. */
export type FoundingPlan =
  /** Bootstrap a cluster once at least `needed` of `others` have confirmed that they know of none. */
  | {
      readonly kind: "found";
      readonly founders: readonly Founder[];
      readonly others: readonly string[];
      readonly needed: number;
    }
  | { readonly kind: "wait"; readonly why: string };

/** Only one node bootstraps: the one with the smallest id, and only if the others know of no cluster. Otherwise a node with an
 *  emptied data directory would create a second cluster beside the first. */
export function foundingPlan({ cluster, node }: Config, neighbours: readonly PeerTags[]): FoundingPlan {
  const self: Founder = { id: node.id, region: node.region, zone: node.zone, peer: null };
  const { start } = cluster;
  const peerWithState = neighbours.find(({ state }) => state !== null);
  // Gossip decides nothing (I11), but it may make a node wait.
  if (peerWithState)
    return { kind: "wait", why: `${peerWithState.id} knows of a cluster: waiting to receive its state` };
  if (start.kind === "joined") return { kind: "wait", why: whyNoContact(cluster) };
  if (start.kind === "expect") return planOfExpected(self, start.count, neighbours);
  if (start.kind === "alone") return { kind: "found", founders: [self], others: [], needed: 0 };
  const owners = cluster.owners.map(
    ({ id, region, peer }): Founder =>
      id === self.id ? self : { id, region, zone: "", peer: peer ? formatAddress(peer) : null },
  );
  const others = owners.map(({ id }) => id).filter((id) => id !== self.id);
  const first = [...others, self.id].sort()[0];
  if (first !== self.id) return { kind: "wait", why: waitingForFirst(first) };
  // If these owners run a cluster without this node, it has a quorum of them. So at least one of `needed` owners knows of it.
  const needed = others.length === 0 ? 0 : Math.floor(others.length / 2) + 1;
  return { kind: "found", founders: owners, others, needed };
}

function whyNoContact({ name, seeds }: ClusterConfig): string {
  const where = seeds.length > 0 ? `start a member at ${seeds.join(", ")}, or ` : "";
  return `waiting for contact with its cluster, ${name}: ${where}set cluster.seeds to the current gossip address of a member`;
}

function waitingForFirst(first: string | undefined): string {
  return `waiting for ${first} to bootstrap the cluster: start it if it isn't running`;
}

function planOfExpected(self: Founder, count: number, neighbours: readonly PeerTags[]): FoundingPlan {
  const running = neighbours.filter(({ isAlive, expects }) => isAlive && expects === count);
  if (running.length + 1 < count)
    return {
      kind: "wait",
      why: `waiting for ${count} nodes to bootstrap the cluster: ${running.length + 1} are there; start the others`,
    };
  const others = running.map(({ id }) => id);
  const first = [...others, self.id].sort()[0];
  if (first !== self.id) return { kind: "wait", why: waitingForFirst(first) };
  const founders = running.map(({ id, region, zone }): Founder => ({ id, region, zone, peer: null }));
  // All must agree, so that none of them can also allow another node to bootstrap.
  return { kind: "found", founders: [self, ...founders], others, needed: others.length };
}

/** Makes the command that a new group begins with; `self` is its only voter. Throws InputError if these founders can't bootstrap a
 *  cluster. */
export function foundingOf(
  { cluster, self }: { readonly cluster: Pick<ClusterConfig, "id" | "name" | "salt">; readonly self: string },
  founders: readonly Founder[],
  {
    instance,
    partitionBits,
    atMs,
    levelKnown = LEVEL_KNOWN,
  }: { readonly instance: string; readonly partitionBits: number; readonly atMs: number; readonly levelKnown?: number },
  sha256: Sha256,
): Uint8Array {
  const machine = new ControlMachine(sha256);
  const command: CommandOf<"init"> = {
    kind: "init",
    id: `founding-${instance}`,
    basis: 0,
    level: COMMAND_LEVEL,
    by: self,
    atMs,
    reason: null,
    ifVersion: null,
    cluster: { id: cluster.id, name: cluster.name, incarnation: 1, saltProof: saltProof(cluster, sha256) },
    partitionBits,
    founders: founders.map(({ id, region, zone, peer }) => ({
      id,
      region,
      zone,
      weight: 100,
      // Each member fills in its other details once it runs (`update-member`).
      addresses: { client: null, gossip: null, peer },
      protocol: { min: 1, max: levelKnown },
      instance: id === self ? instance : null,
    })),
  };
  const result = machine.apply({ index: 1, bytes: encodeCommand(command) });
  present(result.ok || null, `the founders can found a cluster: ${result.ok ? "" : result.message}`);
  return machine.snapshot();
}

/** Calls `call` once if the first state that this node gets, now or later, belongs to the cluster that `own` names. */
export function onceFoundedWith(
  plane: Pick<PlaneApi, "state" | "onChange">,
  own: Pick<ClusterConfig, "id" | "salt">,
  sha256: Sha256,
  call: () => void,
): void {
  const check = (): void => {
    if (plane.state === null) return;
    unsubscribe();
    const { cluster } = plane.state;
    if (cluster.id === own.id && cluster.saltProof === saltProof(own, sha256)) call();
  };
  const unsubscribe = plane.onChange(check);
  check();
}

/** Proves knowledge of the salt without revealing it. */
export function saltProof({ id, salt }: { readonly id: string; readonly salt: Uint8Array }, sha256: Sha256): string {
  return toHex(sha256(new Writer().raw(utf8("starling control")).raw(salt).text(id).finish()));
}
