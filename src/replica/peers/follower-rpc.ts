import { InputError } from "../../core/kernel/assert.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import type { PeerListener } from "../../runtime/transport/listener.ts";
import { askFollowerBody, linkedFollowersReply } from "../sync/messages.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { ignoreTransient } from "../types/transient-errors.ts";

// Requests to followers. Nobody can dial one, and it may reach a single owner. So a request goes through an owner that has its link.

const LINKED = "linked-followers";
const FORWARD = "ask-follower";
const SURVEY_MS = 2_000;
const ASK_MS = 5_000;

interface Host {
  readonly peerListener: PeerListener;
  readonly owners: ReplicaSet;
  readonly readiness: { peers(): readonly OutboundPeer[] };
}

export class FollowerRpc {
  readonly #host: Host;
  /** Concurrent requests share one survey. */
  #survey: Promise<Map<string, OutboundPeer>> | null = null;

  constructor(host: Host) {
    this.#host = host;
    const { peerListener, owners } = host;
    peerListener.answerTo(LINKED, async () => [...owners.followers.keys()].filter((id) => this.isLinkedHere(id)));
    peerListener.answerTo(FORWARD, async (asked) => {
      const { follower, op, body } = parseBody(askFollowerBody, asked);
      if (!peerListener.answersToCalled.has(op)) throw new InputError("unknown-op", `no follower answers ${op}`);
      return this.#askDirectly(follower, op, body).catch((error: unknown) => {
        throw error instanceof LinkError ? new InputError("no-link", error.message) : error;
      });
    });
  }

  isLinkedHere(follower: string): boolean {
    return this.#host.peerListener.isCalledBy(follower, "delta");
  }

  /** A node that has this follower's link; null if none that answers has one. */
  async linkedNode(follower: string): Promise<string | null> {
    return this.isLinkedHere(follower) ? this.#host.owners.self : ((await this.#peerOf(follower))?.node ?? null);
  }

  /** Rejects with LinkError if the follower doesn't answer. */
  async ask(follower: string, op: string, body: unknown): Promise<unknown> {
    const peer = this.isLinkedHere(follower) ? undefined : await this.#peerOf(follower);
    return peer ? peer.ask(FORWARD, { follower, op, body }, 2 * ASK_MS) : this.#askDirectly(follower, op, body);
  }

  async #askDirectly(follower: string, op: string, body: unknown): Promise<unknown> {
    const link = this.#host.peerListener.linkFrom(follower, "delta");
    if (!link) throw new LinkError(`${follower} has no link to ${this.#host.owners.self}`);
    return link.request(op, body, ASK_MS);
  }

  async #peerOf(follower: string): Promise<OutboundPeer | undefined> {
    this.#survey ??= this.#askPeers().finally(() => {
      this.#survey = null;
    });
    return (await this.#survey).get(follower);
  }

  async #askPeers(): Promise<Map<string, OutboundPeer>> {
    const found = new Map<string, OutboundPeer>();
    const ask = async (peer: OutboundPeer): Promise<void> => {
      for (const follower of parseBody(linkedFollowersReply, await peer.ask(LINKED, {}, SURVEY_MS)))
        found.set(follower, peer);
    };
    const peers = this.#host.readiness.peers().filter(({ isUp }) => isUp);
    await Promise.all(peers.map((peer) => ask(peer).catch(ignoreTransient)));
    return found;
  }
}
