import type { VersionVector } from "../../../crdt/index.ts";
import type { SyncHost } from "../../../gossip/antientropy/session.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Address, Env } from "../../runtime/env/env.ts";
import type { Hello } from "../../runtime/transport/frames.ts";
import type { ClockExchange, Link } from "../../runtime/transport/link.ts";
import type { PeerListener } from "../../runtime/transport/listener.ts";
import type { Store } from "../../storage/store.ts";
import type { LogTail } from "../rows/log-tail.ts";
import type { Partition } from "../rows/partitions.ts";
import type { RunTable } from "../rows/run-table.ts";
import type { PeerSync } from "../types/status.ts";
import type { Traces } from "../types/traces.ts";
import type { Watermarks } from "../watermarks/watermarks.ts";
import type { Received } from "../write/jobs.ts";
import type { Gaps } from "./gaps.ts";
import type { RoundSchedule } from "./round-schedule.ts";
import type { VectorExchange } from "./vector-exchange.ts";
import type { WanCompression } from "./wan-compression.ts";

// The interface from the peer links to their replica, so that they don't depend on its parts.

/** A peer to fetch rows and snapshots from. */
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
  readonly runs: RunTable;
  readonly vectors: VectorExchange;
  readonly watermarks: Pick<Watermarks, "take" | "newestOf" | "stalenessMsOf" | "ownersDigest">;
  readonly rounds: Pick<RoundSchedule, "isDue">;
  /** Null in a full mesh. In a larger cluster each round has another peer, so all rounds share what they found
   *  missing. */
  readonly sharedGaps: Gaps | null;
  /** True if this node and `node` get each other's entries through relays, and push to each other only on request. */
  isRelayed(node: NodeId): boolean;
  /** Is this node pushing its own entries to that node now, on its own link? */
  isPushingTo(node: NodeId): boolean;
  /** True if no stream can bring this writer's entries, and what `peer` has of them can only be pulled. */
  isOnlyAt(peer: NodeId, writer: NodeId): boolean;
  /** The relay from which this node takes a writer's entries; null if it takes them from the writer. */
  viaOf(writer: NodeId): NodeId | null;
  /** Called when an input to the choice of sources has changed. */
  sourcesChanged(): void;
  partition(id: number): Partition;
  maySendTo(node: string): boolean;
  hello(traffic: "delta" | "bulk"): Hello;
  /** The newest address that gossip knows, else the configured one. */
  addressOf(node: NodeId): Address | null;
  linkChanged(node: NodeId, state: PeerSync["link"], reason: string | undefined): void;
  /** The share of gossip's probes that the node did not answer directly; null if unknown. */
  directLossOf(node: NodeId): number | null;
  /** Called with a peer's handshake, which says how many buckets have keys, and whether the cluster has homes. */
  onKeysReported(peer: Pick<Hello, "node" | "keys" | "hasHomes">): void;
  /** Called when a peer has reported its time. */
  onClockExchange(node: NodeId, exchange: ClockExchange): void;
  /** Notes that a peer has all that this vector covers. */
  acknowledge(node: NodeId, partition: number, vector: VersionVector): void;
  /** Records the vector that the peer had at the time of the request, or a little later. */
  showed(node: NodeId, partition: number, vector: VersionVector, askedMs: number): void;
  /** Discards the peer's acknowledgements. Only what the peer reports from now on counts. */
  forgetAcknowledged(node: NodeId): void;
  /** Takes all entries that come from peers. Rejects with InputError on something that is not an entry of this
   *  cluster. */
  takeEntries(bodies: readonly Uint8Array[]): Promise<Received>;
  readonly comparison: SyncHost<VersionVector>;
  readonly peerListener: Pick<PeerListener, "reverseRpc" | "dialer">;
  /** Does this node's replica of these partitions count towards a read's consistency level? */
  countsIn(partitions: readonly number[]): boolean;
  /** Called when this peer's log begins above this node's vector. */
  needsSnapshot(node: NodeId, partition: number, floor: VersionVector): void;
  compareLeaves(peer: BulkSource, partition: number, leaves: readonly number[]): Promise<void>;
  isOwner(node: NodeId): boolean;
  /** False while this node joins: it gets entries only by pulling them. */
  readonly isPushedTo: boolean;
  /** Runs a pull. A new holder of a shard pulls a partition from one holder at a time, or each holder would send it
   *  everything. */
  inTurn(partition: number, pull: () => Promise<void>): Promise<void>;
  /** True if this node only hands over what it has, and fetches nothing. */
  readonly isLeft: boolean;
}
