import type { Shard } from "../../cluster/placement/shard-map.ts";
import { fromUtf8 } from "../../core/kernel/bytes.ts";
import type { Push } from "../event-queue.ts";
import { RawJson } from "../values/json.ts";
import { isPassing } from "../../replica/api.ts";
import { linesOf, OF_NODE } from "../../api/http/request/lines.ts";
import { type Addressed, responseOf } from "../../api/http/homes/carried.ts";
import { mustBeAnswered } from "../../api/http/homes/json-calls.ts";
import type { ShardCalls } from "../../api/http/homes/shard-calls.ts";

/** The pause before a replica whose stream has ended is asked again. */
const AGAIN_MS = 1_000;
/** An event has a key and two ids. */
const LINE_BYTES_MAX = 2 ** 16;

interface Followed {
  /** The replica's last count; null while it isn't heard. */
  open: number | null;
  isFirstTry: boolean;
  isStopped: boolean;
  cancel: () => void;
}

/** Passes on the events of several replicas' conflicts to one reader. Events are lost while a replica isn't heard. So the reader gets
 *  `open` again whenever a replica is heard anew, and reads the list then, as it does at the beginning. */
export class MergedEvents {
  readonly #calls: ShardCalls;
  readonly #asked: Addressed;
  readonly #push: Push;
  readonly #followed = new Map<number, Followed>();

  constructor(calls: ShardCalls, asked: Addressed, push: Push) {
    this.#calls = calls;
    this.#asked = asked;
    this.#push = push;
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
        if (!isPassing(error)) throw error;
      }
      followed.open = null;
      if (followed.isFirstTry) this.#heard(followed);
      if (followed.isStopped) return;
      await new Promise<void>((resume) => void this.#calls.api.env.timers.after(AGAIN_MS, resume));
    }
  }

  async #read(shard: Shard, followed: Followed): Promise<void> {
    const answer = await this.#calls.ask(shard, this.#asked);
    await mustBeAnswered(answer);
    const reader = responseOf(answer).body?.getReader();
    if (!reader) return;
    followed.cancel = () => void reader.cancel().catch(() => {}); // the stream had ended by itself
    if (followed.isStopped) return followed.cancel();
    let name = "";
    for await (const lines of linesOf({ getReader: () => reader }, LINE_BYTES_MAX, OF_NODE))
      for (const { bytes } of lines) {
        const line = bytes ? fromUtf8(bytes) : "";
        if (line.startsWith("event: ")) name = line.slice("event: ".length);
        else if (line.startsWith("data: ")) this.#take(followed, name, line.slice("data: ".length));
      }
  }

  #take(followed: Followed, name: string, data: string): void {
    if (name !== "open") this.#push(name, new RawJson(data));
    else {
      followed.open = JSON.parse(data).open;
      this.#heard(followed);
    }
  }

  #heard(followed: Followed): void {
    followed.isFirstTry = false;
    const all = [...this.#followed.values()];
    if (followed.isStopped || all.some(({ isFirstTry }) => isFirstTry)) return;
    this.#push("open", { open: all.reduce((sum, { open }) => sum + (open ?? 0), 0) });
  }
}
