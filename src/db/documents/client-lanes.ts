import { EVERYWHERE, holdersOf, type Shard } from "../../cluster/placement/shard-map.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { isServedBy } from "../router/bucket-home.ts";
import type { LaneClient } from "./lane-sockets.ts";
import { CLOSE, MOVED, sendBounded, WAITING_BYTES_MAX } from "./message-socket.ts";
import type { Lane, LaneRequest, ShardLanes } from "./shard-lanes.ts";
import { MESSAGE_BYTES, NO_MEMORY } from "./socket-memory.ts";

/** If a shard has no holder, the client is disconnected after this delay, because y-websocket reconnects at once. */
const REFUSAL_MS = 1_000;

/** Routes one client's socket to the shards of its bucket. Each shard that the client uses gets a *lane*: a virtual socket to a holder,
 *  which serves the protocol as it would for any client. The holder's messages go to the client unchanged. */
export interface ShardSockets {
  /** Sends a message to the shard of this document, and opens its lane if need be. */
  send(key: RowKey, message: Uint8Array): void;
  /** False if the client has used no document of that shard yet. */
  has(key: RowKey): boolean;
}

interface Opened {
  readonly shard: Shard;
  lane: Lane | null;
  /** The messages that came while the lane was being opened. */
  readonly waiting: Uint8Array[];
}

/** The lanes of one client. If one of them ends, the client's socket is closed: the client reconnects, and sends what the next holder is
 *  missing. */
export class ClientLanes implements ShardSockets {
  readonly #lanes: ShardLanes;
  readonly #request: LaneRequest;
  readonly #socket: MessageSocket;
  readonly #client: LaneClient;
  readonly #opened = new Map<number, Opened>();
  readonly #stop: () => void;
  #waitingBytes = 0;
  #isEnded = false;

  constructor(lanes: ShardLanes, request: LaneRequest, socket: MessageSocket) {
    this.#lanes = lanes;
    this.#request = request;
    this.#socket = socket;
    this.#client = {
      send: (message) => sendBounded(socket, message),
      close: (code, reason) => this.#close(code, reason),
    };
    this.#stop = lanes.router.everywhere.plane.onChange(() => this.#checkHolders());
  }

  has(key: RowKey): boolean {
    return this.#opened.has(this.#lanes.router.shardOf(key).number);
  }

  send(key: RowKey, message: Uint8Array): void {
    const opened = this.open(key);
    if (!opened) return;
    const { lane, waiting } = opened;
    const queuedBytes = this.#waitingBytes + (lane?.queuedBytes ?? 0);
    if (queuedBytes > WAITING_BYTES_MAX) this.#close(CLOSE.tryAgainLater, "wait for answers");
    else if (lane) lane.send(message);
    else if (this.#lanes.memory.hold(MESSAGE_BYTES + message.length, this.#waitingBytes)) {
      waiting.push(message);
      this.#waitingBytes += MESSAGE_BYTES + message.length;
    } else this.#close(CLOSE.tryAgainLater, NO_MEMORY);
  }

  /** Opens the lane to this document's shard, unless it is open. Null once the client's socket is being closed. */
  open(key: RowKey): Opened | null {
    const { router } = this.#lanes;
    const shard = router.shardOf(key);
    if ((shard === EVERYWHERE && !router.everywhere.upstream) || !isServedBy(router.everywhere, key.bucket, shard))
      this.#close(CLOSE.tryAgainLater, MOVED);
    if (this.#isEnded) return null;
    const known = this.#opened.get(shard.number);
    if (known) return known;
    const opened: Opened = { shard, lane: null, waiting: [] };
    this.#opened.set(shard.number, opened);
    this.#connect(opened).catch((error: unknown) => {
      const reason = error instanceof Error ? error.message : "it failed";
      router.everywhere.env.timers.after(REFUSAL_MS, () => {
        this.#close(CLOSE.tryAgainLater, reason);
        this.#takeWaiting(opened);
      });
    });
    return opened;
  }

  async #connect(opened: Opened): Promise<void> {
    const lane = await this.#lanes.open(opened.shard, this.#request, this.#client);
    // The client may have disconnected by now, but its edits must still be applied.
    for (const message of this.#takeWaiting(opened)) lane.send(message);
    opened.lane = lane;
    if (this.#isEnded) lane.end();
  }

  #takeWaiting({ waiting }: Opened): Uint8Array[] {
    const bytes = waiting.reduce((sum, { length }) => sum + MESSAGE_BYTES + length, 0);
    this.#waitingBytes -= bytes;
    this.#lanes.memory.release(bytes);
    return waiting.splice(0);
  }

  /** Closes the socket if a lane's holder was replaced. The holder itself may not know that yet. */
  #checkHolders(): void {
    const { state } = this.#lanes.router.everywhere.plane;
    for (const { shard, lane } of this.#opened.values())
      if (state && lane && shard !== EVERYWHERE && !holdersOf(state, shard)?.holds.includes(lane.node))
        this.#close(CLOSE.tryAgainLater, `${lane.node} no longer holds the document: connect again`);
  }

  #close(code: number, reason: string): void {
    if (this.#isEnded) return;
    this.end();
    this.#socket.close(code, reason);
  }

  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#stop();
    for (const { lane } of this.#opened.values()) lane?.end();
  }
}
