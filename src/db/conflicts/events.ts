import type { Shard } from "../../cluster/placement/shard-map.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { type ConflictChange, isTransient } from "../../replica/api.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Timers } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import { MAX_STREAMS } from "../event-queue.ts";
import { type LocalShard, livesHere, onRelease } from "../local-shard.ts";
import { idIn } from "../tokens/conflict-ids.ts";
import { type ConflictFilter, countOf } from "./listing.ts";

// Publish-subscribe for conflicts: the events of one replica, and their fan-in from several.

/** The delay before a replica's stream is reopened after it has ended. */
const RETRY_MS = 1_000;

/** `open` gives the number of conflicts; a reader that lists them after this event misses none. `dropped`: a holder's queue was full. */
export type ConflictEvent =
  | { readonly name: "open"; readonly data: { readonly open: number } }
  | { readonly name: "dropped"; readonly data: { readonly events: number } }
  | {
      readonly name: "opened" | "changed" | "settled";
      readonly data: {
        readonly bucket: string;
        readonly key: string;
        readonly before: string | null;
        readonly id: string | null;
      };
    };

export type Listener = (event: ConflictEvent) => void;
export type EventFilter = Pick<ConflictFilter, "bucket" | "prefix">;

export interface Listening {
  /** Settles when the replica's stream ends, or after `stop`. */
  readonly ended: Promise<void>;
  stop(): void;
}

/** The events of one replica. Nothing is subscribed until this is called, once. */
export type EventSource = (listener: Listener) => Listening;

/** Counts streams against their limit. */
export class StreamCount {
  #open = 0;

  /** Throws 503. */
  mustHaveRoom(): void {
    if (this.#open >= MAX_STREAMS)
      throw new ProblemError(
        "too-many-streams",
        `this node serves at most ${MAX_STREAMS} streams of conflicts: close one, or use another node`,
      );
  }

  /** Counts a stream until the returned function is called, once. */
  add(): () => void {
    this.#open += 1;
    return () => {
      this.#open -= 1;
    };
  }
}

/** The streams that a replica serves, for the readers of all nodes. */
const served = new WeakMap<LocalShard, StreamCount>();

export function eventsOf(local: LocalShard, context: Context, { bucket, prefix = "" }: EventFilter): EventSource {
  const streams = served.get(local) ?? new StreamCount();
  served.set(local, streams);
  streams.mustHaveRoom();
  const isWanted = (key: RowKey): boolean =>
    (bucket === undefined || (key.bucket === bucket && key.key.startsWith(prefix))) &&
    context.caller.mayRecord("read", key.bucket, key.key) &&
    livesHere(local, key.bucket);
  return (listener) => {
    const stops = [
      streams.add(),
      local.replica.subscribe((event) => {
        if (event.kind === "conflict" && isWanted(event.change)) listener(eventOf(local, event.change));
      }),
    ];
    const ended = new Promise<void>((resolve) => void stops.push(resolve));
    const stop = (): void => {
      for (const unsubscribe of stops.splice(0)) unsubscribe();
    };
    stops.push(onRelease(local, stop));
    void countOf(local, context.caller).then(
      (open) => stops.length > 0 && listener({ name: "open", data: { open } }),
      () => {},
    );
    return { ended, stop };
  };
}

function eventOf({ shard }: LocalShard, { bucket, key, before, id }: ConflictChange): ConflictEvent {
  const name = id === null ? "settled" : before === null ? "opened" : "changed";
  return { name, data: { bucket, key, before: before && idIn(shard, before), id: id && idIn(shard, id) } };
}

interface Followed {
  /** The replica's last count; null while its stream is down. */
  open: number | null;
  isFirstTry: boolean;
  isStopped: boolean;
  cancel: () => void;
}

/** Forwards the conflict events of several replicas to one reader. Events are lost while a replica's stream is down. So the reader gets
 *  `open` again whenever a stream reconnects, and then reads the list, as it does at the beginning. */
export class MergedEvents {
  readonly #timers: Timers;
  readonly #open: (shard: Shard) => Promise<EventSource>;
  readonly #listener: Listener;
  readonly #followed = new Map<number, Followed>();

  constructor(timers: Timers, open: (shard: Shard) => Promise<EventSource>, listener: Listener) {
    this.#timers = timers;
    this.#open = open;
    this.#listener = listener;
  }

  /** Follows these replicas from now on, and no others. */
  follow(shards: readonly Shard[]): void {
    const wanted = new Set(shards.map(({ number }) => number));
    for (const [number, followed] of this.#followed) {
      if (wanted.has(number)) continue;
      this.#followed.delete(number);
      followed.isStopped = true;
      followed.cancel();
    }
    for (const shard of shards) {
      if (this.#followed.has(shard.number)) continue;
      const followed = { open: null, isFirstTry: true, isStopped: false, cancel: () => {} };
      this.#followed.set(shard.number, followed);
      void this.#listen(shard, followed);
    }
  }

  async #listen(shard: Shard, followed: Followed): Promise<void> {
    while (!followed.isStopped) {
      try {
        await this.#read(shard, followed);
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
      followed.open = null;
      if (followed.isFirstTry) this.#reportCount(followed);
      if (followed.isStopped) return;
      await sleep(this.#timers, RETRY_MS);
    }
  }

  async #read(shard: Shard, followed: Followed): Promise<void> {
    const source = await this.#open(shard);
    const { ended, stop } = source((event) => this.#take(followed, event));
    followed.cancel = stop;
    if (followed.isStopped) stop();
    await ended;
  }

  #take(followed: Followed, event: ConflictEvent): void {
    if (event.name !== "open") this.#listener(event);
    else {
      followed.open = event.data.open;
      this.#reportCount(followed);
    }
  }

  #reportCount(followed: Followed): void {
    followed.isFirstTry = false;
    const all = [...this.#followed.values()];
    if (followed.isStopped || all.some(({ isFirstTry }) => isFirstTry)) return;
    this.#listener({ name: "open", data: { open: all.reduce((sum, { open }) => sum + (open ?? 0), 0) } });
  }
}
