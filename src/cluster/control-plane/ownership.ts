import { present } from "../../core/kernel/assert.ts";
import { type NodeId, parseNodeId, parseRegion } from "../../core/kernel/ids.ts";
import { type ControlState, ownersOf } from "../../core/metadata/state.ts";
import type { Owner } from "../../replica/types/replica-set.ts";
import type { ClusterConfig } from "../../runtime/config/types.ts";
import { type Address, parseAddress } from "../../runtime/env/env.ts";
import type { PlaneOptions } from "./options.ts";

// Keeps the replica set in step with the committed membership.

/** Name of the local state entry that records that this node's replica was lost. */
const LOST_NOTE = "copy.lost";

/** Applies the committed owners of the data (I11). A node that owns nothing serves no requests for data. Nor does a node whose data
 *  directory was emptied: the cluster still counts it as an owner, and data that it hasn't copied yet would look deleted. */
export class Ownership {
  readonly #options: Pick<PlaneOptions, "config" | "owners" | "replica" | "localState">;
  readonly #contradiction: () => string | null;
  #isLost: boolean;

  /** @param contradiction why the node's settings don't match the committed state; null if they do */
  constructor(
    options: Pick<PlaneOptions, "config" | "owners" | "replica" | "localState">,
    contradiction: () => string | null,
  ) {
    this.#options = options;
    this.#contradiction = contradiction;
    this.#isLost = options.localState.remembered.get(LOST_NOTE) === "yes";
  }

  get why(): string | null {
    return this.#isLost ? "copying the data again, since its data directory was emptied" : null;
  }

  follow(state: ControlState | null): void {
    const { owners, config } = this.#options;
    if (state !== null) {
      // A state from before this follower joined may list its id as an owner.
      const ids = ownersOf(state).filter((id) => !owners.isFollower || id !== owners.self);
      const next = ownersAmong(state, ids, config.cluster);
      if (!isSame(next, owners.all)) owners.set(next);
    }
    owners.notServing =
      this.#contradiction() ?? whyNotServing(state, config.node.id, config.cluster) ?? (this.#isLost ? LOST : null);
  }

  /** Called with the first state that this data directory receives. If that state records a Raft log for this node, the node had a log and
   *  data before, and has lost them. Copying may already have finished, though. */
  onFirstState({ members }: ControlState): void {
    const hadLog = (members.get(this.#options.config.node.id)?.instance ?? null) !== null;
    if (hadLog && !this.#options.owners.isFollower && !this.#options.replica.isCaughtUp()) this.#setLost(true);
  }

  /** Checks whether the replica is complete again. Called each second. */
  tick(state: ControlState | null): void {
    const { owners, replica } = this.#options;
    if (!this.#isLost || !(owners.others.length === 0 || replica.isCaughtUp())) return;
    this.#setLost(false);
    this.follow(state);
  }

  #setLost(isLost: boolean): void {
    this.#isLost = isLost;
    // If the disk is too full for this note, the next start assumes that the local data is complete.
    void this.#options.localState.remember(LOST_NOTE, isLost ? "yes" : "no").catch(() => false);
  }
}

const LOST = "this node's data directory was emptied, and it copies the data again: use another node";

/** These members, as the owners of a replica. */
export function ownersAmong(state: ControlState, ids: readonly string[], cluster: ClusterConfig): Owner[] {
  return ids.map((id) => {
    const { region } = present(state.members.get(id), "owners are members");
    const peer = peerAddressIn(state, id, cluster);
    return { id: parseNodeId(id), region: parseRegion(region), ...(peer && { peer }) };
  });
}

/** Address at which to dial a node until gossip has a newer one. */
export function peerAddressIn(
  state: ControlState | null,
  node: string,
  { owners }: Pick<ClusterConfig, "owners">,
): Address | null {
  const committed = state?.members.get(node)?.addresses.peer ?? null;
  const configured = owners.find(({ id }) => id === node)?.peer ?? null;
  return committed === null ? configured : parseAddress(committed);
}

export function isSame(a: readonly Owner[], b: readonly Owner[]): boolean {
  const text = (owners: readonly Owner[]): string => JSON.stringify([...owners].sort((x, y) => (x.id < y.id ? -1 : 1)));
  return text(a) === text(b);
}

/** Why this node must not serve requests for data; null if it may. A draining node still has all data. Without a state a node can't
 *  know where buckets live, so only a node that bootstraps its cluster alone, or a node of a dev cluster, serves before it has one. */
function whyNotServing(state: ControlState | null, self: NodeId, { start, name }: ClusterConfig): string | null {
  if (state === null)
    return start.kind === "alone" || (start.kind === "owners" && !start.mayBeLost)
      ? null
      : "this node is waiting for contact with its cluster";
  if (start.kind === "follower")
    return state.followers.get(self)?.version === start.version
      ? null
      : `this node is no follower of ${name}: use another node`;
  const me = state.members.get(self);
  if (me) return me.state === "joining" ? `this node is joining ${name} and owns nothing yet: use another node` : null;
  return state.removed.ids.has(self)
    ? `this node is no member of ${name} any more: use another node`
    : `this node is no member of ${name} yet: use another node`;
}
