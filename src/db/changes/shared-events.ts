import { utf8 } from "../../kernel/bytes.ts";
import type { Timer, Timers } from "../../runtime/env/env.ts";
import type { LocalShard } from "../local-shard.ts";
import type { Page, StreamMemory } from "../stream-memory.ts";
import type { RecordView } from "../values/record-view.ts";

// A large record that has changed is encoded once, and all its readers send the same buffer.

/** A smaller event is copied into each reader's page, which costs less than a write of its own. */
export const SHARED_BYTES_MIN: number = 2 ** 14;
/** Readers that keep up fetch a change within this time. */
const KEPT_MS = 1_000;
/** The part of the streams' memory for recent events, and its limit. The newest event is kept whatever its size. */
const KEPT = { share: 1 / 16, bytesMax: 8 * 2 ** 20 };

interface Kept extends Pick<RecordView, "policy"> {
  readonly bytes: Uint8Array;
  readonly page: Page;
}

/** The large events that a node's feeds have sent last. */
export class SharedEvents {
  static readonly #ofNodes = new WeakMap<StreamMemory, SharedEvents>();
  readonly #memory: StreamMemory;
  readonly #timers: Timers;
  /** The oldest first. */
  readonly #kept = new Map<string, Kept>();
  #bytes = 0;
  #expiry: Timer | null = null;

  static of({ streamMemory, env }: LocalShard): SharedEvents {
    return SharedEvents.#ofNodes.getOrInsertComputed(streamMemory, () => new SharedEvents(streamMemory, env.timers));
  }

  private constructor(memory: StreamMemory, timers: Timers) {
    this.#memory = memory;
    this.#timers = timers;
  }

  /** Returns a small event as text, and a large one as a buffer that nobody may change.
   *  @param name names all that the event depends on besides the policy */
  event({ policy }: Pick<RecordView, "policy">, name: () => string, write: () => string): string | Uint8Array {
    const kept = this.#kept.size > 0 ? this.#kept.get(name()) : undefined;
    if (kept?.policy === policy) return kept.bytes;
    const text = write();
    if (text.length < SHARED_BYTES_MIN) return text;
    const bytes = utf8(text);
    this.#keep(name(), { policy, bytes, page: this.#memory.page() });
    return bytes;
  }

  #keep(name: string, kept: Kept): void {
    this.#forget(name);
    this.#shrinkTo(Math.min(KEPT.bytesMax, KEPT.share * this.#memory.bytesMax) - kept.bytes.length);
    kept.page.cache([kept.bytes]);
    this.#kept.set(name, kept);
    this.#bytes += kept.bytes.length;
    this.#expiry?.cancel();
    this.#expiry = this.#timers.after(KEPT_MS, () => this.#shrinkTo(0));
  }

  #shrinkTo(bytes: number): void {
    for (const name of this.#kept.keys()) if (this.#bytes > bytes) this.#forget(name);
  }

  #forget(name: string): void {
    const kept = this.#kept.get(name);
    if (!kept) return;
    this.#kept.delete(name);
    this.#bytes -= kept.bytes.length;
    kept.page.release();
  }
}
