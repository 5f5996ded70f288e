import { InputError } from "../../kernel/assert.ts";
import { concatBytes } from "../../kernel/bytes.ts";
import type { Env, Stream, Timer } from "../env/env.ts";
import type { MemoryClaim } from "../env/memory-account.ts";
import { isPacked, unpacked } from "./compression.ts";
import type { Frame } from "./frames.ts";
import {
  encodeFrame,
  FRAME,
  FrameReader,
  MAX_FRAME_BYTES,
  OPTIONAL_BIT,
  parseBody,
  pongBody,
  refuseBody,
  requestBody,
  responseBody,
} from "./frames.ts";
import { type Instant, instantOf } from "./instant.ts";

// Bidirectional RPC between two nodes, on which all peer protocols run.

/** A ping and its pong, which carries the peer's wall-clock time. */
export interface ClockExchange {
  readonly asked: Instant;
  readonly answered: Instant;
  readonly peerWallMs: number;
}

export interface LinkHandlers {
  /** Size limit for the first frame, if the sender is not yet authenticated. */
  readonly firstBytesMax?: number;
  /** Takes the first frame. Returns false if it wasn't acceptable; the link is closed by then. */
  onFirst(link: Link, frame: Frame): boolean;
  /** Handles a request from the other side. The message of a rejection is logged, and sent to the other side. */
  onRequest(op: string, body: unknown): Promise<unknown>;
  /** Handles a one-way message. Throws InputError if the link must end. */
  onNote?(body: unknown): void;
  /** Takes an optional message, which a node without this handler skips. */
  onHint?(body: unknown): void;
  /** Called when the other side reports its time. If this handler is given, the link pings at once instead of waiting for the first
   *  heartbeat. */
  onClock?(exchange: ClockExchange): void;
  /** Returns the watermark to send with each pong (replica/watermarks). */
  watermark?(): Uint8Array | undefined;
  /** Receives the other side's watermark, with the time at which our ping was sent. Throws InputError if the link must end. */
  onWatermark?(watermark: Uint8Array, pingSent: Instant): void;
  /** Called with the round trip of a heartbeat. */
  onRoundTrip?(rttMs: number): void;
  /** Called when this process has stalled for `lateMs`. */
  onStall?(lateMs: number): void;
  onClose(reason: string): void;
}

interface Ping {
  readonly sent: Instant;
  /** True if its round trip is measured. */
  readonly isTimed: boolean;
}

interface Pending {
  readonly done: (body: unknown) => void;
  readonly failed: (error: Error) => void;
  readonly timer: Timer;
}

/** A request over a link failed: the link was closed, or the request timed out or was refused. */
export class LinkError extends Error {
  override name = "LinkError";
}

/** The other side responded with an error. The link itself works. */
export class RemoteError extends LinkError {}

export const HEARTBEAT_MS = 1_000;
/** Number of silent heartbeats after which a link counts as broken. Fewer: a stalled peer costs a reconnect. More: a broken network
 *  is noticed later. */
const SILENT_HEARTBEATS = 5;
/** Size of the other side's unanswered requests above which this node stops reading from it. */
const MAX_INBOUND_BYTES = 8 * 2 ** 20;
const MAX_PENDING = 1_024;
/** A peer that has left so many pings unanswered gets no more. */
const MAX_PINGS = 256;
/** The limit for responses that the other side hasn't read yet: four of the largest frames. Above it, the peer sends requests faster
 *  than it reads the responses, and the link is closed. */
export const MAX_UNREAD_BYTES: number = 4 * MAX_FRAME_BYTES;
/** Up to this size, the frames of a turn are joined, and the queue doesn't count in the node's account. */
const SMALL_QUEUE_BYTES = 2 ** 18;
/** TLS keeps an encrypted copy of what is queued. */
const QUEUE_COPIES = 2;
/** A stream reports only that its queue is empty, which that of a busy link may never be. */
const RECOUNT_MS = 20;

/** Sends frames over one stream: requests and responses in both directions, and heartbeats. The frames of one event loop turn go out
 *  in one write. */
export class Link {
  readonly #env: Env;
  readonly #stream: Stream;
  readonly #handlers: LinkHandlers;
  readonly #heartbeatMs: number;
  readonly #reader: FrameReader;
  readonly #pending = new Map<number, Pending>();
  /** For `queuedBytes`. While it fills the account, the node refuses requests and replicates in smaller steps. */
  readonly #claim: MemoryClaim;
  #corked: Uint8Array[] = [];
  #corkedBytes = 0;
  #isRecountDue = false;
  #nextId = 1;
  #first = true;
  #closed = false;
  #inboundBytes = 0;
  /** Settles when the packed requests that came so far are unpacked. */
  #unpacking: Promise<void> | null = null;
  #lastReceivedMs: number;
  #heartbeat: Timer;
  /** The pings that have no pong yet. Pongs come in the order of the pings. */
  readonly #pings: Ping[] = [];
  /** When the other side's last ping was answered (monotonic ms). */
  #pongedMs: number | null = null;
  /** When the last answered ping was sent. Any frame that follows its pong left the other side after this time. */
  answeredPing: Instant | null = null;
  rttMs: number | null = null;
  sentBytes = 0;
  receivedBytes = 0;

  constructor(env: Env, stream: Stream, handlers: LinkHandlers, heartbeatMs: number) {
    this.#env = env;
    this.#heartbeatMs = heartbeatMs;
    this.#stream = stream;
    this.#handlers = handlers;
    this.#reader = new FrameReader(handlers.firstBytesMax);
    this.#lastReceivedMs = env.clock.monotonicMs();
    this.#heartbeat = this.#scheduleHeartbeat();
    this.#claim = env.account.claim("replication");
    stream.open({ onData: (bytes) => this.#onData(bytes), onClose: (reason) => this.#onClose(reason) });
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  get pendingRequests(): number {
    return this.#pending.size;
  }

  /** The time since the last byte was received. */
  get silentMs(): number {
    return this.#env.clock.monotonicMs() - this.#lastReceivedMs;
  }

  /** How long ago this side answered the last ping. With `answeredPing`, the other side dates a message without a shared clock. */
  get sincePingMs(): number | null {
    return this.#pongedMs === null ? null : this.#env.clock.monotonicMs() - this.#pongedMs;
  }

  /** Bytes that were sent but not yet taken by the network. */
  get queuedBytes(): number {
    return this.#stream.queuedBytes + this.#corkedBytes;
  }

  send(type: number, body: unknown): void {
    if (!this.#closed) this.#cork(encodeFrame(type, body));
  }

  #cork(frame: Uint8Array): void {
    this.#corked.push(frame);
    this.#corkedBytes += frame.length;
    if (this.#corked.length === 1) this.#env.timers.soon(() => this.flush());
    this.#countQueue();
  }

  #countQueue(): void {
    const { queuedBytes } = this;
    const bytes = this.#closed || queuedBytes <= SMALL_QUEUE_BYTES ? 0 : QUEUE_COPIES * queuedBytes;
    if (bytes !== this.#claim.bytes) this.#claim.resize(bytes);
    if (bytes === 0 || this.#isRecountDue) return;
    this.#isRecountDue = true;
    this.#env.timers.after(RECOUNT_MS, () => {
      this.#isRecountDue = false;
      this.#countQueue();
    });
  }

  /** Sends the queued frames at once. For callers that batch frames themselves and are sensitive to latency. */
  flush(): void {
    const [frames, bytes] = [this.#corked, this.#corkedBytes];
    this.#clearCorked();
    if (this.#closed || frames.length === 0) return;
    this.sentBytes += bytes;
    if (frames.length > 1 && bytes <= SMALL_QUEUE_BYTES) this.#stream.write(concatBytes(frames));
    else for (const frame of frames) this.#stream.write(frame);
  }

  #clearCorked(): void {
    this.#corked = [];
    this.#corkedBytes = 0;
  }

  /** Rejects with LinkError. */
  request(op: string, body: unknown, timeoutMs: number): Promise<unknown> {
    if (this.#closed) return Promise.reject(new LinkError("the link is closed"));
    if (this.#pending.size >= MAX_PENDING) return Promise.reject(new LinkError("too many requests wait on this link"));
    const id = this.#nextId++;
    const frame = encodeFrame(FRAME.request, { id, op, body });
    // An oversized frame would make the other side close the link, with all its other traffic, and again on each retry.
    if (isTooLarge(frame)) return Promise.reject(new RemoteError(`${op}: ${frame.length} bytes are more than a frame`));
    return new Promise((done, failed) => {
      const timer = this.#env.timers.after(timeoutMs, () => {
        this.#pending.delete(id);
        failed(new LinkError(`no answer to ${op} within ${Math.round(timeoutMs)} ms`));
      });
      this.#pending.set(id, { done, failed, timer });
      this.#cork(frame);
    });
  }

  /** Sends the reason to the other side, then closes the link. */
  refuse(reason: string, strangerAsOf?: number): void {
    this.send(FRAME.refuse, { reason, ...(strangerAsOf !== undefined && { strangerAsOf }) });
    this.flush();
    this.close(reason);
  }

  close(reason: string): void {
    if (this.#closed) return;
    this.flush();
    this.#stream.close();
    this.#onClose(reason);
  }

  #onClose(reason: string): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#heartbeat.cancel();
    this.#countQueue();
    for (const { failed, timer } of this.#pending.values()) {
      timer.cancel();
      failed(new LinkError(`the link closed: ${reason}`));
    }
    this.#pending.clear();
    this.#handlers.onClose(reason);
  }

  #onData(bytes: Uint8Array): void {
    this.#lastReceivedMs = this.#env.clock.monotonicMs();
    this.receivedBytes += bytes.length;
    try {
      for (const frame of this.#reader.push(bytes)) {
        if (this.#closed) return;
        this.#onFrame(frame);
      }
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      // The sender violates the protocol: send it the reason and close the link, which also logs the reason.
      this.refuse(error.message);
    }
  }

  #onFrame(frame: Frame): void {
    if (this.#first) {
      this.#first = !this.#handlers.onFirst(this, frame);
      if (!this.#first) this.#reader.maxBytes = MAX_FRAME_BYTES;
      if (!this.#first && this.#handlers.onClock) this.#ping();
      return;
    }
    switch (frame.type) {
      case FRAME.ping:
        this.#pong();
        return;
      case FRAME.pong:
        this.#onPong(frame.body);
        return;
      case FRAME.request:
        this.#onRequest(frame);
        return;
      case FRAME.response:
        this.#onResponse(frame);
        return;
      case FRAME.note:
        if (!this.#handlers.onNote) throw new InputError("bad-frame", "no notes are taken on this link");
        this.#handlers.onNote(frame.body);
        return;
      case FRAME.hint:
        this.#handlers.onHint?.(frame.body);
        return;
      case FRAME.refuse:
        this.close(`the peer refused: ${parseBody(refuseBody, frame.body).reason}`);
        return;
      default:
        if ((frame.type & OPTIONAL_BIT) === 0)
          throw new InputError("bad-frame", `unknown type of frame: ${frame.type}`);
    }
  }

  /** For the side that waits for a long welcome: the other side has accepted the link, and would close it after some silence. */
  keepAlive(): void {
    this.#ping(false);
  }

  /** Requests a watermark between two heartbeats. Callers share a ping that is in flight, and call again after its pong. */
  requestWatermark(): void {
    if (this.#pings.every(({ isTimed }) => isTimed)) this.#ping(false);
  }

  #ping(isTimed = !this.#pings.some((ping) => ping.isTimed)): void {
    if (this.#pings.length >= MAX_PINGS) return;
    this.#pings.push({ sent: instantOf(this.#env.clock), isTimed });
    this.send(FRAME.ping, null);
  }

  #pong(): void {
    const wallMs = Math.floor(this.#env.clock.wallMs());
    const watermark = this.#handlers.watermark?.();
    this.#pongedMs = this.#env.clock.monotonicMs();
    this.send(FRAME.pong, watermark ? { wallMs, watermark } : { wallMs });
  }

  #onPong(body: unknown): void {
    const pong = parseBody(pongBody, body);
    // Match pongs in order. A late pong that is matched to the next ping would shorten the round trip, and make a good clock look wrong.
    const ping = this.#pings.shift();
    if (!ping && pong?.watermark) throw new InputError("bad-frame", "a watermark that nobody asked for");
    if (ping) this.answeredPing = ping.sent;
    if (ping && pong?.watermark) this.#handlers.onWatermark?.(pong.watermark, ping.sent);
    if (!ping?.isTimed) return;
    const answered = instantOf(this.#env.clock);
    this.rttMs = answered.monotonicMs - ping.sent.monotonicMs;
    this.#handlers.onRoundTrip?.(this.rttMs);
    if (pong) this.#handlers.onClock?.({ asked: ping.sent, answered, peerWallMs: pong.wallMs });
  }

  #onRequest(frame: Frame): void {
    const { id, op, body } = parseBody(requestBody, frame.body);
    this.#account(frame.bytes);
    const isReady = this.#unpacking === null && !isPacked(body);
    const handled = isReady
      ? this.#handlers.onRequest(op, body)
      : this.#unpackInOrder(body).then((unpackedBody) => this.#handlers.onRequest(op, unpackedBody));
    handled.then(
      (response) => {
        this.#account(-frame.bytes);
        this.#respond(id, op, response);
        if (this.queuedBytes > MAX_UNREAD_BYTES) this.#dropUnread();
      },
      (error: unknown) => {
        this.#account(-frame.bytes);
        const reason = error instanceof Error ? error.message : String(error);
        this.#env.log.warn("peer.request-refused", { op, reason });
        this.send(FRAME.response, { id, error: reason.slice(0, 1_000), body: null });
      },
    );
  }

  /** Resolves to a request's unpacked body once all earlier requests are unpacked, because entries must keep their order. */
  #unpackInOrder(body: unknown): Promise<unknown> {
    const previous = this.#unpacking;
    const unpackedBody = unpacked(this.#env, body).finally(() => previous);
    const done = unpackedBody.then(
      () => {},
      () => {},
    );
    this.#unpacking = done;
    void done.then(() => {
      if (this.#unpacking === done) this.#unpacking = null;
    });
    return unpackedBody;
  }

  #respond(id: number, op: string, body: unknown): void {
    if (this.#closed) return;
    const frame = encodeFrame(FRAME.response, { id, body });
    if (!isTooLarge(frame)) {
      this.#cork(frame);
      return;
    }
    this.#env.log.error("peer.answer-too-large", { op, bytes: frame.length });
    this.send(FRAME.response, { id, error: `the answer has ${frame.length} bytes: more than a frame`, body: null });
  }

  #dropUnread(): void {
    const reason = "the peer asks, and doesn't read the answers";
    this.#env.log.warn("peer.dropped", { reason, bytes: this.queuedBytes });
    this.#clearCorked();
    this.close(reason);
  }

  #account(bytes: number): void {
    const wasOverLimit = this.#inboundBytes > MAX_INBOUND_BYTES;
    this.#inboundBytes += bytes;
    const isOverLimit = this.#inboundBytes > MAX_INBOUND_BYTES;
    if (wasOverLimit !== isOverLimit && !this.#closed) this.#stream.pause(isOverLimit);
  }

  #onResponse(frame: Frame): void {
    const { id, error, body } = parseBody(responseBody, frame.body);
    const pending = this.#pending.get(id);
    if (!pending) return; // the request has timed out
    this.#pending.delete(id);
    pending.timer.cancel();
    if (error === undefined && isPacked(body))
      unpacked(this.#env, body).then(pending.done, (reason: Error) => pending.failed(new RemoteError(reason.message)));
    else if (error === undefined) pending.done(body);
    else pending.failed(new RemoteError(error));
  }

  #scheduleHeartbeat(): Timer {
    const everyMs = this.#heartbeatMs;
    const dueMs = this.#env.clock.monotonicMs() + everyMs;
    return this.#env.timers.after(everyMs, () => {
      const nowMs = this.#env.clock.monotonicMs();
      const lateMs = nowMs - dueMs;
      // After a stall of our own, don't blame the peer: what it sent meanwhile hasn't been read yet.
      if (lateMs > everyMs / 2) {
        this.#lastReceivedMs = Math.min(nowMs, this.#lastReceivedMs + lateMs);
        this.#handlers.onStall?.(lateMs);
      }
      if (nowMs - this.#lastReceivedMs > SILENT_HEARTBEATS * everyMs) {
        this.close(`silent for ${SILENT_HEARTBEATS * everyMs} ms`);
        return;
      }
      if (!this.#first) this.#ping();
      this.#heartbeat = this.#scheduleHeartbeat();
    });
  }
}

/** Compares the size without the length field, as FrameReader does. */
function isTooLarge(frame: Uint8Array): boolean {
  return frame.length - 4 > MAX_FRAME_BYTES;
}
