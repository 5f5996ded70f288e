// What a load is. A round runs several loads at once: some with clients, and some that start background work.

import type { Rng } from "../../../src/kernel/rng.ts";
import type { Datasets } from "./datasets.ts";
import type { Caller } from "./http.ts";
import type { Ledger } from "./ledger.ts";
import type { Lifetime } from "./lifetime.ts";
import type { Node, Nodes } from "./nodes.ts";
import type { Operator } from "./operator.ts";

/** What a load gets for one round. */
export interface Stage {
  /** Differs for each load of each round. It is a valid part of a key, and of a bucket's name. */
  readonly id: string;
  /** The size of a value. */
  readonly bytes: number;
  readonly isInHome: boolean;
  readonly clients: number;
  /** A node that keeps running in this round. */
  readonly node: Node;
  /** The only node that may be restarted in this round. */
  readonly restartable: Node;
  readonly rng: Rng;
  readonly nodes: Nodes;
  readonly operator: Operator;
  readonly ledger: Ledger;
  readonly datasets: Datasets;
}

export interface Client extends Caller {
  /** Clients 0 and 1 always keep up. */
  readonly index: number;
  readonly rng: Rng;
  /** Counts a success. */
  served(): void;
  /** Counts a success, and pauses before the next request. Resolves with false if the round is over. */
  next(): Promise<boolean>;
}

interface Limits {
  /** The size of the largest value. */
  readonly bytesMax: number;
  readonly mayBeInHome?: boolean;
  /** Whether the manual asks for 512 MiB. */
  readonly needs512?: boolean;
}

/** One request, stream or connection of a client. It is repeated until the round is over. */
export type Session = (client: Client) => Promise<unknown>;

export interface ClientLoad extends Limits {
  readonly clientsMax: number;
  /** The port whose limit of connections the clients share with other loads. S3 counts as HTTP. */
  readonly port: "http" | "redis" | "postgres";
  /** The connections of one client, if it has several. */
  readonly connections?: number;
  /** Runs before the round, while no client does. */
  prepare(stage: Stage): Promise<Session>;
}

export interface BackgroundLoad extends Limits {
  /** A round has at most one load that restarts a node. */
  readonly restarts?: boolean;
  /** Runs before the round. The function that it returns runs beside the clients, until the work is done. */
  prepare(stage: Stage): Promise<(round: Lifetime) => Promise<void>>;
}

/** The default of `limits.connections`, less some for the operator and for connections that are closing. */
export const CONNECTIONS_MAX = 4_000;
