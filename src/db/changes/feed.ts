import { compareDots, type Dot, dotKey } from "../../../crdt/index.ts";
import { concatBytes, toHex, utf8 } from "../../kernel/bytes.ts";
import { isMarkKey, markKey } from "../../kernel/device-mark-keys.ts";
import type { ChangedKeys, FeedPosition, PartitionSeen, ReadResult, TakenKeys } from "../../replica/api.ts";
import type { Timer } from "../../runtime/env/env.ts";
import { covers, scanning } from "../../security/auth/covered-keys.ts";
import type { OpeningPlace, RowKey } from "../../storage/store.ts";
import { mayContinue } from "../consistency/readiness.ts";
import { HEARTBEAT_MS } from "../event-queue.ts";
import type { LocalShard } from "../local-shard.ts";
import { editMarksOf } from "../records/edits/marks.ts";
import { RecordNames } from "../records/edits/names.ts";
import { vectorOf } from "../records/seen.ts";
import { isServedBy } from "../router/bucket-home.ts";
import { type LaneName, PAGE_COPIES, type Page } from "../stream-memory.ts";
import { type FeedCheckpoint, policyHash, type Scope } from "../tokens/feed-token.ts";
import { toJson } from "../values/json.ts";
import { viewsOfPhases } from "../values/record-line.ts";
import type { Found } from "../values/record-view.ts";
import { rfc3339 } from "../values/rfc3339.ts";
import { CountedKeys } from "./counted-keys.ts";
import { editsEvent } from "./edit-events.ts";
import type { Form } from "./feed-forms.ts";
import { encodeText, type FeedText, TextBuilder } from "./feed-text.ts";
import { type Following, followScope } from "./followers.ts";
import { batchMarkEvent } from "./old-formats/batch-marks.ts";
import { recordEvent } from "./record-event.ts";
import { SharedEvents } from "./shared-events.ts";

// The change feed of one replica: a snapshot, then the current value of each changed record. Readers pull, so a slow reader costs only a
// set of changed keys, and one page.

const ID_BYTES = 16;

const PAGE = { limit: 200, maxBytes: 2 ** 20 };
/** The streams' memory has room for this many pages, so that a small node can serve hundreds of slow readers. */
const PAGES_IN_MEMORY = 512;
/** Measured: what a feed takes besides its pages, its keys and its reader's rules. Its owner counts this. */
export const FEED_BYTES = 12_000;
/** More than a device has: one mark for each shard that its bucket has lived in. */
const MARKS = { limit: 1_000, maxBytes: 2 ** 20 };
/** How long this node waits for changes that a reader has already seen at another node. Connected nodes need less. Higher: readers wait
 *  longer for changes during a network partition. Lower: more readers briefly get an older value. */
const ARRIVAL_MS = 500;
/** How often a reader whose records don't change gets a new token. With a newer token less must be sent again. */
const TOKEN_MS = 5 * 60_000;

/** A phase is the time between two expiries of a record's values. Each phase repeats the values that are left, so more of them would
 *  multiply the size of a device's event. */
const LATER_PHASES_MAX = 8;

/** The next part of a reader's stream. An empty chunk is a heartbeat. */
export interface FeedChunk<Position = FeedCheckpoint> {
  /** A snapshot begins. */
  readonly isSnapshot?: boolean | undefined;
  /** The reason for that snapshot is that the reader has seen writes which no node has any more. */
  readonly isLost?: boolean | undefined;
  /** Where a reader resumes if it disconnects during or after the text. */
  readonly before?: Position | undefined;
  /** Records and deletions, in the reader's output format. */
  readonly text: FeedText;
  /** The lane in which the text counts. */
  readonly lane?: LaneName | undefined;
  /** After this text the reader has the records as they were at one moment, and resumes from this position. */
  readonly after?: Position | undefined;
}

export interface FeedOptions {
  readonly scope: Scope;
  readonly form: Form;
  readonly from: FeedCheckpoint | "snapshot" | "now";
  /** The reader's position before this snapshot. A device keeps its own edits, so it must learn which of them this node is missing. */
  readonly beforeSnapshot?: FeedPosition | undefined;
  /** The approximate size limit of a chunk, if it is less than this node's own. */
  readonly pieceBytes?: number;
}

/** The approximate size limit of what one reader gets at a time. */
export function feedPageBytes({ streamMemory }: LocalShard): number {
  return Math.min(PAGE.maxBytes, Math.floor(streamMemory.bytesMax / PAGES_IN_MEMORY));
}

export type FeedStart = Pick<FeedOptions, "from" | "beforeSnapshot">;

type FoundRecord = Found & Pick<ReadResult, "phases" | "partition">;

type ReadPage<Place> = (
  after: Place | undefined,
  size: typeof PAGE,
) => Promise<{ readonly rows: readonly (RowKey & FoundRecord)[]; readonly next: Place | null }>;

/** Streams one replica's changes to one reader. Each chunk is produced when the reader requests it. The feed ends when its bucket moves to
 *  another home, and when its replica stays behind. */
export class Feed {
  readonly #local: LocalShard;
  readonly #options: FeedOptions;
  readonly #pieceBytes: number;
  readonly #page: Page;
  /** The text that the page counts. It is emptied when the reader has taken it, because suspended functions may still refer to it. */
  #text: Uint8Array[] = [];
  readonly #changedKeys: ChangedKeys;
  readonly #keys: CountedKeys;
  readonly #chunks: AsyncGenerator<FeedChunk, void>;
  readonly #following: Following;
  /** A fingerprint of the policies under which all records were sent; null if unknown. */
  #policies: number | null;
  #checkpointMs = 0;
  #writersAhead = 0;
  /** True if the reader has a position to resume from. False while a snapshot is being sent. */
  #hasCheckpoint = false;
  #wake: (() => void) | null = null;
  #heartbeat: Timer | null = null;
  #ended = false;
  onEnd: () => void = () => {};

  constructor(local: LocalShard, options: FeedOptions) {
    const { scope, pieceBytes = PAGE.maxBytes } = options;
    this.#local = local;
    this.#options = options;
    this.#pieceBytes = Math.max(1, Math.min(feedPageBytes(local), pieceBytes));
    this.#page = local.streamMemory.page();
    const { marks } = scope;
    const wants = ({ bucket, key }: RowKey): boolean =>
      bucket === scope.bucket &&
      (marks && isMarkKey(key) ? key.startsWith(marks) : key.startsWith(scope.prefix) && covers(scope.ranges, key));
    const from = typeof options.from === "string" ? null : options.from;
    this.#changedKeys = local.replica.changes(wants, from?.reached.seen ?? null, from?.reached, Boolean(marks));
    this.#keys = new CountedKeys(local.streamMemory, this.#changedKeys);
    this.#following = followScope(local, scope, {
      onCommit: (event) => {
        // An expiry purge matters only if the clock was wrong: this reader may then have received the record as if it still existed.
        if (event.isKnown && !this.#changedKeys.wasClockSet()) return;
        this.#keys.noteCommit(event.key);
        if (this.#changedKeys.isWaiting && this.#wake) this.#following.wake();
      },
      onTurn: () => (this.#hasMoved ? this.end() : this.#resume()),
    });
    this.#policies = from ? from.policies : this.#policiesNow;
    this.#chunks = this.#generate();
    this.#scheduleHeartbeat();
  }

  /** Resolves with null once the feed has ended. The call releases the previous chunk, and empties its text. */
  async next(): Promise<FeedChunk | null> {
    this.#text.length = 0;
    this.#page.release();
    const { done, value } = await this.#chunks.next();
    if (this.#hasMoved) this.end();
    return done || this.#ended ? null : value;
  }

  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#following.stop();
    this.#page.close();
    this.#keys.close();
    this.#heartbeat?.cancel();
    this.onEnd();
    this.#resume();
  }

  /** What has changed, with all commits up to now. */
  get #changes(): ChangedKeys {
    this.#following.catchUp();
    return this.#changedKeys;
  }

  get #hasMoved(): boolean {
    return !isServedBy(this.#local, this.#options.scope.bucket, this.#local.shard);
  }

  async *#generate(): AsyncGenerator<FeedChunk, void> {
    const { from, beforeSnapshot } = this.#options;
    if (from === "snapshot") yield* this.#firstSnapshot(beforeSnapshot);
    else {
      yield from === "now" ? { text: [], after: this.#checkpoint() } : { before: this.#checkpoint(), text: [] };
      await this.#awaitSeenValues();
      if (await this.#isWhole()) yield* this.#olderMark();
    }
    while (await this.#isWhole()) {
      // A snapshot transfer reports only the rows that it changes. So once a writer's entries have arrived, a device needs all rows again
      // that it believes to be missing a batch.
      const before = this.#writersAhead;
      this.#writersAhead = this.#changes.writersAhead;
      if (this.#options.scope.marks && this.#writersAhead < before) this.#changes.catchUpFromLog();
      if (!this.#changes.reachesBack()) yield* this.#laterSnapshot();
      else if (this.#isOutdated) yield* this.#resendConflicts();
      else if (this.#hasChanges) yield* this.#sendChanges();
      else yield* this.#idle();
    }
  }

  get #hasChanges(): boolean {
    return this.#changes.isWaiting || this.#changes.wasClockSet();
  }

  /** Waits for values that this reader saw at another node. Usually they are already being replicated to this node. */
  async #awaitSeenValues(): Promise<void> {
    const { ahead } = this.#changes.reached;
    if (ahead.length > 0 && !this.#changes.isLost) await this.#local.replica.waitFor(ahead, ARRIVAL_MS);
  }

  /** Waits until the replica is ready and has no part of an atomic batch, which a token must never split. A device's edit and its mark
   *  are such a batch, too. False if the feed has ended, as it does if the wait is too long. */
  async #isWhole(): Promise<boolean> {
    if (!this.#ended && !(await mayContinue(this.#local, true))) this.end();
    return !this.#ended;
  }

  /** A node that is behind the device's last node may be missing edits of the device. No change would report that. */
  async *#olderMark(): AsyncGenerator<FeedChunk, void> {
    const { bucket, marks } = this.#options.scope;
    if (!marks || !this.#changes.isAhead) return;
    const key = { bucket, key: markKey(editMarksOf(marks), this.#local.shard.index) };
    yield { text: encodeText(this.#mark(key, await this.#local.replica.read(key))) };
  }

  /** A device must learn of its lost batches before the first token, because its user may sign out once that token arrives. */
  async *#firstSnapshot(before: FeedPosition | undefined): AsyncGenerator<FeedChunk, void> {
    if (before && this.#options.scope.marks) this.#changes.recall(before);
    const lost = this.#lostEvent();
    this.#restart(before);
    // The merged stream of a home treats the first chunk of each shard as the beginning of that shard's snapshot.
    yield { isSnapshot: true, text: [] };
    if (lost) yield { text: encodeText(lost) };
    if (await this.#isWhole()) yield* this.#pages();
  }

  async *#laterSnapshot(): AsyncGenerator<FeedChunk, void> {
    const { isLost, reached } = this.#changes;
    const lost = this.#lostEvent();
    // Send a device its lost batches first, because the snapshot restarts the merged stream of a home.
    if (lost) yield { text: encodeText(lost) };
    this.#restart(reached, isLost);
    yield { isSnapshot: true, ...(isLost && { isLost }), text: [] };
    yield* this.#pages();
  }

  /** Null if nothing is lost, or if the reader is not a device. */
  #lostEvent(): string | null {
    const { scope, form } = this.#options;
    return scope.marks && this.#changes.isLost ? form.event("lost", "{}", null) : null;
  }

  #restart(before: FeedPosition | undefined, isLost: boolean = this.#changes.isLost): void {
    this.#changes.restart(before && this.#options.scope.marks && !isLost ? [...before.seen, ...before.ahead] : []);
    this.#writersAhead = this.#changes.writersAhead;
    this.#hasCheckpoint = false;
    this.#policies = this.#policiesNow;
  }

  /** Sends the snapshot. Changes are recorded from before the first page on, and sent after the pages, so the reader ends up with the
   *  current state. */
  async *#pages(): AsyncGenerator<FeedChunk, void> {
    const { bucket, prefix, ranges } = this.#options.scope;
    yield* this.#records<RowKey>(async (after, size) => {
      const range = { bucket, prefix, ...size };
      return scanning(this.#local.replica, ranges).scan(after ? { ...range, after: after.key } : range);
    });
    yield* this.#marks();
    yield* this.#tokenIfUnchanged();
  }

  /** Sends the records of all pages that `read` returns. */
  async *#records<Place>(read: ReadPage<Place>): AsyncGenerator<FeedChunk, void> {
    for (let after: Place | null | undefined; after !== null;) {
      after = await this.#buildPage(read, after);
      if (this.#text.length > 0) yield { text: this.#text, lane: "backlog" };
    }
  }

  /** Returns where the next page begins. */
  async #buildPage<Place>(read: ReadPage<Place>, after: Place | undefined): Promise<Place | null> {
    const waiting = this.#turn("backlog");
    if (waiting) await waiting;
    if (this.#ended) return null;
    const { rows, next } = await read(after, { limit: PAGE.limit, maxBytes: this.#pageBytes });
    const text = new TextBuilder();
    for (const row of rows) text.add(this.#record(row, row, false));
    this.#changes.wasClockSet(); // the clock may be right again by the next page
    this.#hold(text, "backlog");
    return next;
  }

  get #pageBytes(): number {
    return this.#local.streamMemory.pageBytes(this.#pieceBytes);
  }

  #turn(lane: LaneName): Promise<void> | null {
    return this.#page.turn(lane, PAGE_COPIES * this.#pageBytes);
  }

  #hold(text: TextBuilder, lane: LaneName): void {
    this.#text = text.finish();
    this.#page.hold(this.#text, lane);
  }

  /** If records changed while pages were read, the pages are not a consistent snapshot, so the token must follow those changes. */
  async *#tokenIfUnchanged(): AsyncGenerator<FeedChunk, void> {
    if ((await this.#isWhole()) && !this.#hasChanges) yield { text: [], after: this.#checkpoint() };
  }

  async *#marks(): AsyncGenerator<FeedChunk, void> {
    const { bucket, marks: prefix } = this.#options.scope;
    if (!prefix || this.#ended) return;
    const { rows } = await this.#local.replica.scan({ bucket, prefix, ...MARKS }, true);
    if (rows.length > 0) yield { text: encodeText(rows.map((row) => this.#mark(row, row)).join("")) };
  }

  #mark({ key }: RowKey, { row }: Pick<ReadResult, "row">): string {
    const { scope, form } = this.#options;
    if (key.startsWith(editMarksOf(scope.marks ?? "")))
      return form.event("edits", editsEvent(this.#local, { bucket: scope.bucket, key }, row), null);
    return row.cells.size === 0 ? "" : form.event("mark", batchMarkEvent(this.#local, scope.bucket, row), null);
  }

  /** Returns "" if there is no record.
   *  @param isLive true if other readers are likely to need the same event now */
  #record(key: RowKey, read: FoundRecord, isLive: boolean): string | Uint8Array {
    const view = this.#local.recordViewOf(key, read);
    if (!view) return "";
    const { scope, form } = this.#options;
    const recent = form.hasSessions && !scope.marks ? recentValues(this.#local, read) : undefined;
    const session = recent ? this.#local.tokens.sessions.first(recent) : null;
    const write = (): string => {
      const forDevice = scope.marks
        ? {
            revision: view.revision,
            names: new RecordNames(this.#local, key),
            phases: viewsOfPhases(this.#local.writtenViewOf, key, read, read.phases?.slice(0, LATER_PHASES_MAX + 1)),
          }
        : {};
      return form.event("record", recordEvent(key, view, forDevice), null, view.changeId, session);
    };
    if (!isLive || (scope.marks && read.phases)) return write();
    const format = [form.hasSessions, Boolean(scope.marks), session];
    const name = (): string =>
      JSON.stringify([this.#local.shard.number, key.bucket, key.key, view.revisedTag, view.expires, format]);
    return SharedEvents.of(this.#local).event(view, name, write);
  }

  async #deletedEvent({ bucket, key }: RowKey, read: ReadResult): Promise<string> {
    const { id, ...more } = await whyGone(this.#local, { bucket, key }, read);
    return this.#options.form.event("deleted", toJson({ bucket, key, ...more }), null, id);
  }

  get #policiesNow(): number {
    return policyHash(this.#local.policies.fingerprintOf(this.#options.scope.bucket));
  }

  get #isOutdated(): boolean {
    return this.#policies !== this.#policiesNow;
  }

  /** Sends records again after a policy change. Only records in conflict can have a new winner. */
  async *#resendConflicts(): AsyncGenerator<FeedChunk, void> {
    const { bucket, prefix, ranges } = this.#options.scope;
    const policies = this.#policiesNow;
    yield* this.#records<OpeningPlace>(async (after, size) => {
      const of = { order: "key", bucket, prefix, tags: [], ...size } as const;
      const { rows, next } = await this.#local.replica.conflicts({ ...of, ...(after && { after }) });
      return { rows: rows.filter(({ key }) => covers(ranges, key)), next };
    });
    this.#policies = policies;
    yield* this.#tokenIfUnchanged();
  }

  #checkpoint(reached: FeedPosition = this.#changes.reached): FeedCheckpoint {
    this.#checkpointMs = this.#local.env.clock.monotonicMs();
    this.#hasCheckpoint = true;
    return { reached, policies: this.#policies };
  }

  async *#sendChanges(): AsyncGenerator<FeedChunk, void> {
    const wasClockSet = this.#changes.wasClockSet();
    const reached = this.#changes.reached;
    // A reader that disconnects before the next token resumes from an earlier token, which must record the clock that these records were
    // read with.
    const before = (): FeedCheckpoint | undefined =>
      (this.#changes.wasClockSet() || wasClockSet) && this.#hasCheckpoint
        ? this.#checkpoint(this.#changes.partlyReported(reached))
        : undefined;
    let { keys, more }: Pick<TakenKeys, "keys" | "more"> = await this.#keys.take();
    const isOnePart = !more;
    const lane = this.#keys.isFromStore ? "backlog" : "live";
    for (let at = 0; ;) {
      if (at < keys.length) at = await this.#buildChanges(keys, at, lane);
      if (this.#ended) return;
      if (at === keys.length && !more) break;
      if (this.#text.length > 0) yield { before: before(), text: this.#text, lane };
      if (at < keys.length) continue;
      [keys, at] = [[], 0];
      ({ keys, more } = await this.#keys.take(more));
    }
    // The keys of earlier parts are forgotten, so any change may have been to one of them.
    const hasChanged = isOnePart ? this.#changes.hasAnyChanged(keys) : this.#changes.isWaiting;
    const isConsistent = !this.#changes.wasClockSet() && !hasChanged;
    const chunk = { before: before(), text: this.#text, after: isConsistent ? this.#checkpoint() : undefined };
    if (!isEmpty(chunk)) yield { ...chunk, lane };
    this.#keys.release();
  }

  /** Builds one piece from the keys at `from` and after it. Returns where the next piece begins. */
  async #buildChanges(keys: readonly RowKey[], from: number, lane: LaneName): Promise<number> {
    const waiting = this.#turn(lane);
    if (waiting) await waiting;
    const [text, maxBytes] = [new TextBuilder(), this.#pageBytes];
    let at = from;
    for (let key = keys[at]; key && text.length < maxBytes && !this.#ended; key = keys[++at]) {
      const read = await this.#local.replica.read(key);
      if (isMarkKey(key.key)) text.add(this.#mark(key, read));
      else text.add(this.#record(key, read, lane === "live") || (await this.#deletedEvent(key, read)));
    }
    this.#hold(text, lane);
    return at;
  }

  /** Waits for a change. Meanwhile sends heartbeats, and now and then a new token. */
  async *#idle(): AsyncGenerator<FeedChunk, void> {
    if (this.#ended) return;
    await new Promise<void>((resolve) => {
      this.#wake = resolve;
    });
    if (this.#hasChanges || this.#isOutdated || !(await this.#isWhole())) return;
    if (this.#local.env.clock.monotonicMs() - this.#checkpointMs >= TOKEN_MS) yield* this.#sendChanges();
    else yield { text: [] };
  }

  #scheduleHeartbeat(): void {
    this.#heartbeat = this.#local.env.timers.after(HEARTBEAT_MS, () => {
      this.#scheduleHeartbeat();
      this.#following.wake();
    });
  }

  #resume(): void {
    this.#wake?.();
    this.#wake = null;
  }
}

/** The values that some owner may be missing. A removal must go to a node that has the values that its writer saw. */
function recentValues(
  { replica }: LocalShard,
  { row, partition }: Pick<ReadResult, "row" | "partition">,
): PartitionSeen | undefined {
  const vector = vectorOf(Array.from(row.cells.values(), ({ dot }) => dot));
  return replica.notEverywhere([{ partition, vector }])[0];
}

export function isEmpty({ isSnapshot, before, text, after }: FeedChunk<unknown>): boolean {
  return !isSnapshot && !before && text.length === 0 && !after;
}

/** Why a record no longer exists, as far as this node knows. */
interface Gone {
  /** Identifies the deletion or expiry. It is the same at all nodes, and doesn't change when an expired record is removed from disk. */
  readonly id?: string;
  readonly why?: "deleted" | "ended";
  readonly at?: string;
  /** Who deleted the record; absent if it expired. */
  readonly by?: string;
  readonly reason?: string;
}

async function whyGone(local: LocalShard, key: RowKey, { ended, keyHash }: ReadResult): Promise<Gone> {
  // The id derives from the record's last dot, which is in the row until the row is removed, and then in the entry that removed it.
  const idOf = (last: Dot): string =>
    toHex(local.env.sha256(concatBytes([keyHash, utf8(dotKey(last))])).slice(0, ID_BYTES));
  if (ended) return { id: idOf(ended.last), why: "ended", at: rfc3339(ended.atMs) };
  const deletion = await local.replica.deletion(key);
  if (!deletion) return {};
  const { author, atMs, reason, hasEnded, entry } = deletion;
  const last = [...entry.removes].sort(compareDots).at(-1);
  const named = last && { id: idOf(last) };
  if (hasEnded) return { ...named, why: "ended" };
  return { ...named, why: "deleted", at: rfc3339(atMs), by: author, ...(reason !== undefined && { reason }) };
}
