import {
  type ChangedKeys,
  type PartitionSeen,
  type ReadResult,
  StoreFailedError,
  Unavailable,
} from "../../replica/api.ts";
import { Signal } from "../../runtime/async/signal.ts";
import { nextTurn } from "../../runtime/async/sleep.ts";
import type { OpeningPlace, RowKey } from "../../storage/store.ts";
import { mustHaveSeen } from "../consistency/session.ts";
import { reachBound } from "../consistency/staleness.ts";
import type { TimedBound, TimedSession } from "./api.ts";
import { type Copied, type KeptTable, TableDamaged, type TableSink, type Watermark } from "./backend.ts";
import { ChangeBatch } from "./change-batch.ts";
import { CommitRouter } from "./commit-router.ts";
import { RowBound } from "./row-bound.ts";
import { type Found, type TableRow, tableRow } from "./rows.ts";
import { seenInShard, sessionIsLate } from "./sessions.ts";
import { type MaterializerParts, type TableMaterializer, tableIsLate } from "./table-state.ts";
import { WatermarkSchedule } from "./watermark-schedule.ts";
import { decodeVectors, seenOf, UNFILLED } from "./watermarks.ts";

// Incremental maintenance of a materialized view, from the replica's change feed.

const PAGE = { limit: 500, maxBytes: 2 ** 20 };
/** A single change is written at once. Changes within this time after it are written together. */
const BATCH_WINDOW_MS = 20;
/** How long to pause after each page while others write, as a multiple of the time that the page took. */
const PAUSE_FACTOR = 5;
const RETRY_MS = 1_000;
const MOVED_POLL_MS = 100;
const READY_POLL_MS = 100;
/** While nodes compare clocks, the time by which records expire may go back by less than this. */
const SET_BACK_MS = 1_000;
/** How far the expiry time in the file may lag behind. Records that expired in between are rechecked after each start. */
const AHEAD_MS = 30_000;
/** Characters in one transaction. A larger change is written in several, and meanwhile the table serves no queries. */
const BATCH_SIZE_MAX = 2 ** 24;

/** Keeps one table in sync with its records: reads all of them once, then follows their changes. */
export class Materializer implements TableMaterializer {
  readonly table: KeptTable;
  readonly #parts: MaterializerParts;
  #changes: ChangedKeys;
  #file: TableSink | null = null;
  #policies = "";
  /** Records whose rows are out of date: they wait to be read, or are damaged until repair heals them. */
  readonly #stale = new Map<string, RowKey>();
  #seen: readonly PartitionSeen[] = [];
  readonly #schedule: WatermarkSchedule;
  /** The last watermark in the file. Null while the file is missing records. */
  #lastWatermark: Watermark | null = null;
  readonly #bound = new RowBound();
  /** The latest time by which a record was left out because it had expired. */
  #expiredUpToMs = 0;
  readonly #router: CommitRouter;
  readonly #unsubscribe: () => void;
  /** The replica's count of commits at the last page. */
  #commitsAtPage: number;
  /** How many changes of the table's records were noted, and how many of them were applied to the rows. */
  #noted = 0;
  #applied = 0;
  readonly #progress = new Signal();
  readonly #wakeup = new Signal();
  readonly #stopping = new Signal();
  #stopped = false;
  readonly #ended: Promise<void>;
  /** True if the rows are a consistent snapshot of all records. */
  isReady = false;
  isCatchingUp = false;
  /** False if the replica was not ready when the last changes were taken, or had part of an atomic batch (I17). */
  #wasWhole = false;
  #isDamaged = false;
  /** True once all records were read. Applying the changes known by then completes the table. */
  #isFilled = false;
  /** True after a start, when nobody has reported which records expired before. */
  #areExpiriesUnknown = false;
  problem: string | null = null;
  done = 0;
  total = 0;

  constructor(parts: MaterializerParts, table: KeptTable) {
    this.#parts = parts;
    this.table = table;
    this.#changes = parts.replica.changes((key) => this.#wants(key), null);
    this.#router = CommitRouter.of(parts.replica, parts.env.timers);
    this.#commitsAtPage = this.#router.commits;
    this.#schedule = new WatermarkSchedule(parts.env.clock, this.#router);
    this.#unsubscribe = this.#router.add(table.declaration, {
      onCommit: (key) => {
        this.#noted += 1;
        this.#changes.noteCommit(key);
        this.wake();
      },
      onTick: (isWhole) => {
        if (!isWhole || this.#schedule.isDue || this.#isSetBack || !this.#changes.reachesBack()) this.wake();
      },
    });
    this.#ended = this.#run();
  }

  /** Records that have changed, but whose rows still show their earlier state. */
  get behind(): number {
    return this.#stale.size;
  }

  async reach(bound: TimedBound): Promise<readonly string[]> {
    const { env, replica } = this.#parts;
    const untilMs = env.clock.monotonicMs() + bound.timeoutMs;
    const late = await reachBound(replica, bound, bound.timeoutMs);
    await this.#reachReplica(untilMs, (why) => tableIsLate(this.table, bound, why));
    return late;
  }

  async reachSession(session: TimedSession): Promise<void> {
    const untilMs = this.#parts.env.clock.monotonicMs() + session.timeoutMs;
    await mustHaveSeen(this.#parts, seenInShard(session.seen, 0), session.timeoutMs);
    await this.#reachReplica(untilMs, (why) => sessionIsLate(this.table, session, why));
  }

  /** Waits until the rows reflect all that the replica has committed by now. */
  async #reachReplica(untilMs: number, errorOf: (why: string) => Error): Promise<void> {
    const { env, mayHaveMoved } = this.#parts;
    const noted = this.#noted;
    const isMoving = (): boolean => mayHaveMoved?.(this.table) ?? false;
    while (!this.isReady || this.#applied < noted || isMoving()) {
      const leftMs = Math.ceil(untilMs - env.clock.monotonicMs());
      if (leftMs <= 0) throw errorOf(isMoving() ? "is moving to another home" : "is still applying changes");
      await this.#progress.waitAtMost(env.timers, Math.min(leftMs, READY_POLL_MS));
    }
  }

  /** Wakes the maintenance loop, because something may have changed. */
  wake(): void {
    this.#wakeup.notify();
  }

  /** Called if the table's file can't be read: the table is then built again. */
  damage(): void {
    this.#isDamaged = true;
    this.isReady = false;
    this.wake();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#file?.endCopy();
    this.#stopping.notify();
    this.wake();
    await this.#ended;
  }

  #wants({ bucket, key }: RowKey): boolean {
    const { declaration } = this.table;
    return bucket === declaration.bucket && key.startsWith(declaration.prefix ?? "");
  }

  async #run(): Promise<void> {
    while (!this.#stopped)
      try {
        await this.#follow(await this.#open());
      } catch (error) {
        if (error instanceof StoreFailedError) break;
        await this.#failed(error);
      }
    this.#unsubscribe();
    await this.#close();
  }

  async #failed(error: unknown): Promise<void> {
    if (error instanceof TableDamaged) this.damage();
    const problem = error instanceof Error ? error.message : String(error);
    if (problem !== this.problem) this.#parts.env.log.warn("queries.table-waits", { table: this.table.table, problem });
    this.problem = problem;
    this.#parts.onChange(this);
    await this.#pause(RETRY_MS);
  }

  async #open(): Promise<TableSink> {
    if (this.#isDamaged) {
      this.#isFilled = false;
      await this.#close();
      await this.#parts.files.remove(this.table);
      this.#isDamaged = false;
    }
    if (this.#file) return this.#file;
    this.#file = await this.#parts.files.open(this.table);
    const { watermark } = this.#file;
    const short = watermark && seenOf(watermark);
    const seen = short && (await this.#parts.replica.summaries.expand(short, 0));
    const bound = decodeVectors(this.#file.bound);
    if (!watermark || !seen || !this.#hasAllOf([...seen, ...bound])) return this.#file;
    this.#bound.restart(seen);
    for (const part of bound) this.#bound.raise(part);
    this.#changes = this.#parts.replica.changes((key) => this.#wants(key), seen);
    this.#policies = watermark.policies;
    this.#expiredUpToMs = watermark.endedMs ?? 0;
    this.#areExpiriesUnknown = true;
    for (const key of this.#file.doubted ?? []) this.#stale.set(key, { bucket: this.table.declaration.bucket, key });
    this.#lastWatermark = watermark;
    this.#isFilled = true;
    return this.#file;
  }

  /** True if this node has all data that the table has seen. If not, the data was emptied or rolled back. */
  #hasAllOf(seen: readonly PartitionSeen[]): boolean {
    const now = new Map(this.#changes.seen.map(({ partition, vector }) => [partition, vector]));
    return seen.every(({ partition, vector }) => now.get(partition)?.reaches(vector));
  }

  async #close(): Promise<void> {
    const file = this.#file;
    this.#file = null;
    const isComplete = this.isReady && !this.#isDamaged && this.#stale.size === 0;
    if (isComplete) await file?.write([], [], this.#watermark()).catch(() => {}); // the log still has these changes
    await file?.close().catch(() => {}); // closing writes nothing that is needed
  }

  async #follow(file: TableSink): Promise<void> {
    while (!this.#stopped && !this.#isDamaged)
      // Each read would be refused, and thousands of records may arrive in snapshots.
      if (this.#parts.replica.owners.notServing !== null) await this.#pause(RETRY_MS);
      else if (!this.#isFilled || !this.#changes.reachesBack()) await this.#fill(file);
      else if (this.#policies !== this.#policiesNow) await this.#reapplyPolicies(file);
      else if (this.#areExpiriesUnknown || this.#isSetBack) await this.#recheckExpiries(file);
      else if (!this.isReady || this.#changes.isWaiting || this.#stale.size > 0) await this.#applyChanges(file);
      else await this.#idle(file);
  }

  get #isSetBack(): boolean {
    return this.#parts.replica.ends.nowMs() < this.#expiredUpToMs - SET_BACK_MS;
  }

  /** Rechecks records that expired unnoticed, and those that are valid again because the clock was set back. */
  async #recheckExpiries(file: TableSink): Promise<void> {
    const { ends } = this.#parts.replica;
    const [nowMs, endedMs] = [ends.nowMs(), this.#expiredUpToMs];
    this.#expiredUpToMs = nowMs;
    // If the clock was ahead before this start, nobody knows since when.
    const fromMs = this.#areExpiriesUnknown ? 0 : Math.min(nowMs, endedMs);
    for await (const keys of ends.between(fromMs, Math.max(nowMs, endedMs))) {
      for (const key of keys) if (this.#wants(key)) this.#stale.set(key.key, key);
      await this.#catchUp(file);
      if (this.#stopped) return;
    }
    this.#areExpiriesUnknown = false;
  }

  get #policiesNow(): string {
    return this.#parts.policies.fingerprintOf(this.table.declaration.bucket);
  }

  /** Reads all records. Changes that happen from the first page on are applied afterwards, so the table ends in the current
   *  state. Until then its rows are not a consistent snapshot. */
  async #fill(file: TableSink): Promise<void> {
    const { replica } = this.#parts;
    const { bucket } = this.table.declaration;
    this.isReady = false;
    this.isCatchingUp = false;
    this.#isFilled = false;
    this.#lastWatermark = null;
    this.#seen = this.#changes.restart();
    this.#bound.restart(this.#seen);
    this.#policies = this.#policiesNow;
    this.#stale.clear();
    // Otherwise, if the node stopped meanwhile, it could take these rows for those of the earlier watermark.
    await file.write([], [], UNFILLED, []);
    this.done = 0;
    this.total = (await replica.buckets()).find((count) => count.bucket === bucket)?.rows ?? 0;
    const shouldCopy = this.total >= this.#parts.files.copiesFrom;
    if (shouldCopy) await replica.placeRows();
    for (let next: string | null | undefined; next !== null;) {
      if (this.#stopped || this.#isDamaged) return;
      const after = next ?? null;
      const page = shouldCopy ? await file.copy(after) : null;
      const copied = page ?? (this.#stopped ? null : await this.#scanPage(file, after));
      if (copied === null) return;
      const unclear = copied.unclear.map((key) => ({ bucket, key }));
      for (const key of unclear) this.#stale.set(key.key, key);
      const batch = new ChangeBatch();
      await this.#read(unclear, batch);
      await this.#write(file, batch);
      this.done += copied.looked;
      next = copied.next;
      this.#parts.onChange(this);
    }
    this.#isFilled = true;
    this.#areExpiriesUnknown = false;
    this.#schedule.expedite();
  }

  /** Reads records through the node in small steps, for tables that can't be copied. */
  async #scanPage(file: TableSink, after: string | null): Promise<Copied> {
    const { bucket, prefix = "" } = this.table.declaration;
    const startedMs = this.#parts.env.clock.monotonicMs();
    const page = await this.#parts.replica.scan({ bucket, prefix, ...PAGE, ...(after !== null && { after }) });
    const next = page.next?.key ?? null;
    await file.fill(
      after,
      next,
      page.rows.flatMap((row) => this.#row(row.key, row) ?? []),
    );
    await this.#rest(startedMs);
    return { looked: page.rows.length, next, unclear: [] };
  }

  /** Pauses to give other writes priority. */
  async #rest(startedMs: number): Promise<void> {
    const busy = this.#router.commits > this.#commitsAtPage;
    this.#commitsAtPage = this.#router.commits;
    if (busy) await this.#pause(PAUSE_FACTOR * (this.#parts.env.clock.monotonicMs() - startedMs));
    else await nextTurn(this.#parts.env.timers);
  }

  /** Updates rows after a change of policy. Only records in conflict can get another winner. */
  async #reapplyPolicies(file: TableSink): Promise<void> {
    const { bucket, prefix = "" } = this.table.declaration;
    const policies = this.#policiesNow;
    for (let after: OpeningPlace | null | undefined; after !== null && !this.#stopped;) {
      const of = { order: "key", bucket, prefix, tags: [], ...PAGE } as const;
      const { rows, next } = await this.#parts.replica.conflicts({ ...of, ...(after && { after }) });
      for (const { key } of rows) this.#stale.set(key, { bucket, key });
      await this.#catchUp(file);
      after = next;
    }
    if (this.#stopped) return;
    this.#policies = policies;
    this.#schedule.expedite();
  }

  async #applyChanges(file: TableSink): Promise<void> {
    await this.#catchUp(file);
    if (this.#stopped || !this.#changes.reachesBack()) return;
    if (!this.#wasWhole) return this.#pause(READY_POLL_MS);
    if (this.#stale.size === 0) await this.#writeWatermarkIfDue(file);
    if (!this.isReady) {
      this.isReady = true;
      this.isCatchingUp = false;
      this.#parts.onChange(this);
    }
    await this.#pause(this.#stale.size > 0 ? RETRY_MS : BATCH_WINDOW_MS);
  }

  /** Advances the table to a later snapshot in one transaction, so that records which changed together appear together. Records that
   *  change while others are read are read again, until none has changed. */
  async #catchUp(file: TableSink): Promise<void> {
    let batch = new ChangeBatch();
    let noted = 0;
    for (let isComplete = false; !isComplete;) {
      noted = this.#noted;
      const { keys, seen } = await this.#take(file);
      if (!this.#changes.reachesBack()) return; // all records will be read again
      for (const key of keys) this.#stale.set(key.key, key);
      const wanted = batch.size === 0 ? [...this.#stale.values()] : keys;
      isComplete = true;
      for (let i = 0; i < wanted.length; i += PAGE.limit) {
        await this.#read(wanted.slice(i, i + PAGE.limit), batch);
        if (this.#stopped) return;
        if (batch.size < BATCH_SIZE_MAX) continue;
        file.tear?.();
        this.isReady = false;
        await this.#write(file, batch);
        batch = new ChangeBatch();
        isComplete = false;
      }
      this.#seen = seen;
      isComplete &&= !this.#changes.hasAnyChanged(batch.keys);
    }
    await this.#write(file, batch);
    if (this.#stale.size === 0 && !this.#stopped) this.#applied = noted;
    this.#progress.notify();
  }

  /** A table keeps applying changes while its replica catches up. But it serves no queries until it has reached a moment at which the
   *  replica was whole: the replica is ready earlier than the table, which may still have half of an atomic batch then. */
  #take(file: TableSink): ReturnType<ChangedKeys["take"]> {
    this.#wasWhole = this.#parts.replica.readiness.check(true).ready;
    if (!this.#wasWhole && !this.isCatchingUp) {
      file.tear?.();
      this.isCatchingUp = true;
      this.isReady = false;
    }
    return this.#changes.take();
  }

  /** Reads records, except damaged ones that can't be healed now. */
  async #read(keys: readonly RowKey[], batch: ChangeBatch): Promise<void> {
    const { ends } = this.#parts.replica;
    const beganMs = ends.nowMs(); // a clock may be set back meanwhile
    const records = await Promise.all(keys.map((key) => this.#find(key)));
    this.#expiredUpToMs = Math.max(this.#expiredUpToMs, beganMs, ends.nowMs());
    for (const [i, key] of keys.entries()) {
      const found = records[i];
      if (found) batch.set(key, this.#row(key.key, found));
    }
    // Most records of a partition were read at the same vector.
    const readAt = new Map(
      records.flatMap((found) => (found ? [[found.sessionVector, found.partition] as const] : [])),
    );
    for (const [vector, partition] of readAt) this.#bound.raise({ partition, vector });
  }

  async #find(key: RowKey): Promise<ReadResult | null> {
    try {
      return await this.#parts.replica.read(key);
    } catch (error) {
      if (error instanceof Unavailable) return null;
      throw error;
    }
  }

  async #write(file: TableSink, batch: ChangeBatch): Promise<void> {
    // A table must not reflect the deletions by which a home drops its replica of a bucket that has moved.
    while (this.#parts.mayHaveMoved?.(this.table) && (!this.isReady || batch.gone.length > 0)) {
      if (this.#stopped) return;
      await this.#pause(MOVED_POLL_MS);
    }
    if (batch.size === 0 && this.problem === null) return;
    await file.write(batch.rows, batch.gone, this.#watermarkWithExpiry(), this.#bound.stored);
    this.#schedule.noteRows();
    const keys = batch.keys.map(({ key }) => key);
    for (const key of keys) this.#stale.delete(key);
    const wasHealthy = this.isReady && this.problem === null;
    this.problem = null;
    this.#parts.onChange(this, wasHealthy ? keys : undefined);
  }

  /** If a clock is hours ahead, records are left out too early. They must come back even after a crash, so the file stores the
   *  time by which they were left out. */
  #watermarkWithExpiry(): Watermark | null {
    if (this.#lastWatermark === null || this.#expiredUpToMs < (this.#lastWatermark.endedMs ?? 0) + AHEAD_MS)
      return null;
    this.#lastWatermark = { ...this.#lastWatermark, endedMs: this.#expiredUpToMs };
    return this.#lastWatermark;
  }

  #row(key: string, found: Found): TableRow | null {
    const { declaration } = this.table;
    return tableRow(declaration, key, found, this.#parts.policies.of(declaration.bucket, key));
  }

  /** Waits for a change. Also saves the table's position before the log is truncated past it. */
  async #idle(file: TableSink): Promise<void> {
    if (this.#applied === this.#noted) await this.#wakeup.wait();
    if (this.#changes.isWaiting || !this.#changes.reachesBack()) return;
    const noted = this.#noted;
    const { keys, seen } = await this.#take(file);
    for (const key of keys) this.#stale.set(key.key, key);
    if (this.#stale.size === 0) this.#applied = noted;
    this.#seen = seen;
    if (keys.length === 0 && this.#wasWhole && !this.#stopped) await this.#writeWatermarkIfDue(file);
  }

  async #writeWatermarkIfDue(file: TableSink): Promise<void> {
    if (!this.#schedule.isDue) return;
    this.#schedule.noteWatermark();
    await file.write([], [], this.#watermark());
    this.#bound.rebase(this.#seen);
  }

  #watermark(): Watermark {
    const seen = this.#parts.replica.summaries
      .shorten(this.#seen)
      .map(({ partition, vector }) => [partition, vector.encode()] as const);
    this.#lastWatermark = { seen, policies: this.#policies, endedMs: this.#expiredUpToMs };
    return this.#lastWatermark;
  }

  async #pause(ms: number): Promise<void> {
    if (!this.#stopped) await this.#stopping.waitAtMost(this.#parts.env.timers, ms);
  }
}
