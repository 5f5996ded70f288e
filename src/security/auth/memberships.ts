import type { Row } from "../../../crdt/index.ts";
import type { PlaneApi } from "../../cluster/control-plane/api.ts";
import { setSegmentsOf } from "../../core/metadata/key-patterns.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { sizesOf } from "../../kernel/memory-sizes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { type StalenessBound, Unavailable } from "../../replica/api.ts";
import { within } from "../../runtime/async/timeout.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { SetIndex } from "./set-index.ts";

// Tracks the members of the sets that roles name, as in `team/{sub in members/}/`. They are kept in memory, so a request needs no read.

/** How long a caller waits for sets that are still being read. */
const WAIT_MS = 4_000;
/** How long the response to a write of a set waits for this node's rules to reflect the write. */
const CATCH_UP_MS = 2_000;
/** Sets that didn't fit are read again at most this often. */
const FULL_MS = 10_000;

/** What a read waits for, as in the database's `Context`. */
export interface ReadOptions {
  readonly requestId: string;
  readonly session?: string | undefined;
  readonly readLevel?: string | undefined;
  readonly keepsDefaultLevel?: boolean | undefined;
  readonly bound?: StalenessBound | undefined;
  readonly timeoutMs?: number | undefined;
}

/** Delivers the records under one prefix: first all of them, then each change. */
export interface SetFeed {
  /** Why this node serves nothing of the bucket; null if it does. */
  readonly refusal: ProblemError | null;
  /** False if each write is delivered before this node responds to it. */
  readonly lagsBehind: boolean;
  /** Why changes aren't being delivered; null if they are, or if the feed is only catching up. */
  readonly lastError: string | null;
  /** Resolves when all records have been delivered. After a rejection it may be called again. */
  untilLoaded(): Promise<void>;
  /** Resolves when a session's writes to these keys have been delivered; without a session, what the keys' holders have now. */
  catchUp(keys: readonly string[], session: string | null): Promise<void>;
  /** Resolves when everything that a read with these options would see has been delivered. Rejects as that read would. */
  waitForRead(options: ReadOptions): Promise<void>;
  stop(): void;
}

/** @param take returns false if it keeps nothing of the record */
export type OpenSetFeed = (bucket: string, prefix: string, take: (key: string, row: Row | null) => boolean) => SetFeed;

export interface MembershipsDeps {
  readonly plane: Pick<PlaneApi, "state" | "onChange">;
  readonly env: Pick<Env, "clock" | "timers" | "memory" | "log">;
}

/** The sets under one prefix of one bucket. */
export interface Sets {
  readonly bucket: string;
  readonly prefix: string;
  readonly feed: SetFeed;
  /** The feed's refusal when it was opened. When the refusal changes, the sets are read again. */
  readonly refusal: ProblemError | null;
  index: SetIndex;
  /** True once all sets were read. It stays true during a network partition. */
  isKnown: boolean;
  loading: Promise<void> | null;
  /** Why the last attempt to read them has failed. */
  failure: string | null;
  /** When they were dropped for lack of memory (monotonic ms). */
  fullAtMs: number | null;
}

export class Memberships {
  /** Called when a caller's rules may have changed. */
  onChange: () => void = () => {};
  readonly #deps: MembershipsDeps;
  readonly #openFeed: OpenSetFeed;
  /** By `bucket/prefix`. */
  readonly #all = new Map<string, Sets>();
  #followed: ControlState | null = null;
  #unfollow: (() => void) | undefined;
  #changes = 0;
  #isStopped = false;

  constructor(deps: MembershipsDeps, openFeed: OpenSetFeed) {
    this.#deps = deps;
    this.#openFeed = openFeed;
  }

  /** Loads sets as soon as a role names them. Without `start`, loading begins with the first caller. */
  start(): void {
    this.#unfollow ??= this.#deps.plane.onChange(() => this.#follow());
    this.#follow();
  }

  stop(): void {
    this.#isStopped = true;
    this.#unfollow?.();
    for (const { feed } of this.#all.values()) feed.stop();
  }

  /** While this number stays the same, so do the rules of all callers. */
  get changes(): number {
    this.#follow();
    return this.#changes;
  }

  get areAllKnown(): boolean {
    this.#follow();
    if (this.#all.size > 0) for (const { isKnown } of this.#all.values()) if (!isKnown) return false;
    return true;
  }

  /** True if a write that this node has acknowledged may not have reached an index yet. */
  get lagsBehind(): boolean {
    if (this.#all.size > 0) for (const { feed } of this.#all.values()) if (feed.lagsBehind) return true;
    return false;
  }

  /** All sets that roles name. */
  get all(): readonly Sets[] {
    this.#follow();
    return [...this.#all.values()];
  }

  /** Undefined unless a role names these sets. */
  find(bucket: string, prefix: string): Sets | undefined {
    this.#follow();
    return this.#all.get(`${bucket}/${prefix}`);
  }

  /** Resolves when the sets are known, when that has failed, or after a short time. Never rejects. */
  async untilKnown({ bucket, prefix }: Sets): Promise<void> {
    const { env } = this.#deps;
    let sets = this.find(bucket, prefix);
    if (sets && sets.fullAtMs !== null) {
      if (env.clock.monotonicMs() - sets.fullAtMs < FULL_MS) return;
      sets = this.#open(bucket, prefix);
    }
    if (sets && !sets.isKnown) await within(env, WAIT_MS, this.#load(sets));
  }

  /** The 503 for a caller who needs sets that aren't known. A 403 would make devices drop their queued edits. */
  whyUnknown({ bucket, prefix, failure, fullAtMs }: Sets): Error {
    const sets = `the sets under ${bucket}/${prefix}, on which your rights depend`;
    if (fullAtMs === null)
      return new Unavailable("catching-up", `this node hasn't read ${sets}: ${failure ?? "try again"}`);
    const why = `${sets}, need more than the ${Math.floor(this.#bytesMax / 2 ** 20)} MiB that this node has for sets: an administrator deletes some, or gives the node more memory`;
    return new ProblemError("too-many-members", why, { status: 503 });
  }

  /** The written records that are sets whose index may learn of the write only after the response. */
  laggingOf(written: readonly RowKey[]): RowKey[] {
    const lagging = this.all.filter(({ feed }) => feed.lagsBehind);
    return written.filter((record) => lagging.some((sets) => isAmong(record, sets)));
  }

  /** Resolves when the rules reflect a session's writes to these keys, or after a short timeout: the write is committed either way, and
   *  the feed delivers it when it can. Null if there is nothing to wait for. Never rejects. */
  catchUp(written: readonly RowKey[], session: string): Promise<unknown> | null {
    const waits = [...this.#all.values()].flatMap((sets) => {
      const keys = keysAmong(written, sets);
      const mustWait = sets.isKnown && sets.feed.lagsBehind && keys.length > 0;
      return mustWait ? [sets.feed.catchUp(keys, session).catch(() => {})] : [];
    });
    return waits.length > 0 ? within(this.#deps.env, CATCH_UP_MS, Promise.all(waits)) : null;
  }

  /** Resolves when no rule uses an older state of these sets any more. Rejects if this node can't make sure of that. */
  async confirm(written: readonly RowKey[], session: string | null): Promise<void> {
    for (const sets of this.all) {
      const keys = keysAmong(written, sets);
      if (keys.length === 0 || sets.refusal || sets.fullAtMs !== null) continue;
      if (!sets.isKnown) await sets.feed.untilLoaded();
      await sets.feed.catchUp(keys, session);
    }
  }

  #follow(): void {
    const { state } = this.#deps.plane;
    if (state === this.#followed || !state || this.#isStopped) return;
    const hasSameRoles = state.roles === this.#followed?.roles;
    this.#followed = state;
    const named = hasSameRoles ? new Map(this.#all) : setsNamedIn(state);
    for (const [id, { feed }] of this.#all) {
      if (named.has(id)) continue;
      feed.stop();
      this.#all.delete(id);
    }
    for (const [id, { bucket, prefix }] of named) {
      const sets = this.#all.get(id);
      if (!sets || sets.refusal?.message !== sets.feed.refusal?.message) this.#open(bucket, prefix);
      else if (!sets.isKnown && sets.fullAtMs === null) void this.#load(sets);
    }
  }

  #open(bucket: string, prefix: string): Sets {
    const id = `${bucket}/${prefix}`;
    this.#all.get(id)?.feed.stop();
    const feed = this.#openFeed(bucket, prefix, (key, row) => this.#take(sets, key, row));
    const { refusal } = feed;
    const unread = { index: new SetIndex(), loading: null, failure: null, fullAtMs: null };
    const sets: Sets = { bucket, prefix, feed, refusal, isKnown: refusal !== null, ...unread };
    this.#all.set(id, sets);
    this.#noteChange();
    if (!sets.isKnown) void this.#load(sets);
    return sets;
  }

  #load(sets: Sets): Promise<void> {
    sets.loading ??= sets.feed.untilLoaded().then(
      () => {
        sets.isKnown = sets.fullAtMs === null;
        this.#noteChange();
      },
      (error: unknown) => {
        sets.failure = error instanceof Error ? error.message : String(error);
        sets.loading = null;
      },
    );
    return sets.loading;
  }

  #take(sets: Sets, key: string, row: Row | null): boolean {
    if (sets.fullAtMs !== null) return false;
    const { index } = sets;
    const { changes, bytes } = index;
    const isKept = index.take(key.slice(sets.prefix.length), row);
    if (index.bytes > bytes && this.#isFull) this.#drop(sets);
    else if (sets.isKnown && index.changes !== changes) this.#noteChange();
    return isKept;
  }

  get #bytesMax(): number {
    return sizesOf(this.#deps.env).membershipsBytes;
  }

  get #isFull(): boolean {
    let bytes = 0;
    for (const { index } of this.#all.values()) bytes += index.bytes;
    return bytes > this.#bytesMax;
  }

  /** Drops all sets under the prefix, because a partial index would refuse real members. */
  #drop(sets: Sets): void {
    const { clock, log } = this.#deps.env;
    sets.feed.stop();
    sets.index = new SetIndex();
    sets.isKnown = false;
    sets.fullAtMs = clock.monotonicMs();
    log.warn("http.too-many-members", { bucket: sets.bucket, prefix: sets.prefix });
    this.#noteChange();
  }

  #noteChange(): void {
    this.#changes += 1;
    this.onChange();
  }
}

function isAmong({ bucket, key }: RowKey, sets: Sets): boolean {
  return bucket === sets.bucket && key.startsWith(sets.prefix);
}

function keysAmong(records: readonly RowKey[], sets: Sets): string[] {
  return records.filter((record) => isAmong(record, sets)).map(({ key }) => key);
}

function setsNamedIn({ roles }: ControlState): Map<string, Pick<Sets, "bucket" | "prefix">> {
  const named = new Map<string, Pick<Sets, "bucket" | "prefix">>();
  for (const { grants } of roles.values())
    for (const { bucketPrefix: bucket, keyPattern = "" } of grants)
      for (const { prefix } of setSegmentsOf(keyPattern)) named.set(`${bucket}/${prefix}`, { bucket, prefix });
  return named;
}
