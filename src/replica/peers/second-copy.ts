import type { Region } from "../../core/kernel/ids.ts";
import { nextTurn } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { PartitionSeen } from "../types/records.ts";
import type { Owner, ReplicaSet } from "../types/replica-set.ts";
import type { Waiters } from "../types/waiters.ts";

// The wait of `w=auto` for a second disk in the region, as a group acknowledgement: the writes of one commit share one wait, and only one
// peer is hurried for it. The others get their frames at the usual pace, which hedges against a peer that is late.

/** How long a write waits for its second copy. */
const AUTO_MS = 50;

export interface SecondCopyOptions {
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

export class SecondCopy {
  readonly #o: SecondCopyOptions;
  #open: Group | null = null;
  /** The peer that had the last group first. */
  #fastest: OutboundPeer | undefined;

  constructor(options: SecondCopyOptions) {
    this.#o = options;
  }

  /** Does another node of this region take entries now? A node that can't would cost each write its 50 ms. */
  get isPossible(): boolean {
    return this.#open !== null || this.#o.peers.outgoing.some((peer) => this.#takesEntries(peer));
  }

  #takesEntries(peer: OutboundPeer): boolean {
    return peer.region === this.#o.region && peer.isUp && !peer.deltaPush.stalled && peer.grayReasons().length === 0;
  }

  /** Resolves with owners that have these new writes of this node, as soon as a second one of the region is among them; with null if that
   *  takes too long. Returns null if there is no node to wait for. */
  reach(wrote: readonly PartitionSeen[]): Promise<readonly Owner[] | null> | null {
    this.#open ??= this.#begin();
    for (const one of wrote) this.#open?.wrote.push(one);
    return this.#open?.holders ?? null;
  }

  #begin(): Group | null {
    const peer = this.#choose();
    if (!peer) return null;
    peer.deltaPush.hurry();
    const wrote: PartitionSeen[] = [];
    return { wrote, holders: this.#wait(peer, wrote) };
  }

  /** At first the next node by name, so that each node of a region is hurried by one other. */
  #choose(): OutboundPeer | undefined {
    const { peers, owners } = this.#o;
    const able = peers.outgoing.filter((peer) => this.#takesEntries(peer)).sort((a, b) => (a.node < b.node ? -1 : 1));
    return able.find((peer) => peer === this.#fastest) ?? able.find(({ node }) => node > owners.self) ?? able[0];
  }

  async #wait(hurried: OutboundPeer, wrote: readonly PartitionSeen[]): Promise<readonly Owner[] | null> {
    const { env, waiters, holders, peers } = this.#o;
    const untilMs = env.clock.monotonicMs() + AUTO_MS;
    await nextTurn(env.timers);
    this.#open = null;
    // Another commit may have ended in this turn.
    hurried.deltaPush.hurry();
    // Entries are pushed in the order of the log. So the first wait watches one partition, and the second is nearly always over at once.
    for (const seen of [wrote.slice(-1), wrote]) {
      const partitions = seen.map(({ partition }) => partition);
      const isSo = (): boolean => holders(seen).some((owner) => this.#isSecond(owner));
      if (!(await waiters.until(partitions, isSo, untilMs - env.clock.monotonicMs()))) return null;
    }
    const have = holders(wrote);
    const second = have.find(({ id }) => id === hurried.node) ?? have.find((owner) => this.#isSecond(owner));
    this.#fastest = peers.outgoing.find(({ node }) => node === second?.id);
    return have;
  }

  #isSecond({ id, region }: Owner): boolean {
    return region === this.#o.region && id !== this.#o.owners.self;
  }
}
