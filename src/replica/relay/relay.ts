import { equalBytes } from "../../kernel/bytes.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Hello } from "../../runtime/transport/frames.ts";
import type { Link } from "../../runtime/transport/link.ts";
import type { PeerHost } from "../sync/host.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { bitsOf } from "./messages.ts";
import { Subscriber } from "./subscriber.ts";

// This node as a source for other nodes: it announces to each caller which writers it can relay, and keeps their
// subscriptions.

export class Relay {
  readonly #host: PeerHost;
  readonly #owners: Pick<ReplicaSet, "all">;
  readonly #subscribers = new Set<Subscriber>();
  #offer: { readonly owners: number; readonly offers: Uint8Array } | null = null;
  /** The subscribers that want entries. Most callers don't, and a commit can skip them. */
  #streaming: readonly Subscriber[] = [];

  constructor(host: PeerHost, owners: Pick<ReplicaSet, "all">) {
    this.#host = host;
    this.#owners = owners;
  }

  get streaming(): readonly Subscriber[] {
    return this.#streaming;
  }

  linked(link: Link, caller: Hello): Subscriber {
    const subscriber: Subscriber = new Subscriber(this.#host, link, caller, (change) => {
      if (change === "closed") this.#subscribers.delete(subscriber);
      this.#streaming = [...this.#subscribers].filter(({ wantsEntries }) => wantsEntries);
    });
    this.#subscribers.add(subscriber);
    if (this.#offer) subscriber.offer(this.#offer);
    return subscriber;
  }

  /** To be called a few times in each heartbeat, with the writers that this node can relay. */
  offer(writers: ReadonlySet<NodeId>): void {
    const owners = this.#host.watermarks.ownersDigest;
    const offers = bitsOf(writers, this.#owners.all);
    if (this.#offer?.owners !== owners || !equalBytes(this.#offer.offers, offers)) this.#offer = { owners, offers };
    for (const subscriber of this.#subscribers) {
      subscriber.offer(this.#offer);
      subscriber.follow();
    }
  }

  /** To be called when a newer watermark of this writer has come. */
  watermarkReceived(writer: NodeId): void {
    for (const subscriber of this.#subscribers) subscriber.watermarkReceived(writer);
  }
}
