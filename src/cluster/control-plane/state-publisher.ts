import { requiredFieldsOf } from "../../core/metadata/required-fields.ts";
import { type ControlState, ttlsOf } from "../../core/metadata/state.ts";
import type { ReplicaSet } from "../../replica/types/replica-set.ts";
import type { Ownership } from "./ownership.ts";
import type { StateCache } from "./state-cache.ts";

// Publishes committed metadata inside the node, whether it came from the Raft log or from a peer.

export interface StatePublisherOptions {
  readonly owners: ReplicaSet;
  readonly ownership: Ownership;
  readonly stateCache: StateCache;
  /** Encodes the newest state for the next start. */
  readonly encode: () => Uint8Array | null;
  /** Called when the members or the cluster's incarnation have changed. */
  readonly onMembers: (previous: ControlState | null, state: ControlState) => void;
}

/** Passes each new committed state on to the rest of the node, and has it saved for the next start. */
export class StatePublisher {
  readonly #options: StatePublisherOptions;
  readonly #listeners = new Set<() => void>();
  #published: ControlState | null = null;

  constructor(options: StatePublisherOptions) {
    this.#options = options;
  }

  follow(state: ControlState | null): void {
    const { owners, ownership, stateCache, encode, onMembers } = this.#options;
    if (state !== null && state === this.#published) return;
    const previous = this.#published;
    this.#published = state;
    if (state) owners.ttls = ttlsOf(state);
    if (state) owners.requiredFields = requiredFieldsOf(state);
    owners.past = state;
    if (state) owners.followers = state.followers;
    // Most versions change only settings, and they come in bursts. So the work that depends on members is skipped for them.
    const isAboutMembers = previous?.members !== state?.members || previous?.cluster !== state?.cluster;
    const isAboutServing = isAboutMembers || previous?.featureLevel !== state?.featureLevel;
    if (isAboutServing || state === null) ownership.follow(state);
    if (state === null) return;
    stateCache.changed(state, encode);
    // Save at once: the next start reads from the saved state whether it may serve, who owns the data, and where
    // buckets live.
    if (isAboutServing || previous?.sharding?.version !== state.sharding?.version) void stateCache.save();
    if (isAboutMembers) onMembers(previous, state);
    this.notify();
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  notify(): void {
    for (const listener of this.#listeners) listener();
  }
}
