import { z } from "zod";
import { EMPTY_BYTES } from "../../kernel/bytes.ts";
import { Signal } from "../../runtime/async/signal.ts";
import type { Channel, Message } from "../../runtime/transport/channels.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import type { Page, StreamMemory } from "../stream-memory.ts";
import { placeSchema, type ShardPosition } from "../tokens/shard-positions.ts";
import type { FeedChunk } from "./feed.ts";
import { joinText } from "./feed-text.ts";

// The two ends of a channel that carries a shard's feed, with credit-based flow control. The forwarding node acknowledges each chunk when
// its reader has taken the chunk. A channel's own window is too large for a reader of many shards.

/** The overhead of a chunk for flow control, in addition to its text. */
const CHUNK_OVERHEAD_BYTES = 1_024;

const chunkHead = z.object({
  isSnapshot: z.boolean().optional(),
  isLost: z.boolean().optional(),
  before: placeSchema.optional(),
  after: placeSchema.optional(),
});

export type ShardChunk = FeedChunk<ShardPosition>;

export interface ChunkStream {
  /** Resolves with null once the feed has ended, for whatever reason. No chunk is empty. The call empties the previous chunk's text. */
  next(): Promise<ShardChunk | null>;
  end(): void;
}

/** The holder's end. A chunk counts until it is acknowledged, because its copy may wait in the link. Resolves when the feed has ended.
 *  @param windowBytes how much may be unacknowledged when the next chunk is built */
export async function sendChunks(
  memory: StreamMemory,
  channel: Channel,
  chunks: ChunkStream,
  windowBytes: number,
): Promise<void> {
  const unread: { readonly page: Page; readonly size: number }[] = [];
  let unreadBytes = 0;
  let stopWatching = (): void => {};
  const acknowledged = new Signal();
  const watch = (): void => {
    stopWatching();
    if (unread.length > 0)
      stopWatching = memory.stalls.watch(unreadBytes, () => channel.close("the reader is stalled"));
  };
  const send = (chunk: ShardChunk | null): boolean => {
    if (!chunk || channel.isEnded) return false;
    const { text, lane, ...head } = chunk;
    const bytes = joinText(text);
    channel.send({ head, bytes });
    if (channel.isEnded) return false;
    const [page, size] = [memory.page(), bytes.length + CHUNK_OVERHEAD_BYTES + (chunk.after?.vectors.length ?? 0)];
    page.holdBytes(size, lane);
    unreadBytes += size;
    if (unread.push({ page, size }) === 1) watch();
    return true;
  };
  channel.onEnd = () => {
    chunks.end();
    for (const { page } of unread.splice(0)) page.release();
    stopWatching();
    acknowledged.notify();
  };
  void forEachMessage(channel, () => {
    const oldest = unread.shift();
    oldest?.page.release();
    unreadBytes -= oldest?.size ?? 0;
    watch();
    acknowledged.notify();
  });
  while (await chunks.next().then(send))
    while (unreadBytes > windowBytes && !channel.isEnded) await acknowledged.wait();
}

interface Received {
  readonly head: unknown;
  readonly text: Uint8Array[];
  readonly page: Page;
}

/** The forwarding node's end. Chunks count from their arrival. If one finds no room, the feed ends, and its owner opens it again. */
export class RemoteFeed implements ChunkStream {
  readonly first: ShardChunk;
  readonly #channel: Channel;
  readonly #unread: Received[] = [];
  #last: Received | undefined;
  #isComplete = false;
  #isEnded = false;
  readonly #changed = new Signal();

  constructor(memory: StreamMemory, channel: Channel, first: Message) {
    this.#channel = channel;
    this.first = { ...parseBody(chunkHead, first.head), text: textOf(first) };
    const receive = (message: Message): void => {
      const text = textOf(message);
      if (this.#isEnded || (text.length > 0 && !memory.mayReceive())) {
        this.end();
        return;
      }
      const page = memory.page();
      page.hold(text, "forwarded");
      this.#unread.push({ head: message.head, text, page });
      this.#changed.notify();
    };
    void forEachMessage(channel, receive).then(() => {
      this.#isComplete = true;
      this.#changed.notify();
    });
  }

  async next(): Promise<ShardChunk | null> {
    this.#last?.page.release();
    this.#last?.text.splice(0);
    this.#channel.send({});
    while (this.#unread.length === 0 && !this.#isComplete) await this.#changed.wait();
    this.#last = this.#unread.shift();
    return this.#last ? { ...parseBody(chunkHead, this.#last.head), text: this.#last.text } : null;
  }

  end(): void {
    this.#isEnded = true;
    this.#channel.close("the reader has left");
    for (const { page } of this.#unread.splice(0)) page.release();
    this.#last?.page.release();
  }
}

/** Resolves when the channel has ended. */
async function forEachMessage(channel: Channel, take: (message: Message) => void): Promise<void> {
  try {
    for (;;) await channel.next().then(take);
  } catch (error) {
    if (!(error instanceof LinkError)) throw error;
  }
}

/** A short text is copied, or it would keep the whole buffer alive into which it was received. */
function textOf({ bytes = EMPTY_BYTES }: Message): Uint8Array[] {
  if (bytes.length === 0) return [];
  return [bytes.buffer.byteLength > 2 * bytes.length ? new Uint8Array(bytes) : bytes];
}
