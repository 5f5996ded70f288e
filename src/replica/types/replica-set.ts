import { NO_REQUIRED_FIELDS, type RequiredFields } from "../../core/metadata/required-fields.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { assert } from "../../kernel/assert.ts";
import type { NodeId, Region } from "../../kernel/ids.ts";
import type { Address } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { BucketRules } from "./bucket-rules.ts";
import { AwaitedHomes, AwaitedKeys } from "./metadata-gates.ts";
import type { Write } from "./records.ts";
import { RetiredActors } from "./retired-actors.ts";
import { Unavailable } from "./unavailable.ts";

// The replica set: the committed membership that replication and quorums use. They never use gossip's view (I11).

export interface Owner {
  readonly id: NodeId;
  readonly region: Region;
  /** The address to dial until gossip knows a newer one. */
  readonly peer?: Address;
}

/** Each owner costs a link, a vector of acknowledgements and metrics. */
export const OWNERS_MAX = 128;

/** The nodes that own a replica's data; each owner holds all its partitions. Owners change while the node runs. Code
 *  that keeps state for each owner subscribes with `onChange`; all other code reads the owners when it needs them. */
export class ReplicaSet {
  readonly self: NodeId;
  readonly #listeners = new Set<() => void>();
  #all: readonly Owner[] = [];
  #regions: ReadonlyMap<NodeId, Region> = new Map();
  #regionNames: readonly Region[] = [];
  /** By bucket: how long records live if their writers set no time, in ms. The cluster agreed on this, too. */
  ttls: ReadonlyMap<string, number> = new Map();
  /** The fields that the agreed schemas require. */
  requiredFields: RequiredFields = NO_REQUIRED_FIELDS;
  /** What the agreed state says about the cluster's past, which decides when counters fold. Null while nothing was
   *  agreed. */
  past: Pick<ControlState, "members" | "removed" | "moves" | "endedMoves" | "foldsSinceMs"> | null = null;
  readonly rules: BucketRules = new BucketRules();
  /** Buckets whose keys are destroyed. This node never serves their remaining data. */
  destroyed: ReadonlySet<string> = new Set();
  readonly keys: AwaitedKeys = new AwaitedKeys();
  readonly homes: AwaitedHomes = new AwaitedHomes();
  /** Runs whose entries all owners have. */
  readonly endedRuns: RetiredActors = new RetiredActors();
  /** Why this node's replica may not be read (the node is joining, or no longer a member). Null while it may be
   *  read. */
  notServing: string | null = null;
  /** Why this replica may not change at all: its cluster is below the base level. Null otherwise. */
  whyClosed: string | null = null;
  /** True if this node replicates all data and serves reads, but owns nothing: no quorum waits for it. */
  isFollower = false;
  /** The followers of this replica, by id. */
  followers: ReadonlyMap<string, unknown> = new Map();
  /** True if this node has held the replica and no longer does. It hands over what it has, and fetches nothing more. */
  isLeft = false;
  /** True once this node is about to erase the replica. A peer would count its acknowledgement as one more disk. */
  refusesEntries = false;
  /** Could there be other owners, though this node knows of none? */
  mayBeMore: () => boolean = () => false;
  /** True while a node that no longer owns the replica may have writes that it hasn't handed over. */
  awaitsFormerOwner = false;
  /** Throws if a write belongs to another replica. Null while the cluster has no homes. */
  fence: ((request: Write) => void) | null = null;
  /** Whether this node knows of an unfinished deletion job whose scope has the key. A job for a segment closes its keys to
   *  new values, and a job for a prefix doesn't. */
  deletionOf: (key: RowKey) => "closed" | "open" | null = () => null;
  /** May this node send the replica's records to that node? */
  maySendTo: (node: string) => boolean = () => true;
  /** Buckets whose rows a move is transferring to this replica, or deleting from it. Lists of buckets, conflicts and
   *  changes leave them out. */
  hidden: ReadonlySet<string> | null = null;

  constructor(self: NodeId, all: readonly Owner[]) {
    this.self = self;
    this.set(all);
  }

  get all(): readonly Owner[] {
    return this.#all;
  }

  get others(): readonly Owner[] {
    return this.#all.filter(({ id }) => id !== this.self);
  }

  get regions(): ReadonlyMap<NodeId, Region> {
    return this.#regions;
  }

  /** Each region once. */
  get regionNames(): readonly Region[] {
    return this.#regionNames;
  }

  find(id: NodeId): Owner | undefined {
    return this.#all.find((owner) => owner.id === id);
  }

  set(all: readonly Owner[]): void {
    assert(all.length <= OWNERS_MAX, "who admits members keeps to the bound");
    const regions = new Map(all.map(({ id, region }) => [id, region]));
    assert(regions.size === all.length, "an owner is named once");
    this.#all = all;
    this.#regions = regions;
    this.#regionNames = [...new Set(regions.values())];
    for (const listener of this.#listeners) listener();
  }

  /** Throws Unavailable if this node's replica may not be read, or if the bucket's key was destroyed. */
  mustServe(bucket?: string): void {
    if (this.notServing !== null) throw new Unavailable("not-serving", this.notServing);
    this.homes.mustBeKnown();
    if (bucket !== undefined && this.destroyed.has(bucket))
      throw new Unavailable("key-destroyed", `the key of bucket ${bucket} was destroyed: nobody can read it any more`);
  }

  /** Throws Unavailable if this replica accepts no entries from peers. */
  mustTakeEntries(): void {
    this.#mustBeOpen();
    if (this.refusesEntries) throw new Unavailable("not-serving", "this node no longer holds the shard");
  }

  /** Throws Unavailable if this replica may not accept the write now. The single writer calls this for each write, also
   *  the node's own. */
  mustTake(request: Write): void {
    this.#mustBeOpen();
    if (this.isFollower)
      throw new Unavailable("moved", `${this.self} is a follower, and writes nothing itself: try again`);
    if (this.fence && !this.destroyed.has(request.bucket)) this.fence(request);
  }

  #mustBeOpen(): void {
    if (this.whyClosed !== null) throw new Unavailable("not-serving", this.whyClosed);
  }

  /** False for a bucket that lists leave out. */
  readonly isListed = ({ bucket }: { readonly bucket: string }): boolean => !this.hidden?.has(bucket);

  onChange(listener: () => void): void {
    this.#listeners.add(listener);
  }
}
