import { type ControlState, nodeIn } from "../../core/metadata/state.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { Config } from "../../runtime/config/types.ts";
import { RaftRefusal } from "../raft-driver/refusal.ts";
import { saltProof } from "./init-cluster.ts";

// Detects drift between a node's settings and the cluster's metadata. Some values are both in the settings and in the committed state. A
// node announces a new zone, new addresses and a new feature level (raft-membership.ts), and its Raft log guards its own id and the
// cluster's. The region and the salt can't change, because they determine where data is placed.

type Settings = Pick<Config, "node" | "cluster">;

/** Why a node with these settings must not run in the cluster of this state, and what to do; null if it may. */
export function configDriftOf(state: ControlState, { node, cluster }: Settings, sha256: Sha256): string | null {
  if (state.cluster.id !== cluster.id) return null;
  if (state.cluster.saltProof !== saltProof(cluster, sha256))
    return (
      `cluster.salt isn't the salt of ${state.cluster.name}, so no record would be found by its key: ` +
      "set the salt that the cluster was created with"
    );
  const committedRegion = nodeIn(state, node.id)?.region ?? node.region;
  if (committedRegion === node.region) return null;
  return (
    `node.region is ${node.region}, but ${state.cluster.name} has ${node.id} in region ${committedRegion}, and places data by that: ` +
    `set node.region = "${committedRegion}". To have it in ${node.region} instead, ${adviceToMove(state, node)}`
  );
}

/** True if this node may change its region: there is no other member that must agree, and no home that depends on it. */
export function isFreeToMove({ members, homes }: ControlState): boolean {
  return members.size === 1 && homes.size === 0;
}

function adviceToMove(state: ControlState, { id, region }: Config["node"]): string {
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
  /** This node's newest state, whether it matches the settings or not. */
  readonly state: () => ControlState | null;
  /** Makes that state as new as any that was acknowledged. Rejects with RaftRefusal. */
  readonly refresh: (timeoutMs: number) => Promise<void>;
  readonly onFailure: (reason: string) => void;
}

const REFRESH_TIMEOUT_MS = 3_000;

/** Keeps a node from acting on a state that contradicts its settings. Such a state is neither exposed nor saved. It may just be stale: a
 *  node that replaced a member with the same id may receive its predecessor's entry first. So the node stops only once the leader confirms
 *  the contradiction. */
export class ConfigDrift {
  readonly #options: ConfigDriftOptions;
  #lastCheck: { readonly state: ControlState | null; readonly why: string | null } = { state: null, why: null };

  constructor(options: ConfigDriftOptions) {
    this.#options = options;
  }

  /** Null if the newest state fits the settings, or if there is none. */
  get why(): string | null {
    const state = this.#options.state();
    if (state !== this.#lastCheck.state)
      this.#lastCheck = { state, why: state && configDriftOf(state, this.#options.config, this.#options.sha256) };
    return this.#lastCheck.why;
  }

  /** Throws InputError on drift. Use it for the state that the last run saved, which matched the settings of that run. */
  mustFit(): void {
    if (this.why !== null) throw new InputError("settings-differ", this.why);
  }

  /** Stops the node if the cluster's current state contradicts its settings. */
  async confirm(): Promise<void> {
    try {
      await this.#options.refresh(REFRESH_TIMEOUT_MS);
    } catch (error) {
      if (error instanceof RaftRefusal) return; // there is no leader now: the next tick retries
      throw error;
    }
    if (this.why !== null) this.#options.onFailure(this.why);
  }
}
