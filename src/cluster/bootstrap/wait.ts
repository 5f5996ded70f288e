import type { Invitations } from "./invitations.ts";
import type { BootstrapResponse } from "./messages.ts";

// The interface between a node's wait at startup and what it waits for, such as the discovery of its cluster.

/** What a node does until it finds what it needs. */
export interface Wait<T> {
  /** Called about once a second. Null until the thing is there. */
  look(): T | null | Promise<T | null>;
  /** What the node waits for. */
  why(): string;
  /** Absent if the node has no secret that it shares with others. */
  readonly open?: OpenQuestion;
}

/** What a node without a cluster tells others that look for one, too. */
export interface OpenQuestion {
  readonly invitations: Invitations;
  readonly told: BootstrapResponse;
}
