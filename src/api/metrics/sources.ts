import type { GossipFigures } from "../../../gossip/drivers/gossip-host.ts";
import type { PlaneApi, PlaneMeasurements, RaftStatus } from "../../cluster/control-plane/api.ts";
import type { ReplicaApi, ReplicaSizes, ReplicaStatus } from "../../replica/api.ts";
import type { Env, ProcessFigures, Traffic } from "../../runtime/env/env.ts";
import type { Metric, Sample, Value } from "./metric.ts";
import type { RequestStats } from "./request-stats.ts";
import type { VectorSizes } from "./vector-sizes.ts";

// The data that a scrape collects, and helpers that declare metrics over it.

/** What a node knows of the cluster's backups. */
export interface BackupFigures {
  /** The backup target; empty if there is none. */
  readonly to: string;
  readonly newest: { readonly atMs: number } | null;
  /** Absent without homes. `atMs` is null while some shard has no backup. */
  readonly shards?: { readonly oldest: { readonly atMs: number | null } };
  readonly isLate: boolean;
  readonly failures: number;
}

/** What a node knows of the cluster's homes, and the shards that it has. */
export interface HomeFigures
  extends Record<"held" | "notReady" | "shortOfCopies" | "changing" | "needingNodes", number> {
  readonly replicas: readonly Pick<ReplicaApi, "status" | "sizes" | "conflictCounts">[];
  /** Writes that were made in shards since the start, also in those that the node has left. */
  readonly writes: number;
}

export interface KeysOfIssuer {
  readonly keys: readonly unknown[];
  /** Why the last fetch has failed; null if it hasn't. */
  readonly problem: string | null;
}

/** What a node knows of the issuers' keys, and the outcomes of its JWT checks. */
export interface IssuerFigures {
  readonly keys: ReadonlyMap<string, KeysOfIssuer>;
  readonly checks: Readonly<Record<string, number>>;
}

/** The result of one health check. */
export interface CheckFigures {
  readonly name: string;
  readonly ok: boolean;
  readonly warning?: true;
}

/** The data that one scrape has collected. */
export interface Scrape {
  readonly node: string;
  readonly region: string;
  readonly labels: ReadonlyMap<string, string>;
  readonly version: string;
  readonly nowMs: number;
  /** Counts of records, writes and queues include the node's shards. */
  readonly status: ReplicaStatus;
  readonly sizes: ReplicaSizes;
  /** The largest among the node's replicas, because each replica sends its own vectors. */
  readonly vectors: VectorSizes;
  readonly conflicts: Awaited<ReturnType<ReplicaApi["conflictCounts"]>>;
  /** Undefined in a cluster without homes. */
  readonly homes: HomeFigures | undefined;
  readonly checks: readonly CheckFigures[];
  readonly members: readonly { readonly state: string }[];
  /** Null before gossip has started. */
  readonly gossip: GossipFigures | null;
  readonly raft: RaftStatus;
  readonly measured: PlaneMeasurements;
  readonly state: PlaneApi["state"];
  readonly certificates: Env["certificates"];
  readonly memory: Env["memory"];
  readonly account: Pick<Env["account"], "bytesMax" | "usage">;
  /** Undefined in a simulation. */
  readonly process: ProcessFigures | undefined;
  /** Undefined if no request is traced. */
  readonly spans: { readonly sent: number; readonly dropped: number } | undefined;
  readonly requests: RequestStats;
  /** By the name of the port. */
  readonly connections: Readonly<Record<string, number | null>>;
  /** By the name of the port. */
  readonly traffic: Readonly<Record<string, Traffic>>;
  /** Undefined if this node doesn't admit nodes by a cluster secret. */
  readonly invitations: { readonly counts: { readonly invited: number; readonly refused: number } } | undefined;
  readonly issuers?: IssuerFigures | undefined;
  /** Null if no backups are made on schedule. */
  readonly backups: BackupFigures | null;
  /** Null in a cluster without objects. */
  readonly chunks: {
    readonly incomplete: number | null;
    readonly swept: { readonly chunks: number; readonly unnamed: number } | null;
  } | null;
}

/** All metrics of a part of the node, by name. A name ends with its unit, then with `_total` if the value only rises while the process
 *  runs. New metrics use seconds and bytes. */
export type Metrics = Readonly<Record<string, Metric<Scrape>>>;
export type Read = Metric<Scrape>["read"];

export const gauge = (help: string, read: Read): Metric<Scrape> => ({ type: "gauge", help, read });
export const counter = (help: string, read: Read): Metric<Scrape> => ({ type: "counter", help, read });
export const histogram = (help: string, read: Read): Metric<Scrape> => ({ type: "histogram", help, read });
/** For counters whose original name had no `_total`. */
export const oldCounter = (help: string, read: Read): Metric<Scrape> => ({ ...counter(help, read), isGaugeToo: true });

/** Samples that differ in one label. */
export function samples(label: string, values: Readonly<Record<string, Value>>): Sample[] {
  return Object.entries(values).map(([name, value]) => ({ labels: { [label]: name }, value }));
}
