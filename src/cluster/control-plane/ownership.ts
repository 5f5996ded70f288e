import { type ControlState, ownersOf } from "../../core/metadata/state.ts";
import { present } from "../../kernel/assert.ts";
import { type NodeId, parseNodeId, parseRegion } from "../../kernel/ids.ts";
import type { Owner } from "../../replica/types/replica-set.ts";
import type { ClusterConfig } from "../../runtime/config/types.ts";
import { type Address, parseAddress } from "../../runtime/env/env.ts";
import type { StoreLoss } from "./api.ts";
import { whyClosed } from "./base-level.ts";
import type { PlaneOptions } from "./options.ts";
import { RefillSources } from "./refill-sources.ts";
import { keptIn } from "./state-cache.ts";

// Keeps the replica set in step with the committed membership.

/** Name of the local state entry that records that this node's replica was lost. */
const LOST_NOTE = "copy.lost";

/** What clients and operators are told if all owners have lost their stores. */
const LOST_EVERYWHERE =
  "no node has the data of the buckets without a home: stop a node and put its data.db back, restore a backup, or " +
  "accept the loss with `starling repair --accept`";

type Options = Pick<PlaneOptions, "config" | "env" | "owners" | "replica" | "localState" | "peerListener">;

/** Applies the committed owners of the data (I11). A node that owns nothing serves no requests for data. Nor does a node that has lost
 *  its store: the cluster still counts it as an owner, and data that it hasn't copied yet would look deleted. If all owners have lost
 *  their stores, they wait for an operator. */
export class Ownership {
  readonly #options: Options;
  readonly #contradiction: () => string | null;
  readonly #sources: RefillSources;
  #state: ControlState | null = null;
  #isLost: boolean;
  #wasLostEverywhere = false;

  /** @param contradiction why the node's settings don't match the committed state; null if they do */
  constructor(options: Options, contradiction: () => string | null) {
    this.#options = options;
    this.#contradiction = contradiction;
    this.#sources = new RefillSources(options, () => this.#state !== null && !this.#isLost);
    this.#isLost = options.localState.remembered.get(LOST_NOTE) === "yes";
  }

  /** Detects a new store in a directory that has been used: a store that has run has a saved state. To be awaited
   *  before a state is saved. */
  async open(): Promise<void> {
    const { config, localState } = this.#options;
    const { ifStoreIsNew } = config.node;
    if (ifStoreIsNew !== undefined && keptIn(localState.remembered) === null)
      await this.#setLost(ifStoreIsNew === "lost");
  }

  /** True until this node has refilled its lost store, or an operator has accepted the loss. */
  get isLost(): boolean {
    return this.#isLost;
  }

  get why(): string | null {
    if (this.#isLostEverywhere) return LOST_EVERYWHERE;
    return this.#isLost ? "copying the data again, since its data directory was emptied" : null;
  }

  /** By then this node has whatever the other owners have left. */
  get #isLostEverywhere(): boolean {
    const { owners, replica } = this.#options;
    if (!this.#isLost || this.#state === null) return false;
    return owners.others.length === 0 || (this.#sources.areAllIncomplete && replica.isCaughtUp());
  }

  follow(state: ControlState | null): void {
    const { owners, config } = this.#options;
    this.#state = state;
    if (state !== null) {
      // A state from before this follower joined may list its id as an owner.
      const ids = ownersOf(state).filter((id) => !owners.isFollower || id !== owners.self);
      const next = ownersAmong(state, ids, config.cluster);
      if (!isSame(next, owners.all)) owners.set(next);
    }
    const loss = this.#wasLostEverywhere ? LOST_EVERYWHERE : LOST;
    owners.whyClosed = whyClosed(state);
    owners.notServing =
      this.#contradiction() ??
      owners.whyClosed ??
      whyNotServing(state, config.node.id, config.cluster) ??
      (this.#isLost ? loss : null);
  }

  /** Called with the first state that this data directory receives. If that state records a Raft log for this node, the node had a log and
   *  data before, and has lost them. Having caught up by now proves nothing: the other owners may have lost their stores too. */
  onFirstState({ members }: ControlState): void {
    const hadLog = (members.get(this.#options.config.node.id)?.instance ?? null) !== null;
    if (hadLog && !this.#options.owners.isFollower) void this.#setLost(true);
  }

  /** Whether some other owner has a complete replica. Only catching up with such an owner makes a joining or emptied node complete
   *  (I17). */
  get hasCompleteSource(): boolean {
    return this.#sources.isAnyComplete;
  }

  /** Looks for a complete source while this node needs one, and checks whether a lost replica is complete again. Called each second. */
  tick(): void {
    const isJoining = this.#state?.members.get(this.#options.config.node.id)?.state === "joining";
    if (this.#state === null || !(this.#isLost || isJoining)) return;
    this.#sources.probe(() => this.#checkLoss());
    this.#checkLoss();
  }

  #checkLoss(): void {
    const { replica, env } = this.#options;
    if (!this.#isLost) return;
    if (this.hasCompleteSource && replica.isCaughtUp()) void this.#setLost(false);
    const isLostEverywhere = this.#isLostEverywhere;
    if (isLostEverywhere && !this.#wasLostEverywhere) env.log.error("store.lost", { detail: LOST_EVERYWHERE });
    this.#wasLostEverywhere = isLostEverywhere;
    this.follow(this.#state);
  }

  async acceptLoss(isDryRun: boolean): Promise<StoreLoss> {
    if (!this.#isLost) return { isLost: false, problems: [] };
    if (!this.#isLostEverywhere)
      return {
        isLost: false,
        problems: [
          "another node may have the data of the buckets without a home: wait for the copy, and start or remove nodes that are down",
        ],
      };
    if (isDryRun) return { isLost: true, problems: [] };
    if (!(await this.#options.localState.remember(LOST_NOTE, "no")))
      return { isLost: false, problems: ["the loss of the store can't be accepted, because the disk is full"] };
    this.#isLost = false;
    this.#options.env.log.warn("store.loss-accepted", {});
    this.follow(this.#state);
    return { isLost: true, problems: [] };
  }

  async #setLost(isLost: boolean): Promise<void> {
    this.#isLost = isLost;
    // If the disk is too full for this note, the next start assumes that the local data is complete.
    await this.#options.localState.remember(LOST_NOTE, isLost ? "yes" : "no").catch(() => false);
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

/** Why this node must not serve requests for data; null if it may. A draining node still has all data. Without a state, a node
 *  doesn't know where buckets live, and a replaced disk looks like a first start. So only a node that
 *  bootstraps its cluster alone serves before it has a state. */
function whyNotServing(state: ControlState | null, self: NodeId, cluster: ClusterConfig): string | null {
  const { start, name, owners } = cluster;
  if (state === null) {
    const isAlone = start.kind === "alone" || (start.kind === "owners" && owners.length === 1);
    return isAlone ? null : "this node is waiting for contact with its cluster";
  }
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
