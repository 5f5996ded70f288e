import { z } from "zod";
import { EMPTY_BYTES } from "../../kernel/bytes.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import { type Channel, REPORT_BYTES } from "../../runtime/transport/channels.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { CLOSE } from "./message-socket.ts";
import type { SocketMemory } from "./socket-memory.ts";

// The two ends of a lane, the virtual socket that connects an editor to the holder of a shard. The holder sees a socket; the node that
// accepted the client's socket sees a `LaneEnd`.

/** The client of a lane. */
export interface LaneClient {
  send(message: Uint8Array): void;
  /** The lane has ended. The code tells the client whether to reconnect or give up. */
  close(code: number, reason: string): void;
}

export interface LaneEnd {
  send(message: Uint8Array): void;
  /** Bytes that the holder has not received yet. */
  readonly queuedBytes: number;
  /** The holder still handles what was sent before. */
  end(): void;
}

const closeHead = z.object({ code: z.int().min(1_000).max(4_999), reason: z.string() });

/** The bytes that the other node has certainly not read. */
function unreadOn({ isEnded, queuedBytes }: Channel): number {
  return isEnded ? 0 : Math.max(0, queuedBytes - REPORT_BYTES);
}

/** A lane to a shard of this node. `serve` must open its socket at once. */
export function laneHere(client: LaneClient, serve: (socket: MessageSocket) => void): LaneEnd {
  let handlers: Parameters<MessageSocket["open"]>[0] | null = null;
  let isEnded = false;
  const end = (): void => {
    if (isEnded) return;
    isEnded = true;
    handlers?.onClose();
  };
  serve({
    open: (given) => {
      handlers = given;
      if (isEnded) given.onClose();
    },
    send: (message) => void (isEnded || client.send(message)),
    queuedBytes: 0,
    close: (code, reason) => {
      if (!isEnded) client.close(code, reason);
      end();
    },
  });
  return { send: (message) => void (isEnded || handlers?.onMessage(message)), queuedBytes: 0, end };
}

/** A lane to another node. */
export function laneOn(channel: Channel, client: LaneClient, memory: SocketMemory): LaneEnd {
  const forward = async (): Promise<void> => {
    for (;;) {
      const { head, bytes = EMPTY_BYTES, isLast } = await channel.next();
      if (!isLast) client.send(bytes);
      else {
        const { code, reason } = parseBody(closeHead, head);
        return client.close(code, reason);
      }
    }
  };
  forward().catch(() => client.close(CLOSE.tryAgainLater, "the node that holds the document was lost: connect again"));
  const socket = memory.counting({
    open() {},
    send: (bytes) => channel.send({ bytes }),
    get queuedBytes() {
      return unreadOn(channel);
    },
    close: (code, reason) => client.close(code, reason),
  });
  return {
    send: (bytes) => socket.send(bytes),
    get queuedBytes() {
      return channel.queuedBytes;
    },
    end: () => channel.close("the client has left"),
  };
}

/** Serves the holder's end of a lane from another node. Resolves when the lane has ended. `serve` must open its socket at once. */
export async function serveLane(channel: Channel, serve: (socket: MessageSocket) => void): Promise<void> {
  const opened: { handlers?: Parameters<MessageSocket["open"]>[0]; isClosed?: true } = {};
  // The first message tells the other node that this holder has accepted the lane.
  channel.send({});
  serve({
    open: (handlers) => {
      opened.handlers = handlers;
    },
    send: (bytes) => channel.send({ bytes }),
    get queuedBytes() {
      return unreadOn(channel);
    },
    close: (code, reason) => {
      opened.isClosed = true;
      channel.send({ head: { code, reason }, isLast: true });
    },
  });
  try {
    for (;;) {
      const { bytes = EMPTY_BYTES } = await channel.next();
      // Copy the bytes: an edit stays in memory, and must not retain the rest of the frame.
      if (!opened.isClosed) opened.handlers?.onMessage(new Uint8Array(bytes));
    }
  } catch (error) {
    if (!(error instanceof LinkError)) throw error;
  } finally {
    opened.handlers?.onClose();
  }
}
