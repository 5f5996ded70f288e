import type { Snapshot } from "../../core/raft/log.ts";
import type { Message } from "../../core/raft/messages.ts";
import type { Id } from "../../core/raft/quorum.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Address, Env } from "../../runtime/env/env.ts";
import { bytes, FRAME, type Hello, parseBody } from "../../runtime/transport/frames.ts";
import { type Link, LinkError } from "../../runtime/transport/link.ts";
import type { PeerListener } from "../../runtime/transport/listener.ts";
import { checkResponse, RaftRpc } from "./rpc.ts";
import { LinkStats } from "./stats.ts";
import { encodeMessage } from "./wire.ts";

// Raft's transport. It is separate from data replication, so that data traffic can't delay heartbeats.

export interface RaftLinksOptions {
  readonly env: Env;
  /** How this node introduces itself on all its links. */
  readonly hello: Omit<Hello, "traffic">;
  readonly heartbeatMs: number;
  /** Accepts incoming links. From now on it passes `control` links to this object. */
  readonly peerListener: PeerListener;
  readonly addressOf: (node: Id) => Address | null;
  /** The cluster's incarnation, as this node knows it. Raft messages of another incarnation are refused. */
  readonly epoch: () => number;
  /** Processes a message from `from`. Throws InputError to refuse the message; the link is then closed with that reason. */
  readonly receive: (from: Id, message: Uint8Array) => void;
  readonly snapshotEnded: (to: Id, arrived: boolean) => void;
  /** Called when an established link breaks that this node didn't close. */
  readonly broke: (node: Id) => void;
  /** Handles another node's request (`ask`), whatever its incarnation, because a node that is behind must be able to find that out. If
   *  the promise rejects, the caller gets the error's text. */
  readonly answer: (op: string, body: Uint8Array, caller: Hello) => Promise<Uint8Array>;
}

export interface RaftLinkStatus {
  readonly node: Id;
  readonly isUp: boolean;
  readonly rttMs: number | null;
  /** Messages that were not sent, because there was no link or its queue was full. Raft resends them. */
  readonly dropped: number;
  /** Why there is no link; null while there is one. */
  readonly reason: string | null;
}

/** Time limit for a snapshot. Sending a state may take many seconds; a network that needs longer is too slow. */
const SNAPSHOT_TIMEOUT_MS = 30_000;
/** How many messages are queued while a link opens: enough for one election with one peer. Beyond that the oldest are dropped, because
 *  they become outdated first. */
const WAITING_MAX = 64;
const WAITING_BYTES_MAX = 4 * 2 ** 20;
/** Limit for bytes that were sent but not yet taken by the network. Above it messages are dropped, as a network would do. */
const QUEUED_BYTES_MAX = 4 * 2 ** 20;
const FIRST_RETRY_MS = 100;
/** Several heartbeat intervals. If Raft sends a node nothing for this long, the node was not in the group during that time. */
const SILENT_MS = 1_000;
const MAX_RETRY_MS = 1_500;
const REFUSED_RETRY_MS = 3_000;
/** If a link lasted less than this, the peer probably accepted it and then closed it because it refused a message. */
const STEADY_MS = 5_000;
const REOPENED = "another incarnation of the cluster began";

/** Carries Raft messages over separate links (traffic class `control`). Each node sends on links that it opens itself, on demand.
 *  Messages may get lost: Raft resends them. Requests between nodes (`ask`) have their own links. */
export class RaftLinks {
  readonly stats: LinkStats = new LinkStats();
  readonly #options: RaftLinksOptions;
  readonly #peers = new Map<Id, RaftPeer>();
  readonly #rpc: RaftRpc;
  #isStopped = false;

  constructor(options: RaftLinksOptions) {
    this.#options = options;
    this.#rpc = new RaftRpc({ ...options, dialer: options.peerListener.dialer });
    const note = (body: unknown, caller: Hello): void => {
      checkEpoch(caller, options.epoch());
      options.receive(caller.node, parseBody(bytes, body));
    };
    options.peerListener.serve(["control"], {
      note,
      answer: async (op, body, caller) => {
        if (op !== "snapshot") return checkResponse(op, await options.answer(op, parseBody(bytes, body), caller));
        note(body, caller);
        return null;
      },
    });
  }

  send(message: Message): void {
    if (this.#isStopped) return;
    let peer = this.#peers.get(message.to);
    if (!peer) {
      peer = new RaftPeer(message.to, this.#options, this.stats);
      this.#peers.set(message.to, peer);
    }
    peer.send(message);
  }

  /** Sends a request to any node, member or not. The body is opaque here, and has at most `ASK_BYTES_MAX` bytes. Rejects with LinkError
   *  if no response arrives in time, or if too many requests to that node are pending; with InputError if the request is too large. */
  ask(node: Id, op: string, body: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    if (this.#isStopped) return Promise.reject(new LinkError("this node is stopping"));
    return this.#rpc.ask(node, op, body, timeoutMs);
  }

  /** Closes the links for Raft messages. The next message opens a link that sends the new incarnation. */
  reopen(): void {
    for (const peer of this.#peers.values()) peer.reopen();
  }

  /** Closes the links to all nodes except these: the others are no longer members. */
  keepOnly(nodes: ReadonlySet<Id>): void {
    for (const [node, peer] of this.#peers) {
      if (nodes.has(node)) continue;
      peer.stop("it is no member any more");
      this.#peers.delete(node);
    }
  }

  status(): RaftLinkStatus[] {
    return [...this.#peers.values()].map((peer) => peer.status());
  }

  stop(): void {
    this.#isStopped = true;
    for (const peer of this.#peers.values()) peer.stop("this node is stopping");
    this.#rpc.stop();
  }
}

function checkEpoch({ node, epoch }: Hello, ownEpoch: number): void {
  if (epoch !== ownEpoch)
    throw new InputError(
      "other-incarnation",
      `this node knows incarnation ${ownEpoch} of the cluster, and ${node} speaks for incarnation ${epoch}: whoever is behind takes ` +
        "no part until it has the newer state",
    );
}

/** Sends this node's messages to one other node. */
class RaftPeer {
  readonly #node: Id;
  readonly #options: RaftLinksOptions;
  readonly #stats: LinkStats;
  #link: Link | null = null;
  #isDialing = false;
  #isStopped = false;
  #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  #lastQueuedMs = 0;
  #retryMs = FIRST_RETRY_MS;
  #notBeforeMs = 0;
  #upSinceMs = 0;
  /** Why the link was last down. */
  #reason = "nothing was sent yet";
  #dropped = 0;

  constructor(node: Id, options: RaftLinksOptions, stats: LinkStats) {
    this.#stats = stats;
    this.#node = node;
    this.#options = options;
  }

  send(message: Message): void {
    const encoded = encodeMessage(message);
    const link = this.#link;
    if (message.type === "snapshot") this.#sendSnapshot(encoded, message.snapshot);
    else if (!link) this.#enqueue(encoded);
    else if (link.queuedBytes > QUEUED_BYTES_MAX) this.#dropped += 1;
    else {
      link.send(FRAME.note, encoded);
      link.flush();
    }
    if (!link) this.#dial();
  }

  /** Sends a snapshot. The core waits for the outcome, which is reported only after this call has returned. */
  #sendSnapshot(encoded: Uint8Array, { index, data }: Snapshot): void {
    const span = this.#options.env.spans?.begin("raft snapshot send");
    const request = this.#link
      ? this.#link.request("snapshot", encoded, SNAPSHOT_TIMEOUT_MS)
      : Promise.reject(new LinkError("no link"));
    const ended = (arrived: boolean): void => {
      if (!arrived) this.#dropped += 1;
      this.#stats.snapshotsSent[arrived ? "arrived" : "failed"] += 1;
      span?.end({ to: this.#node, index, bytes: data.length, ...(!arrived && { "error.type": "snapshot-not-sent" }) });
      this.#options.env.timers.soon(() => this.#isStopped || this.#options.snapshotEnded(this.#node, arrived));
    };
    request.then(
      () => ended(true),
      (error: unknown) => {
        this.#options.env.log.warn("raft.snapshot-not-sent", { to: this.#node, reason: String(error) });
        ended(false);
      },
    );
  }

  #enqueue(encoded: Uint8Array): void {
    // Drop stale messages. A node that left the group and was added again may have a new log, and a heartbeat meant for the old log
    // would make the node conclude that the new log has lost entries.
    const nowMs = this.#options.env.clock.monotonicMs();
    if (nowMs - this.#lastQueuedMs >= SILENT_MS) {
      this.#dropped += this.#waiting.length;
      this.#clearQueue();
    }
    this.#lastQueuedMs = nowMs;
    this.#waiting.push(encoded);
    this.#waitingBytes += encoded.length;
    while (this.#waiting.length > WAITING_MAX || this.#waitingBytes > WAITING_BYTES_MAX) {
      this.#waitingBytes -= this.#waiting.shift()?.length ?? 0;
      this.#dropped += 1;
    }
  }

  #dial(): void {
    const { env, hello, heartbeatMs, addressOf } = this.#options;
    const epoch = this.#options.epoch();
    if (this.#isDialing || this.#isStopped || env.clock.monotonicMs() < this.#notBeforeMs) return;
    const address = addressOf(this.#node);
    if (!address) {
      this.#down("its peer address is not known yet", FIRST_RETRY_MS);
      return;
    }
    this.#isDialing = true;
    const dialing = this.#options.peerListener.dialer.dial({
      env,
      address,
      node: this.#node,
      hello: { ...hello, traffic: "control", epoch },
      heartbeatMs,
      handlers: {
        onRoundTrip: (rttMs) => this.#stats.heartbeatSeconds.note(rttMs / 1_000),
        onClose: (reason, closed) => {
          if (this.#link === closed) this.#onClose(reason);
        },
      },
    });
    void dialing.then(
      ({ link }) => this.#up(link, epoch),
      (error: unknown) => {
        if (!(error instanceof LinkError || error instanceof InputError)) throw error;
        this.#isDialing = false;
        this.#down(error.message, error instanceof InputError ? REFUSED_RETRY_MS : this.#nextRetryMs());
      },
    );
  }

  #nextRetryMs(): number {
    this.#retryMs = Math.min(MAX_RETRY_MS, this.#retryMs * 1.6);
    return this.#retryMs;
  }

  #onClose(reason: string): void {
    const uptimeMs = this.#options.env.clock.monotonicMs() - this.#upSinceMs;
    if (uptimeMs >= STEADY_MS) this.#retryMs = FIRST_RETRY_MS;
    this.#down(reason, this.#nextRetryMs());
    if (!this.#isStopped) this.#options.broke(this.#node);
  }

  #up(link: Link, epoch: number): void {
    this.#isDialing = false;
    if (this.#isStopped) {
      link.close("this node is stopping");
      return;
    }
    if (epoch !== this.#options.epoch()) {
      link.close(REOPENED);
      this.#downAtOnce();
      return;
    }
    if (link.isClosed) {
      this.#down("it closed at once", this.#nextRetryMs());
      return;
    }
    this.#link = link;
    this.#upSinceMs = this.#options.env.clock.monotonicMs();
    for (const encoded of this.#waiting) link.send(FRAME.note, encoded);
    this.#clearQueue();
    this.#options.env.log.debug("raft.link-up", { peer: this.#node });
  }

  /** The first message after `retryMs` dials again. */
  #down(reason: string, retryMs: number): void {
    const { env } = this.#options;
    this.#link = null;
    this.#dropped += this.#waiting.length;
    this.#clearQueue();
    this.#notBeforeMs = env.clock.monotonicMs() + retryMs + env.rng.below(Math.ceil(retryMs / 2));
    env.log.warn("raft.link-down", { peer: this.#node, reason });
    this.#reason = reason;
  }

  reopen(): void {
    const link = this.#link;
    this.#downAtOnce();
    link?.close(REOPENED);
  }

  /** The next message dials immediately, without backoff, because the last link belonged to another incarnation. */
  #downAtOnce(): void {
    this.#down(REOPENED, FIRST_RETRY_MS);
    this.#retryMs = FIRST_RETRY_MS;
    this.#notBeforeMs = 0;
  }

  #clearQueue(): void {
    this.#waiting = [];
    this.#waitingBytes = 0;
  }

  status(): RaftLinkStatus {
    const { rttMs = null } = this.#link ?? {};
    const isUp = this.#link !== null;
    return { node: this.#node, isUp, rttMs, dropped: this.#dropped, reason: isUp ? null : this.#reason };
  }

  stop(reason: string): void {
    this.#isStopped = true;
    this.#clearQueue();
    this.#link?.close(reason);
  }
}
