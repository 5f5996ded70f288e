import { EVERYWHERE, holdersOf, type Shard } from "../../../../cluster/placement/shard-map.ts";
import { isServedBy } from "../../../../db/router/bucket-home.ts";
import type { MessageSocket } from "../../../../runtime/env/env.ts";
import type { RowKey } from "../../../../storage/store.ts";
import { CLOSE, sendBounded, WAITING_BYTES_MAX } from "../../../editors/queue.ts";
import { reasonOf } from "../../../editors/refusals.ts";
import type { ShardSockets } from "../../../editors/shard-sockets.ts";
import { MOVED } from "../../documents/editors.ts";
import type { LaneClient } from "./lane-sockets.ts";
import type { Lane, LaneAsked, ShardLanes } from "./shard-lanes.ts";

/** If a shard has no holder, its client is sent away after this time. y-websocket connects again at once. */
const REFUSAL_MS = 1_000;

interface Opened {
  readonly shard: Shard;
  lane: Lane | null;
  /** The messages that came while the lane was being opened. */
  readonly waiting: Uint8Array[];
}

/** The lanes of one client. If one of them ends, the client's socket is closed: the client connects again, and sends what the next holder
 *  lacks. */
export class ClientLanes implements ShardSockets {
  readonly #lanes: ShardLanes;
  readonly #asked: LaneAsked;
  readonly #socket: MessageSocket;
  readonly #client: LaneClient;
  readonly #opened = new Map<number, Opened>();
  readonly #stop: () => void;
  #waitingBytes = 0;
  #isEnded = false;

  constructor(lanes: ShardLanes, asked: LaneAsked, socket: MessageSocket) {
    this.#lanes = lanes;
    this.#asked = asked;
    this.#socket = socket;
    this.#client = {
      send: (message) => sendBounded(socket, message),
      close: (code, reason) => this.#close(code, reason),
    };
    this.#stop = lanes.calls.api.plane.onChange(() => this.#follow());
  }

  has(key: RowKey): boolean {
    return this.#opened.has(this.#lanes.calls.placement.shardOf(key).number);
  }

  send(key: RowKey, message: Uint8Array): void {
    const opened = this.open(key);
    if (!opened) return;
    const { lane, waiting } = opened;
    const queuedBytes = this.#waitingBytes + (lane?.queuedBytes ?? 0);
    if (queuedBytes > WAITING_BYTES_MAX) this.#close(CLOSE.tryAgainLater, "wait for answers");
    else if (lane) lane.send(message);
    else {
      waiting.push(message);
      this.#waitingBytes += message.length;
    }
  }

  /** Opens the lane to this document's shard, unless it is open. Null once the client's socket is being closed. */
  open(key: RowKey): Opened | null {
    const { api, placement } = this.#lanes.calls;
    const shard = placement.shardOf(key);
    if (shard === EVERYWHERE || !isServedBy(api, key.bucket, shard)) this.#close(CLOSE.tryAgainLater, MOVED);
    if (this.#isEnded) return null;
    const known = this.#opened.get(shard.number);
    if (known) return known;
    const opened: Opened = { shard, lane: null, waiting: [] };
    this.#opened.set(shard.number, opened);
    this.#connect(opened).catch((error: unknown) => {
      api.env.timers.after(REFUSAL_MS, () => this.#close(CLOSE.tryAgainLater, reasonOf(error)));
    });
    return opened;
  }

  async #connect(opened: Opened): Promise<void> {
    const lane = await this.#lanes.open(opened.shard, this.#asked, this.#client);
    // The client may have left by now, but its edits still count.
    for (const message of opened.waiting.splice(0)) {
      this.#waitingBytes -= message.length;
      lane.send(message);
    }
    opened.lane = lane;
    if (this.#isEnded) lane.end();
  }

  /** A holder that was given up may not know that yet. */
  #follow(): void {
    const { state } = this.#lanes.calls.api.plane;
    for (const { shard, lane } of this.#opened.values())
      if (state && lane && !holdersOf(state, shard)?.holds.includes(lane.node))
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
