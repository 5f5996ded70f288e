import { assert } from "../../kernel/assert.ts";
import type { Address, Stream, StreamHandlers, Timers } from "./env.ts";

// Injects latency and network partitions into one stream, for network-shaping.ts.

/** What a shaped stream needs to know about the current rules. */
export interface Shaper {
  readonly timers: Timers;
  isCut(region: string | undefined): boolean;
  delayMs(region: string | undefined): number;
  /** Called when the stream has ended and no longer needs to be notified of new rules. */
  forget(stream: ShapedStream): void;
}

/** The most outgoing bytes that a stream buffers during a partition before it closes. Higher: more memory for each unreachable peer.
 *  Lower: a short partition breaks more streams. Incoming bytes wait at the peer, because we stop reading. */
const HELD_BYTES_MAX = 1024 * 1024;

/** A stream that obeys the network rules. Written bytes leave in order after the delay. During a partition both directions are silent.
 *  When it heals, both continue in order, or the stream ends with "reset after a cut" if the peer has closed meanwhile. */
export class ShapedStream implements Stream {
  readonly #inner: Stream;
  readonly #shaper: Shaper;
  #region: () => string | undefined;
  #handlers: StreamHandlers | undefined;
  #cut: boolean;
  #paused = false;
  /** The close reason for the stream's owner. Set once. */
  #reason: string | undefined;
  /** Written, but not yet passed to the inner stream. `ripe` is true once the delay has passed. */
  #outgoing: { readonly bytes: Uint8Array; ripe: boolean }[] = [];
  #outgoingBytes = 0;
  /** The peer closed during a partition. The owner must not learn this before the partition heals. */
  #closedDuringPartition = false;

  constructor(inner: Stream, region: () => string | undefined, shaper: Shaper) {
    this.#inner = inner;
    this.#region = region;
    this.#shaper = shaper;
    this.#cut = shaper.isCut(region());
    if (this.#cut) inner.pause(true);
  }

  get remote(): Address {
    return this.#inner.remote;
  }

  whyNot(node: string, isLate?: boolean): string | null {
    return this.#inner.whyNot?.(node, isLate) ?? null;
  }

  open(handlers: StreamHandlers): void {
    assert(this.#handlers === undefined, "a stream is opened once");
    this.#handlers = handlers;
    if (this.#reason !== undefined) {
      this.#notifyClose(this.#reason);
      return;
    }
    this.#inner.open({
      onData: (bytes) => {
        if (this.#reason === undefined) handlers.onData(bytes);
      },
      onDrain: () => {
        if (this.#reason === undefined && this.queuedBytes === 0) handlers.onDrain?.();
      },
      ...(handlers.onEnd && { onEnd: () => handlers.onEnd?.() }),
      onClose: (reason) => {
        this.#outgoing = [];
        this.#outgoingBytes = 0;
        if (this.#cut) this.#closedDuringPartition = true;
        else this.#end(reason);
      },
    });
  }

  write(bytes: Uint8Array): void {
    if (this.#reason !== undefined || bytes.length === 0) return;
    const delayMs = this.#shaper.delayMs(this.#region());
    if (delayMs === 0 && !this.#cut && this.#outgoing.length === 0) {
      this.#inner.write(bytes);
      return;
    }
    const entry = { bytes, ripe: delayMs === 0 };
    this.#outgoing.push(entry);
    this.#outgoingBytes += bytes.length;
    if (this.#closeIfOverfull() || entry.ripe) return;
    this.#shaper.timers.after(delayMs, () => {
      entry.ripe = true;
      this.#flushDue();
    });
  }

  get queuedBytes(): number {
    return this.#outgoingBytes + this.#inner.queuedBytes;
  }

  pause(paused: boolean): void {
    this.#paused = paused;
    if (!this.#cut && this.#reason === undefined) this.#inner.pause(paused);
  }

  close(): void {
    if (this.#reason !== undefined) return;
    this.#end("closed here");
    this.#finish();
  }

  /** Sets the peer's region, once the peer has identified itself. */
  attribute(region: string): void {
    this.#region = () => region;
    this.rulesChanged();
  }

  rulesChanged(): void {
    const wasCut = this.#cut;
    this.#cut = this.#shaper.isCut(this.#region());
    if (this.#cut === wasCut) return;
    if (this.#reason !== undefined) this.#finish();
    else if (this.#cut) this.#inner.pause(true);
    else this.#heal();
  }

  #heal(): void {
    if (this.#closedDuringPartition) {
      this.#end("reset after a cut");
      return;
    }
    this.#inner.pause(this.#paused);
    this.#flushDue();
  }

  #flushDue(): void {
    while (!this.#cut && this.#outgoing[0]?.ripe) {
      const { bytes } = this.#outgoing.shift() as { bytes: Uint8Array };
      this.#outgoingBytes -= bytes.length;
      this.#inner.write(bytes);
    }
    if (this.#reason !== undefined) this.#finish();
  }

  #closeIfOverfull(): boolean {
    if (!this.#cut || this.#outgoingBytes <= HELD_BYTES_MAX) return false;
    this.#end(`more than ${HELD_BYTES_MAX} bytes held during a cut`);
    this.#finish();
    return true;
  }

  #end(reason: string): void {
    if (this.#reason !== undefined) return;
    this.#reason = reason;
    if (this.#outgoing.length === 0) this.#shaper.forget(this);
    if (this.#handlers !== undefined) this.#notifyClose(reason);
  }

  /** Deferred, so that `onClose` never runs inside a call that the owner made. */
  #notifyClose(reason: string): void {
    this.#shaper.timers.soon(() => this.#handlers?.onClose(reason));
  }

  /** After closing: bytes that are only delayed are still sent, and bytes blocked by a partition are lost. */
  #finish(): void {
    if (this.#cut) this.#outgoing = [];
    else if (this.#outgoing.length > 0) return;
    this.#shaper.forget(this);
    this.#inner.close();
  }
}
