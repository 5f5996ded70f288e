import { InputError } from "../../kernel/assert.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import type { PeerListener } from "../../runtime/transport/listener.ts";
import { callRpc, type Outgoing, type Rpc } from "../../runtime/transport/rpc.ts";
import { CALL_FOLLOWER, LINKED_FOLLOWERS } from "../sync/messages.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { ignoreTransient } from "../types/transient-errors.ts";

// Requests to followers. No node can dial a follower, and a follower may reach only one owner. So a request goes
// through a linked owner.

const LOOKUP_TIMEOUT_MS = 2_000;
const CALL_TIMEOUT_MS = 5_000;

interface Host {
  readonly peerListener: PeerListener;
  readonly owners: ReplicaSet;
  readonly readiness: { peers(): readonly OutboundPeer[] };
}

export class FollowerRpc {
  readonly #host: Host;
  /** Concurrent requests share one lookup of the owners' follower links. */
  #lookup: Promise<Map<string, OutboundPeer>> | null = null;

  constructor(host: Host) {
    this.#host = host;
    const { peerListener, owners } = host;
    peerListener.rpc.handle(LINKED_FOLLOWERS, () => [...owners.followers.keys()].filter((id) => this.isLinkedHere(id)));
    peerListener.rpc.handle(CALL_FOLLOWER, ({ follower, op, body }) => {
      if (!peerListener.reverseRpc.has(op)) throw new InputError("unknown-op", `no follower answers ${op}`);
      return this.#callDirectly(follower, op, body).catch((error: unknown) => {
        throw error instanceof LinkError ? new InputError("no-link", error.message) : error;
      });
    });
  }

  isLinkedHere(follower: string): boolean {
    return this.#host.peerListener.isCalledBy(follower, "delta");
  }

  /** A node that has this follower's link; null if no responding node has one. */
  async linkedNode(follower: string): Promise<string | null> {
    return this.isLinkedHere(follower) ? this.#host.owners.self : ((await this.#peerOf(follower))?.node ?? null);
  }

  /** Rejects with LinkError if the follower doesn't respond. */
  async call<Request, Response>(
    follower: string,
    rpc: Rpc<Request, Response>,
    body: Outgoing<Request>,
  ): Promise<Response> {
    const peer = this.isLinkedHere(follower) ? undefined : await this.#peerOf(follower);
    const response = peer
      ? callRpc(peer, CALL_FOLLOWER, { follower, op: rpc.name, body }, 2 * CALL_TIMEOUT_MS)
      : this.#callDirectly(follower, rpc.name, body);
    return parseBody(rpc.response, await response);
  }

  async #callDirectly(follower: string, op: string, body: unknown): Promise<unknown> {
    const link = this.#host.peerListener.linkFrom(follower, "delta");
    if (!link) throw new LinkError(`${follower} has no link to ${this.#host.owners.self}`);
    return link.request(op, body, CALL_TIMEOUT_MS);
  }

  async #peerOf(follower: string): Promise<OutboundPeer | undefined> {
    this.#lookup ??= this.#findLinks().finally(() => {
      this.#lookup = null;
    });
    return (await this.#lookup).get(follower);
  }

  async #findLinks(): Promise<Map<string, OutboundPeer>> {
    const links = new Map<string, OutboundPeer>();
    const query = async (peer: OutboundPeer): Promise<void> => {
      for (const follower of await callRpc(peer, LINKED_FOLLOWERS, {}, LOOKUP_TIMEOUT_MS)) links.set(follower, peer);
    };
    const peers = this.#host.readiness.peers().filter(({ isUp }) => isUp);
    await Promise.all(peers.map((peer) => query(peer).catch(ignoreTransient)));
    return links;
  }
}
