import { InputError } from "../../core/kernel/assert.ts";
import type { Sha256 } from "../../core/kernel/hashing.ts";
import { type ControlState, nodeIn } from "../../core/metadata/state.ts";
import type { Config } from "../../runtime/config/types.ts";
import { RaftRefusal } from "../raft-driver/refusal.ts";
import { saltProof } from "./init-cluster.ts";

// Detects drift between a node's settings and the cluster's metadata. Some facts are both in a node's settings and in the agreed state. A
// node announces a new zone, new addresses and a new feature level (raft-membership.ts), and its Raft log guards its own id and the
// cluster's. The region and the salt can't change: data is placed by them.

type Settings = Pick<Config, "node" | "cluster">;

/** Why a node with these settings must not run in the cluster of this state, and what to do; null if it may. */
export function configDriftOf(state: ControlState, { node, cluster }: Settings, sha256: Sha256): string | null {
  if (state.cluster.id !== cluster.id) return null;
  if (state.cluster.saltProof !== saltProof(cluster, sha256))
    return (
      `cluster.salt isn't the salt of ${state.cluster.name}, so no record would be found by its key: ` +
      "set the salt that the cluster was founded with"
    );
  const agreed = nodeIn(state, node.id)?.region ?? node.region;
  if (agreed === node.region) return null;
  return (
    `node.region is ${node.region}, but ${state.cluster.name} has ${node.id} in region ${agreed}, and places data by that: ` +
    `set node.region = "${agreed}". To have it in ${node.region} instead, ${wayToMove(state, node)}`
  );
}

/** True if no other member has to agree on this node's region, and no home depends on it. */
export function isFreeToMove({ members, homes }: ControlState): boolean {
  return members.size === 1 && homes.size === 0;
}

function wayToMove(state: ControlState, { id, region }: Config["node"]): string {
  if (state.followers.has(id))
    return `give it an empty data directory and run \`starling join ADDRESS --follower --replace ${id}\``;
  if (isFreeToMove(state))
    return `keep node.region = "${region}" and run \`starling recover --voters ${id} --cluster ${state.cluster.name}\` once`;
  return (
    `let other nodes take its data first, then give it an empty data directory and run \`starling join ADDRESS --replace ${id}\`. ` +
    'The steps are under "Move a node to another region" in docs/operate/cluster.md'
  );
}

export interface ConfigDriftOptions {
  readonly config: Settings;
  readonly sha256: Sha256;
  /** The newest state here, whether it fits the settings or not. */
  readonly state: () => ControlState | null;
  /** Makes that state as new as any that was acknowledged. Rejects with RaftRefusal. */
  readonly refresh: (timeoutMs: number) => Promise<void>;
  readonly onFailure: (reason: string) => void;
}

const REFRESH_TIMEOUT_MS = 3_000;

/** Keeps a node from acting on a state that contradicts its settings. Such a state is neither shown nor saved. It may only be old: a node
 *  that took the place of a member of the same id may hear of its predecessor first. So the node ends only when the leader confirms it. */
export class ConfigDrift {
  readonly #o: ConfigDriftOptions;
  #judged: { readonly state: ControlState | null; readonly why: string | null } = { state: null, why: null };

  constructor(options: ConfigDriftOptions) {
    this.#o = options;
  }

  /** Null if the newest state fits the settings, or if there is none. */
  get why(): string | null {
    const state = this.#o.state();
    if (state !== this.#judged.state)
      this.#judged = { state, why: state && configDriftOf(state, this.#o.config, this.#o.sha256) };
    return this.#judged.why;
  }

  /** Throws InputError. For the state that the last run has saved: it fitted the settings of that run. */
  mustFit(): void {
    if (this.why !== null) throw new InputError("settings-differ", this.why);
  }

  /** Ends the node if the present state of the cluster contradicts its settings. */
  async confirm(): Promise<void> {
    try {
      await this.#o.refresh(REFRESH_TIMEOUT_MS);
    } catch (error) {
      if (error instanceof RaftRefusal) return; // nobody leads now: the next look asks again
      throw error;
    }
    if (this.why !== null) this.#o.onFailure(this.why);
  }
}
