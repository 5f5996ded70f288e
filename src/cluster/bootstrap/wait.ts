import type { Invitations } from "./invitations.ts";
import type { BootstrapRequest, BootstrapResponse, JoinOffer, OfferTerms } from "./messages.ts";

// The interface between a node's wait at startup and what it waits for, such as the discovery of its cluster.

/** What a node does until it finds what it needs. */
export interface Wait<T> {
  /** Called about once a second. Null until the thing is there. */
  look(): T | null | Promise<T | null>;
  /** What the node waits for. */
  why(): string;
  /** Absent if the node has no secret that it shares with others. */
  readonly open?: OpenQuestion;
  /** Absent if no operator may bring this node into a cluster from afar. */
  readonly offers?: Offers;
}

/** The side of `starling cluster join ID ADDRESS` that runs in the waiting node. */
export interface Offers {
  readonly takes: NonNullable<OfferTerms["takes"]>;
  /** Resolves when the node is admitted, and has stored that. Rejects with a ProblemError that says why not. */
  accept(offer: JoinOffer): Promise<void>;
}

/** What a node without a cluster tells others that look for one, too. */
export interface OpenQuestion {
  readonly invitations: Invitations;
  tell(question: BootstrapRequest): BootstrapResponse;
}
