import type { Dot, Layout, VersionVector } from "../../crdt/index.ts";
import { isMarkKey } from "../kernel/device-mark-keys.ts";
import type { ActorId, NodeId, Region } from "../kernel/ids.ts";
import { nextTurn } from "../runtime/async/sleep.ts";
import { pollUntil } from "../runtime/async/timeout.ts";
import type { PeerListener } from "../runtime/transport/listener.ts";
import type { JournalFilter, JournalRecord, OpeningCount, OpeningRange, RowKey, StoreState } from "../storage/store.ts";
import type {
  ClientWrite,
  Deletion,
  PartitionSeen,
  PeerHint,
  PeerSync,
  Program,
  ReadResult,
  RepairProgress,
  ReplicaApi,
  ReplicaEvent,
  ReplicaStatus,
  WriteResult,
} from "./api.ts";
import { ClientWrites } from "./client-writes.ts";
import { StockReclaim } from "./escrow/stock-reclaim.ts";
import { ExpiredKeys } from "./expiry/expired-keys.ts";
import { ActorRetirement } from "./gc/actor-retirement.ts";
import { BucketBytes } from "./gc/bucket-bytes.ts";
import type { IgnoredCounts } from "./gc/ignored-counts.ts";
import { BucketTransfer } from "./migration/bucket-transfer.ts";
import type { Durability } from "./peers/durability.ts";
import { FollowerRpc } from "./peers/follower-rpc.ts";
import type { FollowerSync } from "./peers/follower-sync.ts";
import { probeOwners } from "./peers/owner-probe.ts";
import type { Peers } from "./peers/peers.ts";
import type { Readiness } from "./peers/readiness.ts";
import { BucketCounts } from "./read/bucket-counts.ts";
import { ChangedKeys } from "./read/changed-keys.ts";
import { DeletedValues } from "./read/deleted-values.ts";
import { DocumentStore } from "./read/documents.ts";
import { EventBus } from "./read/event-bus.ts";
import { ForwardedReads } from "./read/forwarded-reads.ts";
import { HistoryFloors } from "./read/history-floors.ts";
import { LastDeletes } from "./read/last-deletes.ts";
import { hasSums, type LogEnd, seenAtDots, seenAtSums } from "./read/log-positions.ts";
import { type LoggedWrite, readWrites } from "./read/logged-writes.ts";
import { StoredRecords } from "./read/stored-records.ts";
import { VectorSummaries } from "./read/vector-summaries.ts";
import type { WriterSums } from "./read/writer-sums.ts";
import { Repairs } from "./repair/repair-pass.ts";
import { readIntactJournal } from "./rows/intact-journal.ts";
import type { Partition } from "./rows/partitions.ts";
import { RawData, type StoredOptions } from "./snapshot/raw-data.ts";
import { peerViews, sizesOf, statusOf } from "./status.ts";
import type { ScanRange } from "./types/records.ts";
import type { ReplicaSet } from "./types/replica-set.ts";
import type { BadEntry } from "./types/status.ts";
import { isSummary } from "./types/vector-summary.ts";
import type { Watermarks } from "./watermarks/watermarks.ts";
import type { OfNode, Parts, ReplicaOptions } from "./wiring.ts";
import { followerSyncOf, makeParts, makeReadiness, openStored } from "./wiring.ts";
import type { Published } from "./write/pipeline.ts";
import { badEntriesOf } from "./write/quarantine.ts";

// The façade of one leaderless replica: the data that every node holds, or one shard of a home.

/** 64 partitions of 1,024 leaves: 65,536 leaves a node (docs/internals/data.md, Keys and partitions). */
export const LAYOUT: Layout = { partitionBits: 6, leafBits: 10 };

/** One replica of the data. It sends local writes and peers' entries through one pipeline, and keeps its rows
 *  consistent. */
export class Replica implements ReplicaApi {
  readonly node: NodeId;
  readonly region: Region;
  readonly layout: Layout;
  readonly vectors: Peers["vectors"];
  readonly owners: ReplicaSet;
  /** The values that `remember` had saved before this start. */
  readonly remembered: ReadonlyMap<string, string>;
  readonly documents: DocumentStore;
  readonly bucketTransfer: BucketTransfer;
  readonly storedRecords: StoredRecords;
  readonly bucketBytes: BucketBytes;
  readonly durability: Durability;
  readonly watermarks: Watermarks;
  readonly readiness: Readiness;
  readonly followerSync: FollowerSync | null;
  readonly followerRpc: FollowerRpc;
  readonly deletedValues: DeletedValues;
  readonly summaries: VectorSummaries;
  readonly historyFloors: HistoryFloors;
  readonly ends: ExpiredKeys;
  readonly stockReclaim: StockReclaim;
  readonly actorRetirement: ActorRetirement;
  readonly #options: ReplicaOptions;
  readonly #partitions: readonly Partition[];
  readonly #parts: Parts;
  readonly #eventBus: EventBus;
  readonly #forwardedReads: ForwardedReads;
  readonly #writes: ClientWrites;
  readonly #buckets: BucketCounts;
  readonly #lastDeletes: LastDeletes;
  readonly #repairs: Repairs;
  #stopped = false;

  static async open(options: ReplicaOptions): Promise<Replica> {
    const { saved, partitions, noteDamage } = await openStored(options, options.tuning?.layout ?? LAYOUT);
    const replica = new Replica(options, partitions, saved);
    noteDamage(replica.#parts);
    return replica;
  }

  private constructor(options: ReplicaOptions, partitions: readonly Partition[], saved: StoreState) {
    this.#options = options;
    this.#eventBus = new EventBus(options.config.node.id, () => this.#parts.expiryFilter, options.env.clock);
    this.node = options.config.node.id;
    this.region = options.config.node.region;
    this.owners = options.owners;
    this.#partitions = partitions;
    this.#lastDeletes = new LastDeletes(partitions);
    this.remembered = saved.settings;
    this.layout = options.tuning?.layout ?? LAYOUT;
    const parts = makeParts(options, this.layout, partitions, saved, {
      onCommit: (published) => this.#onCommit(published),
      onFailure: (reason) => this.#onFailure(reason),
      onBadRow: (partition, leaf) => this.#onBadRow(partition, leaf),
      onDamage: (partition, leaf, healed) => {
        this.#buckets.forget();
        this.#eventBus.emit({ kind: "damage", partition, leaf, healed });
      },
      onLink: (peer, state, reason) => this.#onLink(peer, state, reason),
      startRepair: () => void this.repair(),
      onHint: (hint) => this.#eventBus.emit({ kind: "hint", hint }),
      onOver: (key, partition, row) => this.#eventBus.expired(key, partition, row),
    });
    this.#parts = parts;
    this.#forwardedReads = new ForwardedReads(parts.waiting, options.env.clock);
    this.#writes = new ClientWrites(options, parts, this.#forwardedReads);
    this.#buckets = new BucketCounts({ store: options.store, alone: (run) => parts.pipeline.alone(run) });
    const buckets = (): ReturnType<BucketCounts["all"]> => this.#buckets.all(true);
    this.storedRecords = new StoredRecords({ ...options, ...parts, partitions, buckets });
    this.bucketBytes = new BucketBytes({ ...options, rules: this.owners.rules });
    this.durability = parts.durability;
    this.stockReclaim = new StockReclaim({ ...parts, owners: this.owners, partitions: partitions.length });
    this.vectors = parts.peers.vectors;
    this.watermarks = parts.peers.watermarks;
    this.ends = new ExpiredKeys(options.store, parts.expiryFilter, parts.earliestNowMs);
    const { env, owners } = options;
    this.historyFloors = new HistoryFloors({
      ...parts,
      settings: saved.settings,
      partitions,
      owners,
      watermarks: this.watermarks,
    });
    this.summaries = new VectorSummaries({ ...parts, env, owners, partitions, logEnd: () => this.#logEnd });
    this.owners.endedRuns.vectors = () => partitions.map(({ state }) => state.vector);
    const others = (): Peers["outgoing"] => parts.peers.outgoing;
    this.actorRetirement = new ActorRetirement({
      node: this.node,
      partitions,
      endedRuns: this.owners.endedRuns,
      pipeline: parts.pipeline,
      others,
      owners: this.owners,
    });
    this.readiness = makeReadiness(options, parts, this);
    this.followerSync = followerSyncOf(options, parts, this.readiness);
    this.followerRpc = new FollowerRpc(this);
    this.deletedValues = new DeletedValues(this);
    parts.peers.peerListener.onCaller = ({ node, traffic }) => {
      if (traffic !== "delta") return;
      this.readiness.newOwnerBarrier.pushes(node);
      // The caller may have refused this node's link a moment ago, because it had not opened the shard yet.
      if (options.shard) this.seen(node as NodeId);
    };
    const pause = (): Promise<void> => nextTurn(options.env.timers);
    this.documents = new DocumentStore({
      store: options.store,
      pipeline: parts.pipeline,
      read: (key) => this.read(key),
      pause,
      complete: (key, isWhole) => parts.reader.complete(key, isWhole),
    });
    this.bucketTransfer = new BucketTransfer({ ...options, ...parts, partitions, documents: this.documents, pause });
    const heal = parts.reader.heal.bind(parts.reader);
    this.#repairs = new Repairs(() => ({ ...options, ...parts, partitions, peers: others(), heal }));
    void options.store.failed.then((error) => parts.pipeline.fail(error));
  }

  start(): void {
    this.#parts.room.refresh();
    this.readiness.start();
    this.#parts.peers.start();
    this.#parts.catchUp.start();
    this.#parts.gc.start();
    this.#parts.escrow.start();
    this.followerSync?.start();
    this.#repairs.watchIndexes(() => this.#buckets.forget());
  }

  /** Serves the links that the peer port accepts. Other parts of the node may serve traffic of their own there. */
  get peerListener(): PeerListener {
    return this.#parts.peers.peerListener;
  }

  /** Why this replica is degraded although it responds; null if it is healthy. A replica with a full disk accepts no
   *  entries from its peers either, so its data grows stale. */
  get degradation(): "disk-full" | "disk-scarce" | "disk-slow" | null {
    const { room, pipeline } = this.#parts;
    if (room.level === "full" || room.level === "scarce") return `disk-${room.level}`;
    return pipeline.isSlow ? "disk-slow" : null;
  }

  get ignoredCounts(): IgnoredCounts {
    return this.#parts.ignoredCounts;
  }

  get reservations(): ReplicaApi["reservations"] {
    return this.#parts.reservations;
  }

  get stock(): ReplicaApi["stock"] {
    const { watch } = this.#parts.escrow;
    return { problems: () => watch.problems(), reclaim: (isDryRun) => this.stockReclaim.inCluster(isDryRun) };
  }

  /** What this node's shards share with this replica. */
  get ofNode(): OfNode {
    return this.#parts.ofNode;
  }

  /** To be called when gossip reports a node as alive, for the first time or again. */
  seen(node: NodeId): void {
    this.#parts.peers.seen(node);
  }

  /** To be called before `stop`, while peers can still reach this replica. */
  passSharesBeforeStop(): Promise<void> {
    return this.#parts.escrow.passBeforeStop();
  }

  async stop(): Promise<void> {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#parts.gc.stop();
    this.#parts.escrow.stop();
    this.followerSync?.stop();
    this.#parts.peers.stop();
    this.#parts.waiting.stop();
    this.durability.stop();
    this.#parts.room.stop();
    this.#parts.catchUp.stop();
    await this.#parts.snapshots.stop();
    this.#parts.pipeline.prepareStop();
    // The last job: whatever came after it would find the store closed.
    const last = async (): Promise<void> => {
      await this.#parts.gc.save();
      this.#parts.pipeline.refuse("this node is shutting down");
    };
    if (!this.#parts.pipeline.failed) await this.#parts.pipeline.alone(last);
  }

  // ---- writing

  actor(): ActorId {
    return this.#parts.pipeline.actor;
  }

  write(request: ClientWrite): Promise<WriteResult> {
    return this.#writes.write(request);
  }

  writeAll(requests: readonly ClientWrite[], isAtomic = false): Promise<(WriteResult | Error)[]> {
    return this.#writes.writeAll(requests, isAtomic);
  }

  runProgram(program: Program): Promise<WriteResult[]> {
    return this.#writes.runProgram(program);
  }

  /** Applies log entries in the form in which peers send them. Used for entries from backups. */
  receive(bodies: readonly Uint8Array[]): ReturnType<Peers["takeEntries"]> {
    return this.#parts.peers.takeEntries(bodies);
  }

  remember(name: string, value: string): Promise<boolean> {
    return this.#parts.pipeline.remember([{ name, value }]);
  }

  /** Runs `run` between two transactions. */
  alone<T>(run: () => Promise<T>): Promise<T> {
    return this.#parts.pipeline.alone(run);
  }

  /** The data as it is stored on disk, for backups. */
  stored(at: Pick<StoredOptions, "store" | "readable">): RawData {
    const store = this.#parts.logRepair.waiting(at.store);
    return new RawData({ ...this.#parts, partitions: this.#partitions, layout: this.layout, ...at, store });
  }

  // ---- reading

  read(key: RowKey): Promise<ReadResult> {
    return this.#parts.reader.read(key);
  }

  scan(range: ScanRange, withMarks?: boolean): ReturnType<ReplicaApi["scan"]> {
    return this.#parts.reader.scan(range, withMarks);
  }

  async buckets(withMarks = false): ReturnType<ReplicaApi["buckets"]> {
    return (await this.#buckets.all(withMarks)).filter(this.owners.isListed);
  }

  placeRows(): Promise<void> {
    return this.#options.store.placeRows();
  }

  deletion(key: RowKey): Promise<Deletion | undefined> {
    return this.#parts.reader.deletion(key);
  }

  conflicts(range: OpeningRange, withRemainders?: boolean): ReturnType<ReplicaApi["conflicts"]> {
    return this.#parts.reader.conflicts(range, withRemainders);
  }

  async countConflicts(): Promise<number> {
    if (!this.owners.hidden) return this.#options.store.countConflicts();
    return (await this.conflictCounts()).reduce((sum, { open }) => sum + open, 0);
  }

  async conflictCounts(): Promise<OpeningCount[]> {
    return (await this.#options.store.countOpenings()).filter(this.owners.isListed);
  }

  hashOf(key: RowKey): Uint8Array {
    return this.#parts.pipeline.place(key).keyHash;
  }

  findByHash(keyHash: Uint8Array): Promise<(RowKey & ReadResult) | undefined> {
    return this.#parts.reader.findByHash(keyHash);
  }

  journal(filter: JournalFilter): AsyncIterable<JournalRecord> {
    const { store, env } = this.#options;
    return readIntactJournal(store, env.log, filter, (record) => this.historyFloors.hidesJournalRecord(record));
  }

  writes(partition: number, dots: readonly Dot[]): AsyncIterable<LoggedWrite> {
    return readWrites(this.#parts.store, partition, dots);
  }

  waitFor(seen: readonly PartitionSeen[], timeoutMs: number): Promise<PartitionSeen[]> {
    const known = seen.filter(({ partition }) => partition < this.#partitions.length);
    const missing = this.#parts.waiting.wait(known, timeoutMs);
    if (!seen.some(isSummary)) return missing;
    return Promise.all([missing, this.summaries.unmet(seen.filter(isSummary), timeoutMs)]).then((both) => both.flat());
  }

  noteShownElsewhere(key: RowKey, seen: PartitionSeen): void {
    this.#forwardedReads.note(key, seen);
  }

  connectivity(): ReturnType<ReplicaApi["connectivity"]> {
    const peers = this.readiness.peers();
    if (peers.length === 0) return "partial";
    if (!this.isCaughtUp() && this.readiness.reachablePeers() === peers.length) return "catching-up";
    return peers.every(({ isUp }) => isUp) ? "full" : "partial";
  }

  notEverywhere(seen: readonly PartitionSeen[]): PartitionSeen[] {
    return this.#parts.peers.notEverywhere(seen).filter((part) => !this.summaries.isEverywhere(part));
  }

  unsettledDeletes(bucket: string): PartitionSeen[] {
    return this.#lastDeletes.of(bucket, (seen) => this.notEverywhere(seen));
  }

  changes(...[wants, seen, more, withMarks]: Parameters<ReplicaApi["changes"]>): ChangedKeys {
    const { store } = this.#parts;
    const { env } = this.#options;
    const options = { store, partitions: this.#partitions, owners: this.owners, clock: env.clock, ends: this.ends };
    const isWanted = (key: RowKey): boolean =>
      this.owners.isListed(key) && wants(key) && (withMarks || !isMarkKey(key.key));
    return new ChangedKeys({ ...options, events: this.#eventBus }, isWanted, seen, more);
  }

  seenAtDots(dots: number): Promise<PartitionSeen[] | null> {
    return seenAtDots(this.#logEnd, dots);
  }

  async seenAtSums(sums: WriterSums, timeoutMs: number): Promise<PartitionSeen[] | null> {
    await pollUntil(this.#options.env, () => hasSums(this.#logEnd, sums), timeoutMs);
    return seenAtSums(this.#logEnd, sums);
  }

  get #logEnd(): LogEnd {
    return { store: this.#parts.store, partitions: this.#partitions, lastPos: this.#parts.pipeline.tail.lastPos };
  }

  hint(hint: PeerHint): void {
    for (const peer of this.#parts.peers.outgoing) peer.hint(hint);
  }

  // ---- status and maintenance

  status(): ReplicaStatus {
    return statusOf({ ...this.#parts, partitions: this.#partitions, readiness: this.readiness });
  }

  /** What watermarks prove of each partition. For the simulator's checker. */
  stable(): Partition["stable"][] {
    return this.#partitions.map(({ stable }) => stable);
  }

  /** Another owner's last vectors. Null unless this node has asked for all of them after this time (monotonic ms). */
  shownBy(node: NodeId, afterMs: number): VersionVector[] | null {
    const vectors = this.#partitions.flatMap(({ shown }) => {
      const last = shown.get(node);
      return last && last.askedMs > afterMs ? [last.vector] : [];
    });
    return vectors.length === this.#partitions.length ? vectors : null;
  }

  badEntries(): BadEntry[] {
    return badEntriesOf(this.#partitions);
  }

  heard(): ReturnType<ReplicaApi["heard"]> {
    return this.#parts.peers.outgoing.map((peer) => ({ node: peer.node, region: peer.region, ...peer.lastContact() }));
  }

  readonly sizes = (): ReturnType<ReplicaApi["sizes"]> => sizesOf(this.#options.store);

  /** For a node that is joining: true once it has everything that the owners reported. */
  isCaughtUp(): boolean {
    return this.readiness.isCaughtUp();
  }

  /** For a node that is leaving: true if `written` has all writes and entries that were admitted. */
  get isIdle(): boolean {
    return this.#parts.pipeline.isIdle;
  }

  /** For a node that is leaving: returns the vectors that it has now, for `isHandedOver`. */
  written(): VersionVector[] {
    return this.#parts.peers.written();
  }

  /** For a node that is leaving: true once other nodes have its shares of bounded counters, or if no node takes
   *  them. */
  hasHandedOn(): boolean {
    return this.#parts.escrow.handoff.isDone();
  }

  /** True if everything that this node had when `written` returned `upTo` is on other nodes too. */
  isHandedOver(upTo: readonly VersionVector[]): boolean {
    return this.#parts.peers.isHandedOver(upTo);
  }

  /** For a backup: fetches what each owner has now, if that owner responds. Returns the owners that responded. */
  probeOwners(): Promise<ReadonlySet<NodeId>> {
    return probeOwners(this.#parts);
  }

  async syncNow(): Promise<PeerSync[]> {
    await Promise.all(this.#parts.peers.outgoing.map((peer) => peer.sync(true)));
    return peerViews(this.#parts.peers);
  }

  repair(): RepairProgress {
    return this.#repairs.begin();
  }

  repairProgress(): RepairProgress | null {
    return this.#repairs.progress();
  }

  acceptLoss(isDryRun: boolean): ReturnType<ReplicaApi["acceptLoss"]> {
    return this.#parts.lossAcceptance.run(this.#parts.peers.outgoing, isDryRun);
  }

  /** Truncates entries that the log need not keep. This also runs automatically. */
  cutLog(): Promise<number> {
    return this.#parts.retention.run();
  }

  get logMaxBytes(): number {
    return this.#parts.retention.logMaxBytes;
  }

  subscribe(listener: (event: ReplicaEvent) => void, withMarks?: boolean): () => void {
    return this.#eventBus.subscribe(listener, withMarks);
  }

  #onCommit(published: Published): void {
    this.#parts.waiting.check(published.partitions);
    this.#parts.peers.committed(published);
    this.readiness.committed();
    this.#buckets.committed(published.rows);
    this.bucketBytes.committed(published);
    this.#parts.escrow.committed(published);
    this.#parts.gc.committed(published);
    const { hidden, isListed } = this.owners;
    this.#lastDeletes.committed(published);
    this.#eventBus.committed(hidden ? { ...published, conflicts: published.conflicts.filter(isListed) } : published);
  }

  #onFailure(reason: string): void {
    this.#options.env.log.error("replica.failed", { reason });
    this.#eventBus.emit({ kind: "failed", reason });
    this.#options.onFailure(reason);
  }

  /** Called while a batch reads rows: the leaf is marked before that batch continues. */
  #onBadRow(partition: number, leaf: number): void {
    this.#parts.repair.quarantine(partition, leaf);
    this.#options.env.timers.soon(() => void this.#parts.reader.heal(partition, [leaf]));
  }

  #onLink(peer: NodeId, state: PeerSync["link"], reason: string | undefined): void {
    if (state === "up") this.readiness.linked(peer);
    const link = { peer, state, ...(reason !== undefined && { reason }) };
    this.#options.env.log[state === "up" ? "info" : "warn"]("peer.link", link);
    this.#eventBus.emit({ kind: "link", ...link });
  }
}
