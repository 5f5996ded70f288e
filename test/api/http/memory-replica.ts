import type { Dot, Entry, Hlc, PartitionState, Row, VersionVector } from "../../../crdt/index.ts";
import {
  ActorIndex,
  admitEntry,
  applyEntry,
  EMPTY_ROW,
  emptyPartition,
  encodeEntry,
  encodeRow,
  HLC_ZERO,
  hashKey,
  isEmptyRow,
  lastSeq,
  openRow,
  partitionOf,
  partsOf,
  planWrite,
  rowDigest,
  slotOf,
  tickHlc,
} from "../../../crdt/index.ts";
import { withTraces } from "../../../src/core/conflicts/field-provenance.ts";
import { Policies } from "../../../src/core/conflicts/policy.ts";
import { InternalError, present } from "../../../src/kernel/assert.ts";
import { compareBytes, equalBytes, utf8 } from "../../../src/kernel/bytes.ts";
import { isMarkKey } from "../../../src/kernel/device-mark-keys.ts";
import { makeActorId, type NodeId, nodeOfActor, type Region } from "../../../src/kernel/ids.ts";
import type {
  ClientWrite,
  ClockStatus,
  Deletion,
  Page,
  PartitionSeen,
  ReadResult,
  RepairProgress,
  ReplicaApi,
  ReplicaEvent,
  ReplicaSizes,
  ReplicaStatus,
  Unavailable,
  WriteResult,
} from "../../../src/replica/api.ts";
import { checkGrowth, checkRequest, checkRowSize } from "../../../src/replica/limits/admission.ts";
import { Durability } from "../../../src/replica/peers/durability.ts";
import { ChangedKeys } from "../../../src/replica/read/changed-keys.ts";
import type { LoggedWrite } from "../../../src/replica/read/logged-writes.ts";
import { VectorSummaries } from "../../../src/replica/read/vector-summaries.ts";
import { ReplicaSet } from "../../../src/replica/types/replica-set.ts";
import { VectorWaiters, Waiters } from "../../../src/replica/types/waiters.ts";
import { ConflictTracker } from "../../../src/replica/write/conflict-tracker.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { MemoryConflictIndex } from "../../../src/storage/memory/conflict-index.ts";
import type {
  JournalRecord,
  KeyRange,
  OpeningCount,
  OpeningPlace,
  OpeningRange,
  RowKey,
} from "../../../src/storage/store.ts";
import { MemoryDocuments } from "./memory-documents.ts";
import { doneRepair, healthyPeer, IDLE, recordsOf, seenDots, sizesAt, unlogged } from "./memory-status.ts";
import type { TestEnv } from "./test-env.ts";

interface Stored extends RowKey {
  readonly keyHash: Uint8Array;
  readonly partition: number;
  row: Row;
}

/** A replica on one node and in memory, made of the real rules of crdt/: what the HTTP API is tested against before, and
 *  besides, the one with a disk. Entries pass to others only when a test calls `receiveFrom`. */
export class MemoryReplica implements ReplicaApi {
  readonly historyFloors: ReplicaApi["historyFloors"] = { hidesWrite: () => false };
  readonly deletedValues: ReplicaApi["deletedValues"] = { find: async () => [] };
  readonly stock: ReplicaApi["stock"] = {
    problems: () => ({ records: [], hasMore: false }),
    reclaim: async () => ({ count: 0, counters: [] }),
  };
  readonly ignoredCounts: ReplicaApi["ignoredCounts"] = { recent: () => [] };
  readonly reservations: ReplicaApi["reservations"] = { reserve: async () => null };
  readonly node: NodeId;
  readonly region: Region;
  readonly layout = { partitionBits: 6, leafBits: 4 };
  readonly owners: ReplicaSet;
  /** Nobody else ever acknowledges anything. */
  readonly durability: Durability;
  readonly summaries: VectorSummaries;
  readonly log: Entry[] = [];
  readonly #test: TestEnv;
  readonly #config: Config;
  readonly #partitions: PartitionState[] = Array.from({ length: 64 }, emptyPartition);
  readonly #rows = new Map<string, Stored>();
  readonly documents = new MemoryDocuments((key) => this.read(key));
  readonly #deletions = new Map<string, Deletion>();
  readonly #journal: JournalRecord[] = [];
  readonly #openings = new MemoryConflictIndex([]);
  readonly #listeners = new Set<(event: ReplicaEvent) => void>();
  readonly #actor: ReturnType<typeof makeActorId>;
  #repair: RepairProgress | null = null;
  #hlc: Hlc = HLC_ZERO;
  /** As the node's control plane has them. */
  policies = new Policies(() => null);
  /** What the next writes fail with. */
  refusal: Unavailable | Error | null = null;
  failed: string | undefined;
  /** Whom it waits for after its start. */
  catchingUp: string | null = null;
  /** Of every peer. */
  lagEntries: number | null = 0;
  behindEntries: number | null = 0;
  clock: ClockStatus = { suspect: false, clocks: 3, offsetMs: 4, uncertaintyMs: 20 };
  /** The most rows of one writeAll. */
  largestBatch = 0;
  /** Calls of writeAll. */
  attempts = 0;
  /** Requests inside `waitFor`. */
  waiting = 0;
  readonly #waiting: VectorWaiters;

  constructor(config: Config, test: TestEnv) {
    this.node = config.node.id;
    this.region = config.node.region;
    this.owners = new ReplicaSet(this.node, config.cluster.owners);
    this.#config = config;
    this.#test = test;
    this.#actor = makeActorId(this.node, test.nowMs, test.env.rng.u32());
    this.#waiting = new VectorWaiters(test.env, (partition) => this.#partition(partition).vector);
    this.durability = new Durability({
      env: test.env,
      store: { readLogOf: async () => [] },
      config,
      owners: this.owners,
      partitions: this.#partitions.map((state) => ({ state, acks: new Map(), stable: null })),
      peers: { outgoing: [], acknowledge: () => {}, countsIn: () => true, hurry: () => {}, isRelayed: () => false },
      waiting: this.#waiting,
      waiters: new Waiters(test.env),
    });
    const actors = new ActorIndex();
    const partitions = this.#partitions.map((state) => ({ state, stable: null, actors }));
    const logEnd = () => ({ store: { readLog: async () => [] }, partitions, lastPos: 0 });
    this.summaries = new VectorSummaries({
      env: test.env,
      owners: this.owners,
      partitions,
      logEnd,
      durability: this.durability,
    });
  }

  readonly ends = { nowMs: () => this.#test.nowMs, earliestNowMs: () => this.#test.nowMs };

  readonly readiness = {
    check: () => ({
      ready: this.catchingUp === null,
      ...(this.catchingUp !== null && { warning: `catching up with ${this.catchingUp}` }),
    }),
  };

  actor(): ReturnType<typeof makeActorId> {
    return this.#actor;
  }

  async write(request: ClientWrite): Promise<WriteResult> {
    const [result] = await this.writeAll([request]);
    if (result === undefined || result instanceof Error) throw result ?? new InternalError("a result per request");
    return result;
  }

  runProgram(): never {
    throw new Error("no route of the HTTP API runs a program");
  }

  async writeAll(requests: readonly ClientWrite[]): Promise<(WriteResult | Error)[]> {
    await Promise.resolve();
    this.attempts += 1;
    this.largestBatch = Math.max(this.largestBatch, requests.length);
    if (this.refusal) throw this.refusal;
    return requests.map((request) => {
      try {
        return this.#writeOne(request);
      } catch (error) {
        return error instanceof Error ? error : new Error(String(error));
      }
    });
  }

  #writeOne(request: ClientWrite): WriteResult {
    const { limits } = this.#config;
    checkRequest(request, limits);
    const stored = this.#at(request);
    request.guard?.(stored.row);
    const partition = this.#partition(stored.partition);
    const plan = planWrite(stored.row, request.ops, seenDots(stored.row, request.seen), this.#actor);
    const { removes } = plan;
    const isMerged = this.policies.of(request.bucket, request.key).name === "json-merge";
    const adds = isMerged ? withTraces(stored.row, plan) : plan.adds;
    if (adds.length === 0 && removes.length === 0) {
      request.judge?.check(request, { before: stored.row, after: stored.row, endsSooner: false });
      return this.#result(stored, []);
    }
    this.#hlc = tickHlc(this.#hlc, this.#test.nowMs);
    const { author, reason, bucket, key } = request;
    const first = partition.vector.seq(this.#actor) + 1;
    const stamp = { hlc: this.#hlc, author, suspect: false, ...(reason !== undefined && { reason }) };
    const asked = request.requestId === undefined ? {} : { requestId: request.requestId };
    const entry: Entry = { actor: this.#actor, first, bucket, key, adds, removes, stamp, ...asked };
    const before = stored.row;
    const trial = openRow(before);
    applyEntry({ ...partition, vector: partition.vector.copy() }, trial, entry);
    request.judge?.check(request, { before, after: trial, endsSooner: false });
    checkGrowth(before, trial, request.ops, limits);
    checkRowSize(encodeRow(before).length, encodeRow(trial).length, limits);
    this.#apply(entry);
    const length = lastSeq(entry) - entry.first + 1;
    const taken = Array.from({ length }, (_, i) => ({ actor: this.#actor, seq: entry.first + i }));
    return this.#result(this.#at(request), taken);
  }

  #result(stored: Stored, dots: WriteResult["dots"]): WriteResult {
    return {
      row: stored.row,
      keyHash: stored.keyHash,
      digest: rowDigest(this.#test.env.sha256, this.#config.cluster.salt, stored.keyHash, stored.row),
      partition: stored.partition,
      dots,
      isRepeated: false,
      stamp: null,
      vector: this.#partition(stored.partition).vector.copy(),
    };
  }

  #partition(id: number): PartitionState {
    return present(this.#partitions[id], "64 partitions");
  }

  #at({ bucket, key }: RowKey): Stored {
    const known = this.#rows.get(`${bucket}\0${key}`);
    if (known) return known;
    const keyHash = this.hashOf({ bucket, key });
    return { bucket, key, keyHash, partition: partitionOf(slotOf(keyHash), this.layout), row: EMPTY_ROW };
  }

  #apply(entry: Entry): void {
    const stored = this.#at(entry);
    const name = `${entry.bucket}\0${entry.key}`;
    const before = stored.row;
    const row = openRow(before);
    applyEntry(this.#partition(stored.partition), row, entry);
    stored.row = row;
    if (isEmptyRow(row)) this.#rows.delete(name);
    else this.#rows.set(name, stored);
    this.log.push(entry);
    const parts = partsOf(entry);
    this.documents.add(entry, parts);
    if (parts.length > 0) this.#emit({ kind: "edited", key: entry, parts });
    if (row.cells.size === 0 && before.cells.size > 0) {
      const { author, reason, hlc } = entry.stamp;
      const node = nodeOfActor(entry.actor);
      this.#deletions.set(name, { author, node, atMs: hlc.ms, entry, ...(reason !== undefined && { reason }) });
    }
    const { env, nowMs } = this.#test;
    const book = new ConflictTracker(env.sha256, (node) => this.owners.regions.get(node), nowMs);
    book.note({ id: name, place: stored, row: before }, row, entry);
    const { journal, openings } = book.commit(() => this.#journal.length + 1);
    this.#journal.unshift(...journal);
    for (const { opening, ...key } of openings) this.#openings.put(key, opening);
    const local = entry.actor === this.#actor;
    this.#emit({ kind: "committed", key: entry, partition: stored.partition, local, row, isThinned: false });
    for (const change of book.changes()) this.#emit({ kind: "conflict", change });
  }

  #emit(event: ReplicaEvent): void {
    for (const listener of this.#listeners) listener(event);
  }

  /** Takes what the other one wrote and this one lacks. */
  receiveFrom(other: MemoryReplica): void {
    for (const entry of other.log)
      if (admitEntry(this.#partition(this.#at(entry).partition), entry) === "next") this.#apply(entry);
    this.#waiting.check([...this.#partitions.keys()]);
  }

  changes(...[wants, seen, more]: Parameters<ReplicaApi["changes"]>): ChangedKeys {
    return new ChangedKeys(unlogged(this.#partitions, this.owners, this.#test), wants, seen, more);
  }
  readonly seenAtDots = async (): Promise<null> => null;
  /** How old its copy is. No peer ever sends it a watermark. */
  stalenessMs: number | null = 1_500;
  readonly watermarks: ReplicaApi["watermarks"] = {
    stalenessMs: () => this.stalenessMs,
    reach: async () => this.owners.others.map(({ id, region }) => ({ id, region, stalenessMs: this.stalenessMs })),
  };
  readonly seenAtSums = async (): Promise<null> => null;
  hint(): void {}
  noteShownElsewhere(): void {}
  readonly heard: ReplicaApi["heard"] = () => [];
  readonly receive: ReplicaApi["receive"] = async () => ({ gaps: [] });

  async read(key: RowKey): Promise<ReadResult> {
    await Promise.resolve();
    return this.#readOf(this.#at(key));
  }

  #readOf({ row, keyHash, partition }: Stored): ReadResult {
    const vector = this.#partition(partition).vector.copy();
    return { row, keyHash, digest: undefined, partition, contextVector: vector, sessionVector: vector };
  }

  async scan({ bucket, prefix, after, limit }: KeyRange, withMarks = false): Promise<Page> {
    await Promise.resolve();
    const rows = this.#sorted()
      .filter((row) => row.bucket === bucket && row.key.startsWith(prefix) && row.row.cells.size > 0)
      .filter(({ key }) => withMarks || !isMarkKey(key))
      .filter(({ key }) => after === undefined || compareBytes(utf8(key), utf8(after)) > 0);
    return this.#pageOf(rows, limit);
  }

  #pageOf(found: readonly Stored[], limit: number): Page {
    const rows = found.slice(0, limit).map((row) => ({ bucket: row.bucket, key: row.key, ...this.#readOf(row) }));
    return { rows, next: found.length > limit ? (rows.at(-1) ?? null) : null };
  }

  #sorted(): Stored[] {
    return [...this.#rows.values()].sort(
      (a, b) => compareBytes(utf8(a.bucket), utf8(b.bucket)) || compareBytes(utf8(a.key), utf8(b.key)),
    );
  }

  async buckets(): Promise<{ bucket: string; rows: number }[]> {
    await Promise.resolve();
    const counts = new Map<string, number>();
    for (const { bucket, key } of this.#sorted())
      if (!isMarkKey(key)) counts.set(bucket, (counts.get(bucket) ?? 0) + 1);
    return [...counts].map(([bucket, rows]) => ({ bucket, rows }));
  }

  async deletion({ bucket, key }: RowKey): Promise<Deletion | undefined> {
    await Promise.resolve();
    return this.#deletions.get(`${bucket}\0${key}`);
  }

  connectivity(): "partial" {
    return "partial";
  }

  readonly written = (): VersionVector[] => this.#partitions.map(({ vector }) => vector.copy());

  unsettledDeletes(): PartitionSeen[] {
    return [];
  }

  notEverywhere(seen: readonly PartitionSeen[]): PartitionSeen[] {
    return [...seen];
  }

  async waitFor(seen: readonly PartitionSeen[], timeoutMs: number): Promise<PartitionSeen[]> {
    this.waiting += 1;
    const missing = await this.#waiting.wait(seen, timeoutMs);
    this.waiting -= 1;
    return missing;
  }

  async conflicts(range: OpeningRange): Promise<Page<OpeningPlace>> {
    await Promise.resolve();
    const found = this.#openings.list(range);
    const rows = found.slice(0, range.limit).map((place) => ({ ...place, ...this.#readOf(this.#at(place)) }));
    return { rows, next: found.length > range.limit ? (found[range.limit - 1] ?? null) : null };
  }

  async conflictCounts(): Promise<readonly OpeningCount[]> {
    return this.#openings.count();
  }

  async countConflicts(): Promise<number> {
    await Promise.resolve();
    return this.#openings.count().reduce((sum, { open }) => sum + open, 0);
  }

  async *writes(partition: number, dots: readonly Dot[]): AsyncGenerator<LoggedWrite> {
    const wrote = ({ actor, seq }: Dot, entry: Entry): boolean =>
      entry.actor === actor && entry.first <= seq && seq <= lastSeq(entry) && this.#at(entry).partition === partition;
    for (const dot of dots) {
      const entry = this.log.find((one) => wrote(dot, one)) ?? null;
      yield { dot, entry, bytes: entry ? encodeEntry(entry).length : 0 };
    }
  }

  hashOf({ bucket, key }: RowKey): Uint8Array {
    return hashKey(this.#test.env.sha256, this.#config.cluster.salt, bucket, key);
  }

  async findByHash(keyHash: Uint8Array): Promise<(RowKey & ReadResult) | undefined> {
    await Promise.resolve();
    const found = this.#sorted().find((row) => equalBytes(row.keyHash, keyHash));
    return found && { bucket: found.bucket, key: found.key, ...this.#readOf(found) };
  }

  async *journal({
    key,
    beforeSeq = Infinity,
    limit,
  }: Parameters<ReplicaApi["journal"]>[0]): AsyncGenerator<JournalRecord> {
    await Promise.resolve();
    yield* this.#journal
      .filter((record) => !key || (record.bucket === key.bucket && record.key === key.key))
      .filter(({ seq }) => seq < beforeSeq)
      .slice(0, limit);
  }

  status(): ReplicaStatus {
    const rows = [...this.#rows.values()].filter(({ row }) => row.cells.size > 0);
    return {
      ...recordsOf(rows, this.#partitions, this.#test),
      actor: this.#actor,
      peers: this.owners.others.map(({ id, region }) => ({
        ...healthyPeer(id, region, this.#test),
        lagEntries: this.lagEntries,
        behindEntries: this.behindEntries,
        stalenessMs: this.stalenessMs,
      })),
      ready: this.failed === undefined && this.catchingUp === null,
      behindEntries: this.behindEntries,
      ...(this.failed !== undefined && { failed: this.failed }),
      ...IDLE,
      writes: this.log.length,
      clock: this.clock,
    };
  }

  readonly sizes = async (): Promise<ReplicaSizes> => sizesAt(this.#test);

  async syncNow(): Promise<ReplicaStatus["peers"][number][]> {
    await Promise.resolve();
    return [...this.status().peers];
  }

  repair(): RepairProgress {
    this.#repair ??= doneRepair(this.#test);
    return this.#repair;
  }

  readonly repairProgress = (): RepairProgress | null => this.#repair;
  readonly acceptLoss = async () => ({ leaves: 0, lost: [], fromPeers: [], unnamed: 0, problems: [] });

  subscribe(listener: (event: ReplicaEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Those of the node itself, from when it was made. */
  ownListeners = 0;
  get listeners(): number {
    return this.#listeners.size - this.ownListeners;
  }
}
