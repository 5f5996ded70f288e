import type { VersionVector } from "../../../crdt/index.ts";
import type { SyncHost } from "../../../gossip/antientropy/session.ts";
import type { NodeId } from "../../core/kernel/ids.ts";
import type { Address, Env } from "../../runtime/env/env.ts";
import type { Hello } from "../../runtime/transport/frames.ts";
import type { ClockExchange, Link } from "../../runtime/transport/link.ts";
import type { LogRecord, Store } from "../../storage/store.ts";
import type { LogTail } from "../rows/log-tail.ts";
import type { Partition } from "../rows/partitions.ts";
import type { PeerSync } from "../types/status.ts";
import type { Traces } from "../types/traces.ts";
import type { Watermarks } from "../watermarks/watermarks.ts";
import type { Received } from "../write/jobs.ts";
import type { WanCompression } from "./wan-compression.ts";

// The interface from the peer links to their replica, so that they don't depend on its parts.

/** A peer to fetch rows and copies from. */
export interface BulkSource {
  readonly node: NodeId;
  /** The link for large transfers, opened when it is first needed. Rejects with LinkError. */
  bulk(): Promise<Link>;
}

/** What the links to peers need from the replica. */
export interface PeerHost {
  readonly env: Env;
  readonly node: NodeId;
  readonly store: Store;
  readonly tail: LogTail;
  /** Null unless this node sends traces. */
  readonly traces: Traces | null;
  readonly partitions: readonly Partition[];
  readonly syncIntervalMs: number;
  readonly heartbeatMs: number;
  readonly wanCompression: WanCompression;
  readonly watermarks: Pick<Watermarks, "open" | "noteRound" | "stalenessMsOf">;
  partition(id: number): Partition;
  maySendTo(node: string): boolean;
  hello(traffic: "delta" | "bulk"): Hello;
  /** The newest address that gossip knows, else the configured one. */
  addressOf(node: NodeId): Address | null;
  linkChanged(node: NodeId, state: PeerSync["link"], reason: string | undefined): void;
  /** The share of gossip's probes that the node did not answer directly; null if unknown. */
  directLossOf(node: NodeId): number | null;
  /** Called when a peer says hello: it then tells how many buckets have keys, and whether the cluster has homes. */
  keysTold(peer: Pick<Hello, "node" | "keys" | "hasHomes">): void;
  /** A peer told its time. */
  clockHeard(node: NodeId, exchange: ClockExchange): void;
  /** Notes that a peer has all that this vector covers. */
  acknowledge(node: NodeId, partition: number, vector: VersionVector): void;
  /** Notes what the peer had when it was asked, or a little later. */
  showed(node: NodeId, partition: number, vector: VersionVector, askedMs: number): void;
  /** Forgets what the peer had acknowledged. From now on only what it shows anew counts. */
  forgetAcknowledged(node: NodeId): void;
  /** How many of this node's own entries the peer lacks. It gets the entries of other nodes from them, and says only once in a round
   *  what it has. */
  unacknowledged(node: NodeId): number;
  /** Takes all entries that come from peers. Rejects with InputError on something that is not an entry of this cluster. */
  takeEntries(bodies: readonly Uint8Array[]): Promise<Received>;
  syncHost(): SyncHost;
  /** Does this node's copy count for reads at a level? */
  readonly isCaughtUp: boolean;
  /** Called when this peer's log begins above what is here. */
  needsCopy(node: NodeId, partition: number, floor: VersionVector): void;
  compareLeaves(peer: BulkSource, partition: number, leaves: readonly number[]): Promise<void>;
  /** Is this node an owner, so that others push to it? */
  isOwner(): boolean;
  /** Runs a pull. A node that comes to a shard pulls a partition from one holder at a time, or each holder would send it everything. */
  inTurn(partition: number, pull: () => Promise<void>): Promise<void>;
  /** True if this node only hands over what it has, and fetches nothing. */
  readonly isLeft: boolean;
  /** Is this record one of this node's own entries (of any run)? The node pushes only those. */
  isOwn(record: LogRecord): boolean;
}
