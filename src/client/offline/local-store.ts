import { type Codec, decoded } from "../codec.ts";
import { plain, type Typed } from "../typed-values.ts";
import { checkKey } from "./checks.ts";
import type {
  Change,
  Clock,
  Device,
  Edit,
  FeedRecord,
  FeedSibling,
  LinkState,
  News,
  Place,
  Sending,
} from "./device.ts";
import { Journal, type Pending, partsOf } from "./edit-index.ts";
import type { Authorship, OfflineOptions, Shown } from "./types.ts";
import { upgraded } from "./upgrade.ts";
import { combinedValue, type Item, itemsOf, withPart } from "./values.ts";

// Timers overflow after 24 days.
const TIMER_MAX_MS = 1_000_000_000;
// Two readings of a node's clock differ by their network delay.
const CLOCK_NOISE_MS = 1_000;

export const UNTRIED: LinkState = ["offline", undefined, true];

/** True if the record exists at its node, or may exist by this device's edits that the node is missing. */
export function exists({ type, without }: FeedRecord): boolean {
  return Boolean(type ?? without);
}

export function aheadMsOf(clock: Clock | undefined): number {
  return clock ? clock.deviceMs - clock.nodeMs : 0;
}

function authorshipOf({ by, at }: Pick<FeedSibling, "by" | "at">): Authorship {
  return { by, at: at ? new Date(at) : undefined };
}

/** A copy, so that an application which changes a value in place changes no record. */
function cloned(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value));
}

/** What one tab has in memory: the records from the change feed, the queue, and the values that result from both. The disk is
 *  authoritative. A tab that changes the disk notifies the other tabs. */
export class LocalStore {
  records = new Map<string, FeedRecord>();
  /** The number of changes on the disk since all blocks were written. */
  loose = 0;
  place: Place = { token: "", serial: 0, counted: 0 };
  sending: Sending = { device: "", answered: 0 };
  /** All edits in order, refused ones too. */
  queue: Edit[] = [];
  link: LinkState = UNTRIED;
  /** Why the disk has refused the last write. */
  diskError: string | undefined;
  /** The number of the last edit that the disk had when this tab opened it. */
  lastInherited: number | undefined;
  journal: Journal = new Journal();
  /** The id of this tab's last edit. */
  #lastId?: number;
  /** When this tab last received a token of the feed. */
  syncedMs = 0;
  /** Counts the changes. */
  version = 0;
  readonly listeners = new Set<(news: News) => void>();
  declare readonly device: Device;
  declare readonly options: OfflineOptions;
  declare readonly codec: Codec | undefined;
  #edits = new Map<string, Edit>();
  /** By key, the edits that the feed has not confirmed. */
  pending = new Map<string, Pending[]>();
  /** By key, the edits that the feed has confirmed before their response. They join the journal with that response. */
  #awaitingResponse = new Map<string, Pending[]>();
  /** By key, the values of the record with so many of its edits on top. */
  readonly #applied = new Map<string, readonly [readonly Item[], count: number]>();
  refused: Edit[] = [];
  readonly #shown = new Map<string, Shown<unknown>>();
  #nextEndMs = Number.POSITIVE_INFINITY;
  #stopTimer?: () => void;

  constructor(device: Device, options: OfflineOptions, codec?: Codec) {
    this.codec = codec;
    this.device = device;
    this.options = options;
  }

  get isClosed(): boolean {
    return this.link[0] === "closed";
  }

  /** The edits to which no node has responded. */
  get unsent(): Edit[] {
    const { counted, needsAnswer } = this.place;
    return this.queue.filter(
      ({ n, refusal }) => !refusal && n > Math.max(this.sending.answered, needsAnswer ? 0 : counted),
    );
  }

  /** Returns the id for a new edit. A tab's ids are consecutive, and begin at a random number between 2^51 and 2^52. */
  newId(): number {
    // Names are random enough on any device, which `random` need not be.
    this.#lastId ??=
      [...this.device.newName()].reduce((id, char) => (id * 3 + char.charCodeAt(0) * 2_654_435_761) % 2 ** 51, 0) +
      2 ** 51;
    return ++this.#lastId;
  }

  /** The number of the last edit that is known to have been sent. */
  get sentTo(): number {
    return Math.max(this.place.counted, this.sending.answered, this.sending.sent?.to ?? 0);
  }

  async load(): Promise<void> {
    const [stored, edits] = await this.device.read();
    this.lastInherited ??= edits.at(-1)?.n ?? 0;
    this.#forget();
    this.#edits = new Map([...this.#edits].filter(([, { n }]) => n === Number.POSITIVE_INFINITY));
    for (const one of stored) {
      this.#note(one);
      if (!one.isWhole) this.loose += one.records?.length ?? 0;
    }
    this.take({ edits, place: this.place });
  }

  /** Returns the edits after this number from the disk. A tab may have closed before it announced its last edit, so this
   *  announces the edits that are new. */
  async readQueue(after: number): Promise<readonly Edit[]> {
    const all = (await this.device.queued(after)).filter(({ isConfirmed }) => !isConfirmed);
    const edits = all.filter(({ name, n }) => this.#edits.get(name)?.n !== n);
    if (edits.length > 0) this.share({ edits });
    return all;
  }

  /** Applies a change that this tab or another tab has made. */
  take(news: News): void {
    if (this.isClosed) return;
    if (!this.#takeAtEnd(news)) {
      this.#note(news);
      if (news.isClosed) {
        // A closed store shows no edits, which must not look as if they had all arrived.
        const edits = this.unsent.length + this.refused.length;
        this.link = ["closed", news.why && edits > 0 ? `${news.why} (unsent or refused edits: ${edits})` : news.why];
        this.#forget();
        this.#edits.clear();
      }
      this.queue = [...this.#edits.values()].sort((a, b) => a.n - b.n || 0);
      this.refused = this.queue.filter(({ refusal }) => refusal);
      for (const key of this.pending.keys()) this.#shown.delete(key);
      this.pending = new Map();
      this.#awaitingResponse = new Map();
      this.#applied.clear();
      for (const edit of this.queue) this.#index(edit);
    }
    this.version++;
    // An error of the application must not end the work of the local store, so each listener runs by itself.
    for (const listener of this.listeners) void (async () => listener(news))();
  }

  /** Takes a new edit, or its number, at a cost that doesn't depend on the queue. Returns false for any other change. */
  #takeAtEnd({ edits = [], gone = [], ...rest }: News): boolean {
    const { queue } = this;
    const [edit] = edits;
    if (!edit || edit.refusal || edit.taken || edit.isConfirmed || this.journal.has(edit.name)) return false;
    if ((edit.version ?? 0) < (this.options.version ?? 0)) return false;
    if (edits.length + gone.length + Object.keys(rest).length > 1) return false;
    const old = this.#edits.get(edit.name);
    const at = old ? queue.lastIndexOf(old) : queue.length;
    const isInOrder = (queue[at - 1]?.n ?? 0) <= edit.n && edit.n <= (queue[at + 1]?.n ?? edit.n);
    if (!isInOrder || old?.refusal) return false;
    if (edit.n <= Math.max(this.place.counted, this.sending.answered)) return false;
    // In place, so that `pending` has the number, too.
    queue[at] = Object.assign(old ?? {}, edit);
    this.#edits.set(edit.name, queue[at]);
    if (!old) this.#index(queue[at]);
    return true;
  }

  #index(edit: Edit): void {
    if (edit.refusal) return;
    const byKey = edit.n <= this.place.counted ? this.#awaitingResponse : this.pending;
    for (const part of partsOf(edit)) {
      if (!byKey.get(part.key)?.push(part)) byKey.set(part.key, [part]);
      this.#shown.delete(part.key);
    }
  }

  /** Notes that the local store is about to ask the nodes again, if none has responded so far. */
  noteRetry(): void {
    const [status, why] = this.link;
    if (status === "offline") this.link = [status, why, true];
  }

  has(name: string): boolean {
    return this.#edits.has(name);
  }

  /** Applies a change of this tab, and notifies the other tabs. */
  share(news: News): void {
    if (!this.isClosed) this.device.tell(news);
    this.take(news);
  }

  /** Adds an edit to the queue, or none. It shows before it is on the disk, and goes again if the disk refuses it.
   *  @param old a refused edit, which leaves the queue in the same step. If another tab has ended it already, nothing happens */
  async change(added: readonly Omit<Edit, "n">[], old?: Edit): Promise<void> {
    const numbered = (n: unknown): Edit[] => added.map((edit) => ({ ...edit, n: n as number }));
    const [early, gone] = [numbered(Infinity), old ? [old] : []];
    const changes: Change[] = added.map((edit) => ["queue", undefined, edit]);
    if (old) changes.push(["queue", old.n]);
    if (changes.length === 0) return;
    // A full disk may have left the old edit in memory only.
    const written = this.device.write(changes, old && old.n < Infinity ? old.n : undefined);
    this.take({ edits: early, gone });
    try {
      const n = await written;
      this.diskError = undefined;
      if (n === null) this.take({ gone: early });
      else this.share({ edits: added[0]?.files ? await this.#withStoredFiles(numbered(n)) : numbered(n), gone });
    } catch (error) {
      this.diskError = `${error}`;
      this.take({ edits: gone, gone: early });
      throw error;
    }
  }

  /** The user may change or delete the chosen files from now on, so the edit uses the stored files. */
  async #withStoredFiles(edits: readonly Edit[]): Promise<Edit[]> {
    const [edit] = edits as [Edit];
    const [stored] = await this.device.queued(edit.n - 1).catch(() => []); // the edit is durable all the same
    return [stored?.n === edit.n ? { ...edit, files: stored.files } : edit];
  }

  /** Returns this device's edits of a record that nodes have confirmed, or that wait. */
  work(key: string): Pending[] {
    return [...this.journal.on(key), ...(this.#awaitingResponse.get(key) ?? []), ...(this.pending.get(key) ?? [])];
  }

  /** Returns the edits that the received record doesn't contain, in order. */
  onTop(key: string): readonly Pending[] {
    const without = this.records.get(key)?.without;
    const pending = this.pending.get(key) ?? [];
    if (!without) return pending;
    const missing = this.journal.on(key).filter(({ edit }) => without.includes(edit.id as number));
    return [...missing.sort((a, b) => a.edit.n - b.edit.n), ...pending];
  }

  /** Returns the values of the record with those edits on top. */
  items(key: string): readonly Item[] {
    const onTop = this.onTop(key);
    if (onTop.length === 0) return itemsOf(this.synced(key));
    let [items, count] = this.#applied.get(key) ?? [itemsOf(this.synced(key)), 0];
    const work = count < onTop.length ? this.work(key) : [];
    const later = new Set(onTop.slice(count).map(({ edit }) => edit));
    for (const part of onTop.slice(count)) {
      later.delete(part.edit);
      // The node that accepted an edit has decided its condition, so the edit outlives a delete. It still expires with its record.
      const isDecided = part.edit.isConfirmed && !this.hides(key);
      items = withPart(items, isDecided ? { ...part, onlyIf: undefined } : part, work, later);
    }
    this.#applied.set(key, [items, onTop.length]);
    return items;
  }

  /** Returns the record with those edits on top.
   *  @param siblings gets the values that lose a conflict */
  typed(key: string, siblings: Set<FeedSibling> = new Set()): Typed | undefined {
    if (this.onTop(key).length > 0) return combinedValue(this.items(key), siblings);
    const synced = this.synced(key);
    for (const sibling of synced?.siblings ?? []) siblings.add(sibling);
    return synced?.type ? (synced as Typed) : undefined;
  }

  /** Returns the same object until the record changes. */
  shown(key: string): Shown<unknown> {
    let shown = this.#shown.get(key);
    if (!shown) {
      const beside = new Set<FeedSibling>();
      const now = this.typed(key, beside);
      const isUnsent = (this.pending.get(key)?.at(-1)?.edit.n ?? 0) > this.sending.answered;
      try {
        checkKey(key, this.options.prefix);
        const siblings = [...beside].map(({ path = [], ...one }) => ({
          path: [...(this.codec?.decodePath(key, path) ?? path)],
          value: cloned(plain({ type: "register", ...one }, key)),
          ...authorshipOf(one),
          shown: one.shown && authorshipOf(one.shown),
        }));
        shown = { value: now && decoded(this.codec, key, cloned(plain(now, key))), siblings, isUnsent };
      } catch (error) {
        shown = { value: undefined, siblings: [], isUnsent, error: error as Error };
      }
      this.#shown.set(key, shown);
    }
    return shown;
  }

  #note({ records = [], edits = [], gone = [], place, sending, link }: News): void {
    for (const record of records) {
      if (exists(record)) this.records.set(record.key, record);
      else this.records.delete(record.key);
      this.#shown.delete(record.key);
    }
    if (place) this.syncedMs = this.device.nowMs();
    this.place = place ?? this.place;
    if (sending && Math.abs(aheadMsOf(sending.clock) - aheadMsOf(this.sending.clock)) > CLOCK_NOISE_MS)
      this.#invalidate();
    this.sending = sending ?? this.sending;
    this.link = link ?? this.link;
    for (const one of edits) {
      // The author's tab may announce an edit after the leader has announced its confirmation.
      if (!one.isConfirmed && !one.refusal && this.journal.has(one.name)) continue;
      this.#noteInJournal(one);
      if (one.isConfirmed) continue;
      // Likewise, the refusal may have come first, and must stay.
      const edit = { ...this.#edits.get(one.name), version: undefined, ...one };
      // Edits show as they will be sent. The sender rewrites them on the disk, since only it knows which of them are under way.
      this.#edits.set(edit.name, edit.refusal || edit.n > this.sentTo ? upgraded(edit, this.options) : edit);
    }
    for (const edit of gone) {
      this.#edits.delete(edit.name);
      this.#noteInJournal(edit, false);
    }
  }

  #noteInJournal(edit: Edit, isConfirmed = edit.isConfirmed): void {
    if (isConfirmed) this.#edits.delete(edit.name);
    this.journal.note(edit, isConfirmed);
    for (const { key } of edit.parts) if (this.records.get(key)?.without) this.#shown.delete(key);
  }

  #forget(): void {
    this.records = new Map();
    this.journal = new Journal();
    this.loose = 0;
    this.#invalidate();
  }

  #invalidate(): void {
    this.#shown.clear();
    this.#applied.clear();
    this.#stopTimer?.();
    this.#nextEndMs = Number.POSITIVE_INFINITY;
  }

  /** True if the feed has sent a record that is hidden, because it has expired by this device's clock. */
  hides(key: string): boolean {
    return this.records.has(key) && !this.synced(key);
  }

  /** Returns a record from the feed without its expired values. They also expire offline, by the device's clock minus its last known error. */
  synced(key: string, synced: FeedRecord | undefined = this.records.get(key)): FeedRecord | undefined {
    const end = synced?.until ?? synced?.expires;
    if (!end) return synced;
    const endMs = Date.parse(end);
    const leftMs = endMs - this.device.nowMs() + aheadMsOf(this.sending.clock);
    if (leftMs <= 0) return synced?.rest && this.synced(key, synced.rest);
    if (endMs < this.#nextEndMs) {
      this.#nextEndMs = endMs;
      this.#stopTimer?.();
      this.#stopTimer = this.device.after(Math.min(leftMs, TIMER_MAX_MS), () => {
        this.#invalidate();
        this.take({});
      });
    }
    return synced;
  }
}
