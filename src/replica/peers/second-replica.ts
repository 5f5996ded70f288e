import type { Region } from "../../kernel/ids.ts";
import { nextTurn } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { PartitionSeen } from "../types/records.ts";
import type { Owner, ReplicaSet } from "../types/replica-set.ts";
import type { Waiters } from "../types/waiters.ts";

// Implements `w=auto`, which waits for a second disk in the region. The writes of one commit share one wait, and the
// push is flushed at once to only one peer. The other peers get their frames at the usual pace, which hedges against a
// slow peer.

/** How long a write waits for a second replica. */
export const AUTO_MS = 50;

export interface SecondReplicaOptions {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly owners: Pick<ReplicaSet, "self">;
  readonly region: Region;
  readonly peers: { readonly outgoing: readonly OutboundPeer[] };
  readonly waiters: Waiters;
  /** The owners that can be reached, and have all of `seen`. */
  readonly holders: (seen: readonly PartitionSeen[]) => readonly Owner[];
}

/** The writes that began to wait in one turn of the event loop. */
interface Group {
  readonly wrote: PartitionSeen[];
  readonly holders: Promise<readonly Owner[] | null>;
}

export class SecondReplica {
  readonly #options: SecondReplicaOptions;
  #open: Group | null = null;
  /** The peer that acknowledged the last group first. */
  #fastest: OutboundPeer | undefined;

  constructor(options: SecondReplicaOptions) {
    this.#options = options;
  }

  /** Does another node of this region accept entries now? Waiting for a node that doesn't would cost each write 50
   *  ms. */
  get isPossible(): boolean {
    return this.#open !== null || this.#options.peers.outgoing.some((peer) => this.#takesEntries(peer));
  }

  #takesEntries(peer: OutboundPeer): boolean {
    return (
      peer.region === this.#options.region && peer.isUp && !peer.deltaPush.stalled && peer.grayReasons().length === 0
    );
  }

  /** Resolves with owners that have these new writes of this node, as soon as a second one of the region is among them;
   *  with null if that takes too long. Returns null if there is no node to wait for. */
  reach(wrote: readonly PartitionSeen[]): Promise<readonly Owner[] | null> | null {
    this.#open ??= this.#begin();
    for (const seen of wrote) this.#open?.wrote.push(seen);
    return this.#open?.holders ?? null;
  }

  #begin(): Group | null {
    const peer = this.#choose();
    if (!peer) return null;
    peer.deltaPush.expedite();
    const wrote: PartitionSeen[] = [];
    return { wrote, holders: this.#wait(peer, wrote) };
  }

  /** Starts with the next node by name, so that each node of a region gets immediate pushes from one other node. */
  #choose(): OutboundPeer | undefined {
    const { peers, owners } = this.#options;
    const candidates = peers.outgoing
      .filter((peer) => this.#takesEntries(peer))
      .sort((a, b) => (a.node < b.node ? -1 : 1));
    return (
      candidates.find((peer) => peer === this.#fastest) ??
      candidates.find(({ node }) => node > owners.self) ??
      candidates[0]
    );
  }

  async #wait(hurried: OutboundPeer, wrote: readonly PartitionSeen[]): Promise<readonly Owner[] | null> {
    const { env, waiters, holders, peers } = this.#options;
    const untilMs = env.clock.monotonicMs() + AUTO_MS;
    await nextTurn(env.timers);
    this.#open = null;
    // Another commit may have ended in this turn.
    hurried.deltaPush.expedite();
    // Entries are pushed in the order of the log. So the first wait watches one partition, and the second is nearly
    // always over at once.
    for (const seen of [wrote.slice(-1), wrote]) {
      const partitions = seen.map(({ partition }) => partition);
      const hasSecondReplica = (): boolean => holders(seen).some((owner) => this.#isSecond(owner));
      if (!(await waiters.until(partitions, hasSecondReplica, untilMs - env.clock.monotonicMs()))) return null;
    }
    const have = holders(wrote);
    const second = have.find(({ id }) => id === hurried.node) ?? have.find((owner) => this.#isSecond(owner));
    this.#fastest = peers.outgoing.find(({ node }) => node === second?.id);
    return have;
  }

  #isSecond({ id, region }: Owner): boolean {
    return region === this.#options.region && id !== this.#options.owners.self;
  }
}
